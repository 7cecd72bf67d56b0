package index

import (
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
)

// checkManifest returns an error unless every record of the database's manifest is intact.
//
// Pebble treats a corrupt record as the end of the manifest and opens without an error. It then
// loses flushes or reuses sequence numbers, so deleted entries can reappear and be delivered twice.
// A record torn by a crash is indistinguishable from a corrupt one and also causes a rebuild.
func checkManifest(fs pebblevfs.FS, dir string) error {
	found, err := pebble.Peek(dir, fs)
	if err != nil || !found.Exists {
		return err
	}
	f, err := fs.Open(found.ManifestFilename)
	if err != nil {
		return err
	}
	defer f.Close()
	for records := record.NewReader(f, 0); ; {
		at := records.Offset()
		one, err := records.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			_, err = io.Copy(io.Discard, one)
		}
		if err != nil {
			return fmt.Errorf("read the record at byte %d of %s: %w", at, found.ManifestFilename, err)
		}
	}
}
