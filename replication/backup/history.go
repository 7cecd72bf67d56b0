package backup

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// milestones are counters of the metadata that never fall. A manifest has them in the clear, so
// that a backup can compare them without the secret key.
type milestones struct {
	Recovery      metadata.DiskIncarnation `json:"recovery,omitempty"`
	NextPartition metadata.PartitionNumber `json:"next_partition,omitempty"`
	TruncatedAt   clock.UnixMs             `json:"truncated_at_ms,omitempty"`
}

func milestonesOf(image *metadata.Image) milestones {
	m := milestones{Recovery: image.RecoveryIncarnation(), NextPartition: image.NextPartition()}
	if last := image.LastTruncation(); last != nil {
		m.TruncatedAt = last.At
	}
	return m
}

// hasLossSince reports whether the operator has accepted a loss of data that then does not know.
func (m milestones) hasLossSince(then milestones) bool {
	return m.Recovery > then.Recovery || m.TruncatedAt > then.TruncatedAt
}

// ancestors returns the partitions of the earlier backups that a cut must continue. A backup from
// before an accepted loss binds no later cut.
func ancestors(earlier []*Manifest, now milestones) map[partitionKey]Partition {
	var binding []*Manifest
	for _, m := range earlier {
		if !now.hasLossSince(m.milestones) {
			binding = append(binding, m)
		}
	}
	return newestCopies(binding)
}

// newestCopies returns each partition from the first of the manifests that does not lack it.
func newestCopies(manifests []*Manifest) map[partitionKey]Partition {
	copies := map[partitionKey]Partition{}
	for _, m := range manifests {
		for key, p := range byKey(m.Partitions) {
			if _, isKnown := copies[key]; !isKnown && !p.IsMissing {
				copies[key] = p
			}
		}
	}
	return copies
}

// checkNotBehind fails with ErrBehind if a cut lacks what the earlier backups have. They were
// complete before the cut was taken, and committed logs only grow.
func checkNotBehind(taken *cut.Cut, now milestones, earlier []*Manifest) error {
	if len(earlier) == 0 {
		return nil
	}
	switch then := earlier[0].milestones; {
	case now.hasLossSince(then):
	case then.hasLossSince(now):
		return behind("it does not know of the cluster's last forced recovery or accepted loss")
	case now.NextPartition < then.NextPartition:
		return behind("it does not know of the newest partitions")
	}
	copies := ancestors(earlier, now)
	for _, p := range taken.Partitions {
		old := copies[partitionKey{p.TopicID, p.Index}]
		for kind, l := range p.Logs {
			switch then := old.Logs[kind]; {
			case p.IsMissing:
			case l.End < then.End:
				return behind("%s of %s ends at offset %d, and in the backup at %d", logNames[kind],
					old.Name(), l.End, then.End)
			case l.End == then.End && l.HasLast():
				if fixed := fixedChunks(then, l); len(fixed) > 0 && fixed[len(fixed)-1].Last != l.Last {
					return behind("%s of %s has other records below offset %d", logNames[kind], old.Name(),
						l.End)
				}
			}
		}
	}
	return nil
}

// fixedChunks returns the chunks of an earlier copy whose batches the server must have unchanged.
// There are none in a compacted log, whose batches are rewritten.
func fixedChunks(then Log, now cut.Log) []Chunk {
	if then.GapsBelow > then.Start || now.GapsBelow > now.Start {
		return nil
	}
	return then.Chunks
}

func behind(format string, args ...any) error {
	return fmt.Errorf("%w: %s; if the server is a clone, such as a machine from a disk snapshot, give "+
		"it a location of its own; if it is the right server and has lost data, add --accept-rollback "+
		"once, and pin the previous backup if you may need that data", ErrBehind,
		fmt.Sprintf(format, args...))
}
