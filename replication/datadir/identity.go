package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Identity is the content of the file Broker. It binds a data directory to one broker of one
// cluster, and is written once.
type Identity struct {
	ClusterID   string
	Node        int32
	Incarnation metadata.DiskIncarnation
}

// identityText is part of the on-disk format and must not be reworded.
const identityText = "cluster %s\nnode %d\nlife %d\n"

// Encode returns the bytes of the file.
func (id Identity) Encode() []byte {
	text := fmt.Appendf(nil, identityText, id.ClusterID, id.Node, id.Incarnation)
	return fmt.Appendf(text, "%08x\n", crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli)))
}

// ReadIdentity reads an identity file. A single node has none, so the error is fs.ErrNotExist.
func ReadIdentity(fsys vfs.FS, path string) (id Identity, err error) {
	data, err := fsys.ReadFile(path)
	if err != nil {
		return id, fmt.Errorf("read %s: %w", path, err)
	}
	_, err = fmt.Sscanf(string(data), identityText, &id.ClusterID, &id.Node, &id.Incarnation)
	if err != nil || !bytes.Equal(data, id.Encode()) {
		return Identity{}, &log.CorruptError{
			File: path,
			Err:  errors.New("its checksum does not match; start this broker with an empty data directory"),
		}
	}
	return id, nil
}

// CheckIdentityExists returns an error if a data directory has a broker's files but no file
// Broker, which is written first. The directory would pass for that of a single node.
func CheckIdentityExists(fsys vfs.FS, dataDir string) error {
	path := fsys.PathJoin(dataDir, Broker)
	if _, err := fsys.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if !hasBrokerFiles(fsys, dataDir) {
		return nil
	}
	return fmt.Errorf("%s is missing, but the directory has a broker's files. Put the original "+
		"back. If it is lost, move the directory away, and start with an empty data directory", path)
}

func hasBrokerFiles(fsys vfs.FS, dataDir string) bool {
	dir := fsys.PathJoin(dataDir, Metadata)
	if _, err := fsys.Stat(fsys.PathJoin(dir, metadata.AppliedName)); err == nil {
		return true
	}
	if _, err := fsys.Stat(fsys.PathJoin(dataDir, Groups)); err != nil {
		return false
	}
	image, err := metadata.Inspect(fsys, dir)
	return err != nil || image.ClusterID() == "" || image.IsCluster()
}
