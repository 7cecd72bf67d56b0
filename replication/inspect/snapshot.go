package inspect

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// Producers reads a producer snapshot file.
func Producers(fsys vfs.FS, path string) (producers.Snapshot, error) {
	data, err := fsys.ReadFile(path)
	if err != nil {
		return producers.Snapshot{}, err
	}
	s, err := producers.Inspect(data)
	if err != nil {
		return s, fmt.Errorf("producer snapshot %s: %w", path, err)
	}
	return s, nil
}
