package share

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file carries a group's progress in one topic from a backup to a running coordinator.

// Saved is the progress of a group in one partition, apart from its topic and its fencing data.
type Saved struct {
	Index  int32  `json:"partition"`
	State  State  `json:"state"`
	Totals Totals `json:"totals"`
	// Initial is how many partitions the topic had when the group began to read it, or 0.
	Initial int32 `json:"initial_partitions"`
	// Baseline is the position up to which the group ignores cutoffs.
	Baseline entry.Position `json:"baseline,omitzero"`
}

// Bytes returns the memory that the progress takes, which is a little more than its stored size.
func (s *Saved) Bytes() int64 { return memory.SharePartition + s.State.bytes }

// IsNeededFor reports whether SavedIn needs the record with this key, which GroupOf has accepted.
func IsNeededFor(topic assignor.TopicID, key []byte) bool {
	k := kbin.Reader{Src: key}
	kind, _ := k.Int16(), k.String()
	return kind == kindGroup || kind != kindMember && k.Uuid() == topic
}

// SavedIn returns the group's progress in the partitions of a topic, in order.
func (g *Group) SavedIn(topic assignor.TopicID) (all []Saved) {
	for _, p := range g.sortedPartitions() {
		if s := g.partitions[p]; p.Topic == topic && s.exists {
			all = append(all, Saved{p.Index, s.State, s.Totals, s.initial, s.baseline})
		}
	}
	return all
}

// Restore returns the writes that give the group its saved progress in a topic. It keeps the
// progress that the group already has there, so a late repetition cannot rewind it. isBusy means
// that the outcome of an earlier write is unknown, and the caller must try again.
func (g *Group) Restore(
	topic assignor.TopicID, all []Saved, newToken func() Token,
) (writes []Write, isBusy bool) {
	for _, saved := range all {
		p := Partition{topic, saved.Index}
		if s := g.partitions[p]; s != nil {
			isBusy = isBusy || s.inFlight > 0
			continue
		}
		writes = append(writes, g.snapshot(p, version{
			State: State{}.With(saved.State), account: account{saved.Totals, saved.Initial},
			baseline: saved.Baseline, // The restored topic's leader epochs are above those of the backup.
			// No leader has claimed the partition, and its log has every offset of the state.
			stateEpoch: newToken(), token: newToken(), leaderEpoch: batch.NoLeaderEpoch,
		}))
	}
	return writes, isBusy
}

// Check returns an error unless Restore can store the progress.
func (s *Saved) Check() error {
	if s.Index < 0 || s.Initial < 0 {
		return fmt.Errorf("partition %d of %d does not exist", s.Index, s.Initial)
	}
	if s.Baseline.Epoch < 0 || s.Baseline.Offset < 0 {
		return fmt.Errorf("partition %d has the invalid baseline %s", s.Index, s.Baseline)
	}
	if s.State.bytes > changeBytesMax {
		return fmt.Errorf("the %d unfinished jobs of partition %d do not fit into one write",
			s.State.records, s.Index)
	}
	return nil
}
