package cluster

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A disk incarnation is the unique number that the metadata assigns to a data directory.

// identity is the cluster ID, node ID and disk incarnation of a data directory. It is written once.
type identity datadir.Identity

// readIdentity returns the zero value if the directory does not belong to a cluster.
func readIdentity(disk Disk) (identity, error) {
	id, err := datadir.ReadIdentity(disk.FS, disk.FS.PathJoin(disk.Dir, datadir.Broker))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return identity(id), err
}

// write persists the identity, and must precede all other cluster state.
func (id identity) write(disk Disk) error {
	err := disk.FS.WriteFileAtomic(disk.FS.PathJoin(disk.Dir, datadir.Broker),
		datadir.Identity(id).Encode())
	if err != nil {
		return fmt.Errorf("write the broker identity file: %w", err)
	}
	return nil
}

// identity returns the broker's identity, which is zero until the broker has a cluster.
func (b *Broker) identity() identity { return *b.self.Load() }

// member returns this broker's member of the metadata Raft group.
func (b *Broker) member() metadata.Member {
	self := b.identity()
	return metadata.Member{Node: self.Node, Incarnation: self.Incarnation}
}
