package topicrestore

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// No coordinator of the running server knows the transactions that were open at the backup's cut,
// so this file ends them, by adding batches to the logs before they are sent. These batches depend
// on nothing but the backup. A repeated run therefore sends the same bytes.

// partition is a partition of the backup, followed by the batches that end its transactions.
type partition struct {
	*backup.Partition
	// tails has the added batches, by LogKind. at.Ends includes them.
	tails [2][]byte
	at    producers.SnapshotInfo
	// open has the producers of the open transactions in each log, with their epochs.
	open [2]map[batch.ProducerID]batch.ProducerEpoch
	// staged tracks the open transactions in the staging log.
	staged *producers.TxnStaged
}

// snapshot returns the producer snapshot after the tails. It has no producers: the running server
// may have given their IDs to others, and their sequences have moved on since the backup.
func (p *partition) snapshot() []byte {
	return producers.EncodeSnapshot(producers.NewReplay().State, p.at)
}

// add gives a batch its place, and appends it to a tail.
func (p *partition) add(kind progress.LogKind, b batch.Batch, epoch batch.LeaderEpoch) {
	b.SetBaseOffset(p.at.Ends[kind])
	b.SetLeaderEpoch(epoch)
	p.tails[kind], p.at.Ends[kind] = append(p.tails[kind], b...), b.LastOffset()+1
}

// Transactions counts the transactions that were open in the topic at the time of the backup.
type Transactions struct {
	Committed int `json:"committed"`
	Aborted   int `json:"aborted"`
}

// endTransactions returns the topic's partitions with all transactions ended. It commits those that
// the coordinator had decided to commit, and aborts the others.
func (s *source) endTransactions(ctx context.Context) (all []*partition, n Transactions, _ error) {
	stored, open := s.partitionsOf(s.topic.Name), map[batch.ProducerID]batch.ProducerEpoch{}
	for i := range stored {
		p, err := s.findOpen(ctx, &stored[i])
		if err != nil {
			return nil, n, fmt.Errorf("find the open transactions of %s: %w", stored[i].Name(), err)
		}
		all = append(all, p)
		maps.Copy(open, p.open[progress.PartitionLog])
		maps.Copy(open, p.open[progress.Staging])
	}
	for _, id := range slices.Sorted(maps.Keys(open)) {
		commits, err := s.isCommitting(ctx, id)
		if err == nil && commits {
			n.Committed++
			err = s.release(ctx, all, id)
		} else {
			n.Aborted++
		}
		if err != nil {
			return nil, n, fmt.Errorf("end the transaction of producer %d: %w", id, err)
		}
		for _, p := range all {
			s.addMarkers(p, id, commits)
		}
	}
	return all, n, nil
}

func (s *source) findOpen(ctx context.Context, stored *backup.Partition) (*partition, error) {
	snapshot, err := producers.Inspect(stored.Producers)
	if err != nil && len(stored.Producers) > 0 {
		return nil, err
	}
	p := &partition{
		Partition: stored, at: producers.ResumeReplay(stored.Producers).Snapshot,
		open:   [2]map[batch.ProducerID]batch.ProducerEpoch{{}, {}},
		staged: &producers.NewReplay().State.TxnStaged,
	}
	for _, producer := range snapshot.Producers {
		if producer.TxnFirst != batch.NoOffset {
			p.open[progress.PartitionLog][producer.ID] = producer.Epoch
		}
	}
	err = s.eachBatch(ctx, &p.Logs[progress.Staging], p.at.TxnStagedFrom, func(b batch.Batch) error {
		p.staged.Add(b, 0)
		if p.staged.Batches(b.ProducerID()) == 0 {
			delete(p.open[progress.Staging], b.ProducerID())
		} else if b.Kind() == batch.KindTransaction && b.Count() > 0 {
			p.open[progress.Staging][b.ProducerID()] = b.ProducerEpoch()
		}
		return nil
	})
	return p, err
}

// addMarkers ends a producer's transaction in those logs of a partition in which it is open.
func (s *source) addMarkers(p *partition, id batch.ProducerID, commits bool) {
	for _, kind := range []progress.LogKind{progress.PartitionLog, progress.Staging} {
		epoch, isOpen := p.open[kind][id]
		if !isOpen {
			continue
		}
		b := batch.BuildMarker(batch.Marker{Commit: commits}, id, epoch, s.manifest.TakenAt)
		if kind == progress.Staging {
			b.SetAttributes(b.Attributes() | batch.KindTransaction.Attributes())
			b.SealCRC()
		}
		p.add(kind, b, s.epoch-1)
		if kind == progress.PartitionLog && !commits {
			p.at.AbortedEnd = p.at.Ends[kind]
		}
	}
}

// unreleased has the txn-staged batches of a committing transaction that one partition has not
// released yet.
type unreleased struct {
	batches  []batch.Batch
	released int          // the number of earlier batches
	first    batch.Offset // the offset that the first released batch gets
}

// after returns the offset after the released forms of the batches that begin below an offset.
func (u *unreleased) after(offset batch.Offset) batch.Offset {
	end := u.first
	for _, b := range u.batches {
		if b.BaseOffset() < offset {
			end += batch.Offset(b.Count())
		}
	}
	return end
}

// release makes the scheduled records of a committing transaction pending, as its commit would.
func (s *source) release(ctx context.Context, all []*partition, id batch.ProducerID) error {
	todo := make([]unreleased, len(all))
	for i, p := range all {
		u := &todo[i]
		from, released, ok := p.staged.Next(id)
		u.released, u.first = released, p.at.Ends[progress.Staging]
		if !ok {
			continue
		}
		if err := s.eachBatch(ctx, &p.Logs[progress.Staging], from, func(b batch.Batch) error {
			if b.ProducerID() == id && b.Kind() == batch.KindTransaction && b.Count() > 0 {
				u.batches = append(u.batches, slices.Clone(b))
			}
			return nil
		}); err != nil {
			return err
		}
	}
	for i, p := range all {
		for j, b := range todo[i].batches {
			refs, err := s.supersededBy(b, i, todo)
			if err != nil {
				return err
			}
			b, _, err = staging.Release(nil, b, staging.Commit{
				Now: s.manifest.TakenAt, Released: todo[i].released + j,
				FindSuperseded: func(string) []staging.SupersededRef { return refs },
			})
			if err != nil {
				return err
			}
			p.at.IDsFrom[progress.Staging] = min(p.at.IDsFrom[progress.Staging], todo[i].first)
			p.add(progress.Staging, b, s.epoch-1)
		}
	}
	return nil
}

// supersededBy returns where the schedule IDs of a txn-staged batch replace records in the other
// partitions. No index tells which partitions have an ID, so it names them all. The batch replaces
// what came before its transaction, and what the transaction had staged before it.
func (s *source) supersededBy(
	b batch.Batch, home int, all []unreleased,
) (refs []staging.SupersededRef, _ error) {
	earlier, err := staging.EarlierInTxn(b)
	stagedBefore := map[int32]batch.Offset{}
	for _, e := range earlier {
		stagedBefore[e.Partition] = e.Before.Offset
	}
	for i := range all {
		if before := all[i].after(stagedBefore[int32(i)]); i != home && before > 0 {
			refs = append(refs, staging.SupersededRef{
				Partition: int32(i), Before: entry.Position{Epoch: s.epoch - 1, Offset: before},
			})
		}
	}
	return refs, err
}
