package queues

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/groups/jobindex"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	// These are the shortest pauses between two rounds of each kind.
	firstFloorInterval, floorInterval = 10 * time.Millisecond, 2 * time.Second
	tidyInterval                      = 100 * time.Millisecond
	// floorRetry and tidyRetry are the pauses after a failure.
	floorRetry, tidyRetry = 250 * time.Millisecond, time.Second
	// The pause after a round of tidying is this many times as long as the round, up to tidyRetry.
	tidyPauseFactor = 4
)

// keeper does the background work for the cutoffs of the partitions that this node leads. It tells
// each its floor, which is the first offset that a group needs, and tidies void jobs away. Its
// failures cost only space and accurate counts, or delay a group that needs forgotten jobs.
type keeper struct {
	n     *Node
	tasks *task.Group

	letters    atomic.Pointer[LetterUpkeep]
	oldLetters oldLetters
	letterAges letterAges
}

// LetterUpkeep has the background work on dead letters.
type LetterUpkeep struct {
	// Tidy drops the void ones that a group has of a topic. It looks only at those with one of some
	// schedule IDs, or at all if there is no ID.
	Tidy func(ctx context.Context, group, topic string, ids [][]byte) error
	// Pin is like Tidy for all of them, and also pins the IDs that have no pin.
	Pin func(ctx context.Context, group, topic string) error
	// Keys returns the function by which one lookup indexes them.
	Keys func() jobindex.KeysOf
	// Since returns a time at or before those of all dead letters in a topic.
	Since func(ctx context.Context, topic *metadata.Topic) (clock.UnixMs, error)
}

// SetLetterUpkeep lets the node start that work.
func (n *Node) SetLetterUpkeep(u LetterUpkeep) { n.keeper.letters.Store(&u) }

func (k *keeper) start() {
	work := k.n.o.Replicas.Queues()
	for list, pause := range map[*partition.Worklist]time.Duration{
		work.FirstFloors: firstFloorInterval, work.Floors: floorInterval,
	} {
		k.serve(list, func(parts []*partition.Partition) time.Duration {
			if err := k.raiseFloors(list, parts); err != nil {
				return max(pause, floorRetry)
			}
			return pause
		})
	}
	turns := newRecallTurns(k.tasks, k.n.o.Replicas.Clock())
	k.serve(work.Recalls, func(parts []*partition.Partition) time.Duration {
		k.recallAll(turns, parts)
		return 0
	})
	k.tasks.Go(k.pinOldLetters)
	k.tasks.Go(k.dateLetters)
	k.tasks.Go(k.indexAhead)
	risen := map[*partition.Partition]*timer.Risen{} // what is left after a failure
	k.serve(work.Tidying, func(parts []*partition.Partition) time.Duration {
		began := k.n.o.Replicas.Clock().Elapsed()
		if risen = k.tidy(parts, risen); len(risen) == 0 {
			took := k.n.o.Replicas.Clock().Elapsed() - began
			return min(max(tidyPauseFactor*took, tidyInterval), tidyRetry)
		}
		for p := range risen {
			work.Tidying.Add(p)
		}
		return tidyRetry
	})
}

// serve runs rounds on a goroutine while a list has partitions. Each returns the following pause.
func (k *keeper) serve(list *partition.Worklist, round func([]*partition.Partition) time.Duration) {
	k.tasks.Go(func() {
		for pause := time.Duration(0); task.Sleep(k.n.o.Replicas.Clock(), pause, k.tasks.Done()); {
			select {
			case <-list.Added:
				pause = round(list.Take())
			case <-k.tasks.Done():
				return
			}
		}
	})
}

// keyOf returns the key of a partition, or false if its topic was deleted.
func (k *keeper) keyOf(p *partition.Partition) (share.Partition, bool) {
	if topic := k.n.o.Replicas.Image().Topic(p.Topic()); topic != nil {
		return KeyOf(topic, p.Index()), true
	}
	return share.Partition{}, false
}

