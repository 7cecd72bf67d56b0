package metadatatest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// SetLevel gives the metadata directory of a stopped server another feature level, as an earlier
// release would have left it. It writes a snapshot that covers all applied commands.
func SetLevel(fsys vfs.FS, dir string, level int) error {
	image, err := metadata.Inspect(fsys, dir)
	if err != nil {
		return err
	}
	data, err := image.Encode()
	if err != nil {
		return err
	}
	var fields map[string]json.RawMessage
	if err := json.NewDecoder(bytes.NewReader(data)).Decode(&fields); err != nil {
		return err
	}
	fields["applied"] = fmt.Append(nil, metadata.InspectEnd(fsys, dir))
	fields["level"] = fmt.Append(nil, level)
	if data, err = json.Marshal(fields); err != nil {
		return err
	}
	sum := crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
	return fsys.WriteFileAtomic(fsys.PathJoin(dir, metadata.SnapshotName),
		fmt.Appendf(data, "\n%08x\n", sum))
}
