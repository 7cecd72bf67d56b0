package queues

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/jobindex"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// This file finds jobs and dead letters in the partitions that this node leads. A lookup completes
// its index by itself. The keeper reads ahead, so that the first lookup has little left to do.

const (
	// indexInterval is the shortest pause between two rounds of reading ahead. The pause is at least
	// indexPauseFactor times as long as the round.
	indexInterval, indexPauseFactor = 100 * time.Millisecond, 2
)

// ledIndex identifies an index of a partition.
type ledIndex struct {
	p    *partition.Partition
	kind jobindex.Kind
}

// lookups is the state of all indexes of a node.
type lookups struct {
	jobindex.Indexes
	added task.Signal
	mu    struct {
		lockorder.Mutex[lockorder.Leaf]
		// ahead has the offset from which the keeper is to complete an index. Each round empties it.
		ahead map[ledIndex]batch.Offset
	}
}

// prepare asks the keeper to complete an index from an offset on.
func (l *lookups) prepare(x ledIndex, from batch.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.ahead == nil {
		l.mu.ahead = map[ledIndex]batch.Offset{}
	}
	if lowest, ok := l.mu.ahead[x]; !ok || from < lowest {
		l.mu.ahead[x] = from
	}
	l.added.Notify()
}

func (l *lookups) takePrepared() (ahead map[ledIndex]batch.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ahead, l.mu.ahead = l.mu.ahead, nil
	return ahead
}

// indexAhead runs until the keeper stops. It leaves an index alone after an error, which the next
// lookup reports.
func (k *keeper) indexAhead() {
	l, clock := &k.n.lookups, k.n.o.Replicas.Clock()
	for pause := time.Duration(0); task.Sleep(clock, pause, k.tasks.Done()); {
		select {
		case <-l.added:
		case <-k.tasks.Done():
			return
		}
		began := clock.Elapsed()
		for x, from := range l.takePrepared() {
			log := &leaderLog{n: k.n, p: x.p, epoch: x.p.LeaderEpoch()}
			if goesOn, err := l.Advance(k.tasks.Context(), log.index(x.kind), from); goesOn && err == nil {
				l.prepare(x, from)
			}
		}
		pause = max(indexPauseFactor*(clock.Elapsed()-began), indexInterval)
	}
}

// Find implements dispatch.ScheduleIDs.
func (l *leaderLog) Find(
	ctx context.Context, ids [][]byte, from batch.Offset,
) ([]batch.Offset, error) {
	if !l.HasSchedule() {
		return nil, nil
	}
	keys := make([]jobindex.Key, len(ids))
	for i, id := range ids {
		keys[i] = jobindex.KeyOf(id)
	}
	return l.find(ctx, jobindex.Jobs, keys, from)
}

// FindLetters returns the ascending offsets, from one on, of the dead letters that may have one of
// the keys that LetterUpkeep.Keys gives them.
func (n *Node) FindLetters(
	ctx context.Context, p *partition.Partition, keys []jobindex.Key, from batch.Offset,
) ([]batch.Offset, error) {
	return (&leaderLog{n: n, p: p, epoch: p.LeaderEpoch()}).find(ctx, jobindex.Letters, keys, from)
}

func (l *leaderLog) find(
	ctx context.Context, kind jobindex.Kind, keys []jobindex.Key, from batch.Offset,
) ([]batch.Offset, error) {
	found, err := l.n.lookups.Find(ctx, l.index(kind), keys, from)
	if err != nil {
		l.n.lookups.prepare(ledIndex{l.p, kind}, from)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: partition %s is still indexing its jobs", ErrUnavailable, l.p.Name())
	}
	return found, err
}

func (l *leaderLog) index(kind jobindex.Kind) *jobindex.Index {
	x := &jobindex.Index{Kind: kind, Store: l.p.JobIndex(), Log: l, KeysOf: keysOfJobs}
	if kind == jobindex.Letters {
		x.KeysOf = func(context.Context, batch.Batch, func(batch.Offset, jobindex.Key)) error {
			return fmt.Errorf("%w: the server is starting", ErrUnavailable)
		}
		if upkeep := l.n.keeper.letters.Load(); upkeep != nil {
			x.KeysOf = upkeep.Keys()
		}
	}
	return x
}

// keysOfJobs gives each job the key of its schedule ID.
func keysOfJobs(_ context.Context, b batch.Batch, add func(batch.Offset, jobindex.Key)) error {
	if !b.IsDelivery() && !b.HasJobOptions() {
		return nil
	}
	return dispatch.EachRecord(b, func(at batch.Offset, r batch.Record) {
		if id := deadletter.OptionsOf(b, r).Name; len(id) > 0 {
			add(at, jobindex.KeyOf(id))
		}
	})
}

// Bounds implements jobindex.Log.
func (l *leaderLog) Bounds() (start, end batch.Offset) { return l.Start(), l.End(false) }

// Await implements jobindex.Log.
func (l *leaderLog) Await(
	ctx context.Context, dst []byte, from batch.Offset, maxBytes int,
) (batches []byte, err error) {
	err = l.n.Dispatcher.AwaitRead(ctx, func() (err error) {
		batches, _, err = l.Read(dst, from, maxBytes, false)
		return err
	})
	return batches, err
}
