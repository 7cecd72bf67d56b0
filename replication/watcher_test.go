package replication

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// woken reports whether w was woken since the last call.
func woken(w *progress.Watcher) bool {
	select {
	case <-w.C():
		return true
	default:
		return false
	}
}

// TestWatchOfDeletedPartition checks that Watch wakes the watcher at once if the partition closed
// after the fetch read it.
func TestWatchOfDeletedPartition(t *testing.T) {
	n := startNode(t)
	p := n.part()
	if err := n.DeleteTopic(n.topic.ID); err != nil {
		t.Fatal(err)
	}
	w := progress.NewWatcher()
	w.Need(1)
	p.Watch(w, p.HighWatermark())
	if !woken(w) {
		t.Error("not woken: a fetch would wait for a partition that has gone")
	}
}

// TestWatcherMissesNothing races fetches that read, register and wait against appends. No wakeup
// may be lost in any interleaving.
func TestWatcherMissesNothing(t *testing.T) {
	seeds.Long(t)
	for _, mode := range []log.Mode{log.Batch, log.Periodic} {
		m, err := Open(Options{DataDir: "/data", FS: vfs.NewCrash(1), FsyncMode: mode})
		if err != nil {
			t.Fatal(err)
		}
		n := &node{t: t, Manager: m}
		n.topic, err = m.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
		if err != nil {
			t.Fatal(err)
		}
		p, raw := n.part(), stamped(t, time.Now(), -1, -1, rec{value: "v"})
		const rounds, perRound = 4000, 3
		var seen [4]atomic.Int64 // the high watermark that each fetch has seen
		var fetches sync.WaitGroup
		for i := range seen {
			fetches.Go(func() {
				for round := 1; round <= rounds && waitFor(t, p, batch.Offset(perRound*round), len(raw)); round++ {
					seen[i].Store(int64(perRound * round))
				}
			})
		}
		for round := range rounds {
			var producers sync.WaitGroup // concurrent, so that their watermark updates race
			for range perRound {
				producers.Go(func() {
					if _, err := p.Append(context.Background(), slices.Clone(raw), partition.AppendOptions{}); err != nil {
						t.Error(err)
					}
				})
			}
			producers.Wait()
			for i := range seen {
				for seen[i].Load() < int64(perRound*(round+1)) && !t.Failed() {
					runtime.Gosched()
				}
			}
		}
		fetches.Wait()
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// waitFor waits like a fetch until the high watermark reaches until. Each batch has one record and
// the given size.
func waitFor(t *testing.T, p *partition.Partition, until batch.Offset, bytes int) bool {
	w := progress.NewWatcher()
	defer p.Unwatch(w)
	late := time.NewTimer(testenv.Patience)
	defer late.Stop()
	for {
		hw := p.HighWatermark()
		if hw >= until {
			return true
		}
		w.Need(int64(until-hw) * int64(bytes))
		p.Watch(w, hw)
		select {
		case <-w.C():
		case <-late.C:
			t.Errorf("not woken: the high watermark is %d, and was %d at the last read", p.HighWatermark(), hw)
			return false
		}
	}
}

// TestAWatchThatComesLateWakes checks that a watch below the high watermark wakes at once, because
// the number of missed bytes is unknown.
func TestAWatchThatComesLateWakes(t *testing.T) {
	n := startNode(t)
	n.append(n.batch(-1, -1, rec{value: "a"}, rec{value: "b"}))
	n.idle()
	late, gone := progress.NewWatcher(), progress.NewWatcher()
	late.Need(1 << 20)
	n.part().Watch(late, 1)
	if !woken(late) {
		t.Error("not woken")
	}
	gone.Need(1)
	n.part().Watch(gone, 2)
	n.part().Unwatch(gone)
	n.append(n.batch(-1, -1, rec{value: "c"}))
	n.idle()
	if woken(gone) {
		t.Error("woken after Unwatch")
	}
}
