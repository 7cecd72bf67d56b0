package partition

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
)

// CheckIndex rebuilds the schedule's index from the two logs, in a scratch one, and compares it
// with the one that was kept step by step. Only for a Manual node that is idle.
func (p *Partition) CheckIndex(scratch index.Index) error {
	s := p.stage.Load()
	if s == nil {
		return nil
	}
	rebuilt, err := timer.Open(timer.Options{
		Partition: index.PartitionNumber(p.number), Staging: s.log, Visible: p.log,
		Index: scratch, Clock: p.node.Clock, Sink: noSink{}, Manual: true,
	})
	if err != nil {
		return err
	}
	want, err := dump(rebuilt)
	if err != nil {
		return err
	}
	got, err := dump(s.schedule)
	if err != nil {
		return err
	}
	for i := range max(len(want), len(got)) {
		switch {
		case i >= len(got):
			return fmt.Errorf("%w: it lacks the pending record %+v", datadir.ErrDisagree, want[i])
		case i >= len(want):
			return fmt.Errorf("%w: it holds %+v, which is not pending", datadir.ErrDisagree, got[i])
		case got[i] != want[i]:
			return fmt.Errorf("%w: entry %d is %#v, rebuilt it is %#v",
				datadir.ErrDisagree, i, got[i], want[i])
		}
	}
	return rebuilt.Close()
}

// noSink refuses everything: a schedule that is only compared must not append.
type noSink struct{}

// Deliver always fails.
func (noSink) Deliver(batch.Batch, func() bool) (batch.Offset, error) { return 0, ErrClosed }

// Command always fails.
func (noSink) Command(batch.Batch) (batch.Offset, error) { return 0, ErrClosed }

func dump(s *timer.Schedule) ([]entry.Entry, error) {
	var all []entry.Entry
	err := s.Dump(func(e entry.Entry) bool {
		all = append(all, e)
		return true
	})
	return all, err
}