func (k *keeper) raiseFloors(list *partition.Worklist, parts []*partition.Partition) error {
	finish := map[*partition.Partition]func(timer.Floor){}
	asked := map[*partition.Partition]share.Partition{}
	for _, p := range parts {
		key, isKnown := k.keyOf(p)
		if s := p.Schedule(); s == nil || !isKnown { // The partition or its topic is being created.
			list.Add(p)
		} else if f := s.BeginFloor(); p.IsLeader() {
			finish[p], asked[p] = f, key
		}
	}
	if len(asked) == 0 {
		return nil
	}
	all, err := k.n.collectHolds(k.tasks.Context(),
		holdsRequest{Partitions: slices.Collect(maps.Values(asked)), ChecksPins: true})
	retainedMs := k.retainedMs()
	for p, key := range asked {
		pinMs := max(retainedMs, k.letterAgeMs(p, key))
		switch h, isHeld := all[key]; {
		case err != nil:
			list.Add(p)
		case isHeld:
			h.From = max(h.From, p.LogStart())
			floor := timer.Floor{Offset: h.From, PinMs: pinMs, HasUnpinned: h.HasUnpinned}
			k.setFloor(p, finish[p], floor)
			k.n.lookups.prepare(ledIndex{p, jobindex.Jobs}, max(h.From, p.LocalStart()))
			if hasTooManyJobs(p) {
				k.n.monitor.noteOldJob(p, h)
			}
		default:
			k.setFloor(p, finish[p], timer.Floor{Offset: timer.NoFloor, PinMs: pinMs})
		}
	}
	return err
}

// setFloor finishes a query, and lets the partition forget the jobs that no group needs.
func (k *keeper) setFloor(p *partition.Partition, finish func(timer.Floor), f timer.Floor) {
	f.Replays.LogStart = p.LogStart()
	finish(f)
	if topic := k.n.o.Replicas.Image().Topic(p.Topic()); topic != nil {
		_ = p.ForgetOldJobs(len(topic.Partitions)) // The next round tries again.
	}
}

// tidy drops the jobs that the partitions' risen cutoffs have made void. left and the result have
// the cutoffs for which that has failed.
func (k *keeper) tidy(
	parts []*partition.Partition, left map[*partition.Partition]*timer.Risen,
) map[*partition.Partition]*timer.Risen {
	risen, byTopic := map[*partition.Partition]*timer.Risen{}, map[string][]*partition.Partition{}
	for _, p := range parts {
		if s := p.Schedule(); s != nil && p.IsLeader() {
			r := cmp.Or(left[p], &timer.Risen{})
			r.Add(s.TakeRisen())
			if !r.IsEmpty() {
				risen[p], byTopic[p.Topic()] = r, append(byTopic[p.Topic()], p)
			}
		}
	}
	topics := slices.Collect(maps.Values(byTopic))
	errs, _ := InParallel(topics,
		func(led []*partition.Partition) (error, error) { return k.tidyTopic(led, risen), nil })
	for i, led := range topics {
		for j := 0; j < len(led) && errs[i] == nil; j++ {
			delete(risen, led[j])
		}
	}
	return risen
}

func (k *keeper) tidyTopic(
	led []*partition.Partition, risen map[*partition.Partition]*timer.Risen,
) error {
	ctx, topic, byIndex := k.tasks.Context(), led[0].Topic(), map[int32]*partition.Partition{}
	for _, p := range led {
		byIndex[p.Index()] = p
	}
	busy, err := k.n.findAllBusy(ctx, topic, -1)
	busy = slices.DeleteFunc(busy,
		func(b busyPartition) bool { return byIndex[b.Partition.Index] == nil })
	_, failed := InParallel(busy, func(b busyPartition) (jobCounts, error) {
		p, q := byIndex[b.Partition.Index], cancelRequest{IsTidying: true}
		if b.IdleTo != nil && p.HighWatermark() <= *b.IdleTo {
			return jobCounts{}, nil
		}
		for _, id := range risen[p].IDs {
			q.Cancellations = append(q.Cancellations, cancellation{ID: []byte(id)})
		}
		return k.n.cancelIn(ctx, b, &q)
	})
	ids, hasDead := deadAmong(led, risen)
	letters, isDone := k.letters.Load(), map[string]bool{}
	for _, b := range busy {
		if group := string(b.Group); letters != nil && hasDead && !isDone[group] {
			isDone[group], failed = true, cmp.Or(letters.Tidy(ctx, group, topic, ids), failed)
		}
	}
	return cmp.Or(err, failed)
}

// deadAmong returns the IDs whose risen cutoffs may have voided a dead job. If any ID may be
// affected, it returns true and no ID.
func deadAmong(
	led []*partition.Partition, risen map[*partition.Partition]*timer.Risen,
) (ids [][]byte, hasDead bool) {
	for _, p := range led {
		r := risen[p]
		if r.HasDead && r.IsAll {
			return nil, true
		}
		for i := 0; i < len(r.IDs) && r.HasDead; i++ {
			if id := []byte(r.IDs[i]); p.Schedule().MayHaveDead(staging.HashID(id)) {
				ids = append(ids, id)
			}
		}
	}
	return ids, len(ids) > 0
}
