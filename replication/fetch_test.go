package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// whileDeleting calls check repeatedly while other goroutines append and delete records.
func whileDeleting(t *testing.T, check func(p *partition.Partition) error) {
	t.Helper()
	m, err := Open(Options{DataDir: "/data", FS: vfs.NewCrash(1), FsyncMode: log.Periodic})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{t: t, Manager: m}
	n.topic, err = m.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	p, raw := n.part(), stamped(t, time.Now(), -1, -1, rec{value: "v"})
	var stop atomic.Bool
	var others sync.WaitGroup
	for range 2 {
		others.Go(func() {
			for !stop.Load() {
				if _, err := p.Append(context.Background(), slices.Clone(raw), partition.AppendOptions{}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	others.Go(func() {
		for !stop.Load() {
			if _, err := p.DeleteRecords(context.Background(), partition.BeforeHighWatermark); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for p.HighWatermark() < 100_000 && !t.Failed() {
		if err := check(p); err != nil {
			t.Error(err)
		}
	}
	stop.Store(true)
	others.Wait()
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestFetchStateIsConsistent checks that log start <= last stable offset <= high watermark holds in
// every response, despite concurrent appends and deletions.
func TestFetchStateIsConsistent(t *testing.T) {
	seeds.Long(t)
	whileDeleting(t, func(p *partition.Partition) error {
		_, s, err := p.Read(nil, partition.FetchRead{From: p.LogEnd(), CurrentEpoch: -1, LastFetchedEpoch: -1})
		if errors.Is(err, log.ErrOffsetOutOfRange) {
			return nil // deleted meanwhile
		}
		if err == nil && (s.LogStart > s.LastStable || s.LastStable > s.HighWatermark) {
			return fmt.Errorf("%+v", s)
		}
		return err
	})
}

// TestOffsetsWhileRecordsAreDeleted checks that a concurrent deletion does not fail an offset
// lookup.
func TestOffsetsWhileRecordsAreDeleted(t *testing.T) {
	seeds.Long(t)
	whileDeleting(t, func(p *partition.Partition) error {
		for _, ts := range []int64{partition.EarliestTimestamp, partition.MaxTimestamp, 0} {
			if _, err := p.OffsetForTime(ts, false); err != nil {
				return fmt.Errorf("timestamp %d: %w", ts, err)
			}
		}
		return nil
	})
}
