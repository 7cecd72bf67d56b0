package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// identity says whose a data directory is. It is written once.
type identity struct {
	ClusterID string
	Node      int32
	Life      metadata.Life
}

// founderLife is that of the broker that has made the cluster.
const founderLife metadata.Life = 1

const identityText = "cluster %s\nnode %d\nlife %d\n"

func (id identity) encode() []byte {
	text := fmt.Appendf(nil, identityText, id.ClusterID, id.Node, id.Life)
	return fmt.Appendf(text, "%08x\n", crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli)))
}

// readIdentity returns the zero value for a directory that is no broker's.
func readIdentity(disk Disk) (id identity, err error) {
	path := disk.FS.PathJoin(disk.Dir, datadir.Broker)
	data, err := disk.FS.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return id, nil
	}
	if err != nil {
		return id, fmt.Errorf("read %s: %w", path, err)
	}
	_, err = fmt.Sscanf(string(data), identityText, &id.ClusterID, &id.Node, &id.Life)
	if err != nil || !bytes.Equal(data, id.encode()) {
		return identity{}, &log.CorruptError{File: path, Err: errors.New("its checksum does not fit;" +
			" start this broker with an empty data directory")}
	}
	return id, nil
}

// write comes before anything else of a cluster, and after the version that keeps older programs
// away.
func (id identity) write(disk Disk) error {
	err := log.MarkCluster(disk.FS, disk.Dir)
	if err == nil {
		err = disk.FS.WriteFileAtomic(disk.FS.PathJoin(disk.Dir, datadir.Broker), id.encode())
	}
	if err != nil {
		return fmt.Errorf("write down whose data directory this is: %w", err)
	}
	return nil
}

// identity is the zero value until the broker has entered.
func (b *Broker) identity() identity { return *b.self.Load() }
