package cluster

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// identity says whose a data directory is. It is written once.
type identity datadir.Identity

// founderLife is that of the broker that has made the cluster.
const founderLife metadata.Life = 1

// readIdentity returns the zero value for a directory that is no broker's.
func readIdentity(disk Disk) (identity, error) {
	id, err := datadir.ReadIdentity(disk.FS, disk.FS.PathJoin(disk.Dir, datadir.Broker))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return identity(id), err
}

// write comes before anything else of a cluster, and after the version that keeps older programs
// away.
func (id identity) write(disk Disk) error {
	err := log.MarkCluster(disk.FS, disk.Dir)
	if err == nil {
		err = disk.FS.WriteFileAtomic(disk.FS.PathJoin(disk.Dir, datadir.Broker),
			datadir.Identity(id).Encode())
	}
	if err != nil {
		return fmt.Errorf("write down whose data directory this is: %w", err)
	}
	return nil
}

// identity is the zero value until the broker has entered.
func (b *Broker) identity() identity { return *b.self.Load() }

// member returns this broker's disk as a member of the metadata's group.
func (b *Broker) member() metadata.Member {
	self := b.identity()
	return metadata.Member{Node: self.Node, Life: self.Life}
}

// banOf says why the disk of a broker may no longer take part, or returns "" if it may.
func banOf(image *metadata.Image, disk metadata.Member) string {
	switch known := image.Broker(disk.Node); {
	case image.IsRemoved(disk) && (known == nil || known.Life >= image.RecoveryLife()) &&
		!mutant.On(mutant.RemovedBrokerReturns):
		return fmt.Sprintf("broker %d was declared lost and removed from the cluster; move its data"+
			" directory away, and start it with an empty one and --join", disk.Node)
	case known != nil && known.Life > disk.Life:
		return replacedText(disk.Node)
	}
	return ""
}
