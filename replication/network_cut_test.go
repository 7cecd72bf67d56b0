package replication_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
)

func TestAnyBrokerServesAWholeCut(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		ctx, all := s.t.Context(), s.grow(3)
		topic, err := all[0].create("t", 6, 3)
		s.must(nil, err)
		for i := range int32(6) {
			b := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
			s.must(nil, b.Append(batch.RecordFields{Value: fmt.Append(nil, "partition ", i)}))
			one, err := b.Build(nil)
			s.must(nil, err)
			s.until("the partition's leader accepts a batch", func() bool {
				for _, broker := range all {
					if p, err := broker.LeaderPartition(topic.ID, i); err == nil {
						_, err = p.AppendLocal(one)
						return err == nil
					}
				}
				return false
			})
		}
		c, err := all[0].m.Cuts().Take(ctx)
		s.must(nil, err)
		read := func(via *process, p cut.Partition) ([]byte, error) {
			return via.m.Cuts().Read(ctx, []byte("kept"), cut.ReadRequest{
				Cut: c.ID, Broker: p.Broker, TopicID: p.TopicID, Index: p.Index, MaxBytes: cut.ReadBytesMax,
			})
		}
		for _, via := range all {
			for _, p := range c.Partitions {
				got, err := read(via, p)
				s.must(nil, err)
				if string(got[:4]) != "kept" || batch.CheckStored(got[4:]) != nil || cut.IDOf(got[4:]) != p.Logs[0].Last {
					s.t.Fatalf("broker %d returned %q for partition %d", via.Node(), got, p.Index)
				}
			}
		}
		done := cut.Completed{ID: "b", TakenAt: clock.ToMs(clock.Real().Now())}
		s.must(nil, all[1].m.Cuts().Record(ctx, done))
		s.must(nil, all[2].m.Cuts().Release(ctx, c.ID))
		for _, via := range all {
			if last, _ := via.m.Cuts().Last(); last != done {
				s.t.Errorf("broker %d knows the backup %+v", via.Node(), last)
			}
			if _, err := read(via, c.Partitions[0]); !errors.Is(err, cut.ErrGone) || len(c.Partitions) != 6 {
				s.t.Errorf("a read of a released cut of %d partitions returned %v", len(c.Partitions), err)
			}
		}
	})
}
