package metadata

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"regexp"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/exactjson"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// These are the entries of a metadata directory.
const (
	SnapshotName = snapshotFile // the snapshot file
	LogName      = "log"        // the directory of the command log
)

// secretFields matches the secrets in the JSON of a command or snapshot. It cannot match inside a
// name, because JSON escapes the quotes there.
var secretFields = regexp.MustCompile(`([{,]"(?:salt|stored_key|server_key|salt_secret)":)"[^"]*"`)

// hideSecrets replaces the keys and salts of credentials, which allow guessing passwords offline.
func hideSecrets(text []byte) []byte { return secretFields.ReplaceAll(text, []byte(`$1"hidden"`)) }

// HideCredentials hides the keys and salts in a record's value if it holds a command that sets
// credentials. It is for tools that cannot tell whether a segment belongs to the metadata log.
func HideCredentials(value []byte) []byte {
	if bytes.Contains(value, []byte(`{"set_credentials":{`)) {
		return hideSecrets(value)
	}
	return value
}

// InspectSnapshot returns the JSON of a snapshot file, and the offset of the first command that it
// does not cover.
func InspectSnapshot(fsys vfs.FS, path string) (text []byte, applied batch.Offset, err error) {
	data, err := fsys.ReadFile(path)
	if err != nil {
		return nil, 0, err
	}
	snap, err := decodeSnapshot(data)
	if err != nil {
		return nil, 0, fmt.Errorf("metadata snapshot %s: %w", path, err)
	}
	text, _, _ = bytes.Cut(data, []byte("\n"))
	return hideSecrets(text), snap.Applied, nil
}

// InspectCommands calls fn with the offset and the JSON of each command in a batch.
func InspectCommands(b batch.Batch, fn func(o batch.Offset, text []byte) error) error {
	return eachCommand(b, func(o batch.Offset, text []byte) error {
		if err := exactjson.Unmarshal(text, new(Command)); err != nil {
			return fmt.Errorf("command at offset %d: %w: %w", o, ErrCorruptCommand, err)
		}
		return fn(o, hideSecrets(text))
	})
}

// InspectApplied reads a broker's file AppliedName: the commands below the offset are committed.
func InspectApplied(fsys vfs.FS, path string) (batch.Offset, error) {
	if _, err := fsys.Stat(path); err != nil {
		return 0, err
	}
	return (&appliedFile{fs: fsys, path: path}).read()
}

// InspectEnd returns what Store.End would return for a metadata directory, as far as it is intact.
func InspectEnd(fsys vfs.FS, dir string) batch.Offset {
	sum, _ := log.Verify(fsys.PathJoin(dir, LogName), log.VerifyOptions{FS: fsys})
	_, snapshotEnd, _ := InspectSnapshot(fsys, fsys.PathJoin(dir, snapshotFile))
	if sum.Start > snapshotEnd {
		return snapshotEnd
	}
	if applied, err := InspectApplied(fsys, fsys.PathJoin(dir, AppliedName)); err == nil {
		return max(min(applied, sum.End), snapshotEnd)
	}
	return sum.End
}

// Inspect reads the image from a metadata directory. It writes nothing and takes no lock, so it may
// miss commands that a running server is writing. On a broker it applies only committed commands.
func Inspect(fsys vfs.FS, dir string) (*Image, error) {
	committed, err := InspectApplied(fsys, fsys.PathJoin(dir, AppliedName))
	if err != nil {
		// A single node has no such file. Package inspect reports a corrupt one.
		committed = math.MaxInt64
	}
	s := &Store{o: StoreOptions{FS: fsys, Dir: dir}}
	image, applied, err := s.readSnapshot()
	if err != nil {
		return nil, err
	}
	logDir := fsys.PathJoin(dir, LogName)
	names, err := fsys.List(logDir)
	if errors.Is(err, fs.ErrNotExist) {
		return image, nil
	}
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	for _, name := range names {
		if !log.IsSegmentName(name) {
			continue
		}
		path := fsys.PathJoin(logDir, name)
		_, err := log.InspectSegment(path, log.SegmentInspection{
			FS: fsys, OnBatch: func(b log.BatchAt) error {
				return eachCommand(b.Batch, func(o batch.Offset, text []byte) error {
					if o < applied || o >= committed {
						return nil
					}
					r, err := replayCommand(image, o, text)
					image = r.image
					return err
				})
			},
		})
		if err != nil {
			return nil, fmt.Errorf("metadata commands %s: %w", path, err)
		}
	}
	return image, nil
}
