package queues

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

var errStep = errors.New("the step fails")

// bubbleClock follows the time of testing/synctest.
type bubbleClock struct {
	clock.Clock
	began time.Time
}

func newBubbleClock() bubbleClock            { return bubbleClock{clock.Real(), time.Now()} }
func (c bubbleClock) Elapsed() time.Duration { return time.Since(c.began) }

// scriptedLog has the jobs a to d, and the trails of two partitions. Each call that can fail is a step.
type scriptedLog struct {
	steps   int
	fault   func(ctx context.Context, step int) error
	lost    error // the result of Check
	cutoffs map[string]entry.Cutoffs
}

var (
	firstMark  = staging.Mark{End: 2, Before: entry.Position{Offset: 20}}
	secondMark = staging.Mark{End: 4, Before: entry.Position{Offset: 40}}
	// trails has the pages of each partition. The first operation on c precedes its job.
	trails = [][]timer.TrailPage{
		{{Mark: &firstMark}, {Cancelled: idsOf("a", "c"), Mark: &secondMark}, {Replaced: idsOf("c", "unknown")}},
		{{Mark: &firstMark}, {Replaced: idsOf("b"), Mark: &secondMark}, {Cancelled: idsOf("b")}},
	}
	recalled = map[string]entry.Cutoffs{
		"a": {Cancelled: firstMark.Before},
		"b": {Replaced: firstMark.Before, Cancelled: secondMark.Before},
		"c": {Replaced: secondMark.Before},
	}
)

// stepsBeforePages counts the questions for the trails' ends, and that for the first page.
const stepsBeforePages = 3

func idsOf(all ...string) (ids [][]byte) {
	for _, id := range all {
		ids = append(ids, []byte(id))
	}
	return ids
}

func (l *scriptedLog) step(ctx context.Context) error {
	l.steps++
	return l.fault(ctx, l.steps)
}

func (l *scriptedLog) Check() error                         { return l.lost }
func (*scriptedLog) Start() batch.Offset                    { return 0 }
func (l *scriptedLog) knownCutoffs(id []byte) entry.Cutoffs { return l.cutoffs[string(id)] }

func (l *scriptedLog) Await(ctx context.Context, dst []byte, from batch.Offset, _ int) ([]byte, error) {
	b := batch.NewBuilder(batch.BuilderOptions{Attributes: batch.AttrDelivery, BaseOffset: from}.NoProducer())
	name := batch.Header{Key: batch.HeaderJobName, Value: []byte{"abcd"[from]}}
	if err := errors.Join(l.step(ctx), b.Append(batch.RecordFields{Headers: []batch.Header{name}})); err != nil {
		return nil, err
	}
	return b.Build(dst)
}

func (l *scriptedLog) askTrail(ctx context.Context, q *trailRequest) (page timer.TrailPage, _ error) {
	pages := trails[q.Partition.Index]
	if err := l.step(ctx); err != nil || q.Query == nil {
		return timer.TrailPage{Next: batch.Offset(len(pages))}, err
	}
	page = pages[q.Query.From]
	page.Next = q.Query.From + 1
	return page, nil
}

func (l *scriptedLog) storeCutoffs(ctx context.Context, commands []staging.Command) error {
	if err := l.step(ctx); err != nil {
		return err
	}
	for _, command := range commands {
		c := l.cutoffs[string(command.ID)]
		if command.Op == staging.OpCancelJobs {
			c.Cancelled = entry.Later(c.Cancelled, command.Key.Position)
		} else {
			c.Replaced = entry.Later(c.Replaced, command.Key.Position)
		}
		l.cutoffs[string(command.ID)] = c
	}
	return nil
}

func (l *scriptedLog) recall(ctx context.Context) (took time.Duration, _ error) {
	l.cutoffs = map[string]entry.Cutoffs{}
	r := recaller{log: l, clock: newBubbleClock(), trails: []share.Partition{{Index: 0}, {Index: 1}}, to: 4}
	err := r.readTrails(ctx, 0)
	return r.clock.Elapsed(), err
}

func failing(from, to int) *scriptedLog {
	return &scriptedLog{fault: func(_ context.Context, step int) error {
		if step >= from && step <= to {
			return errStep
		}
		return nil
	}}
}

func TestARecallRepeatsOnlyTheStepThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		healthy := failing(0, 0)
		if _, err := healthy.recall(t.Context()); err != nil || !maps.Equal(healthy.cutoffs, recalled) {
			t.Fatalf("without a failure, the recall finds %v, %v", healthy.cutoffs, err)
		}
		for step := 1; step <= healthy.steps; step++ {
			l := failing(step, step+2)
			took, err := l.recall(t.Context())
			if step <= stepsBeforePages {
				if !errors.Is(err, errStep) || took != 0 {
					t.Errorf("step %d has nothing to lose, but gives %v after %v", step, err, took)
				}
			} else if err != nil || took != 3*recallRetry || !maps.Equal(l.cutoffs, recalled) || l.steps > healthy.steps+4 {
				t.Errorf("after failures at step %d, %d steps in %v find %v, %v", step, l.steps, took, l.cutoffs, err)
			}
		}
	})
}

func TestARecallGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const first = stepsBeforePages + 1
		hangs := &scriptedLog{fault: func(ctx context.Context, step int) error {
			if step >= first {
				<-ctx.Done()
			}
			return ctx.Err()
		}}
		deposed := &scriptedLog{}
		deposed.fault = func(_ context.Context, step int) error {
			if step == first {
				deposed.lost = errStep
			}
			return nil
		}
		for name, c := range map[string]struct {
			log  *scriptedLog
			want time.Duration
		}{
			"fails":   {failing(first, 1000), recallPatience},
			"hangs":   {hangs, recallPatience + 2*recallRetry},
			"deposed": {deposed, 0},
		} {
			if took, err := c.log.recall(t.Context()); err == nil || took != c.want {
				t.Errorf("%s: the recall gives %v after %v, want an error after %v", name, err, took, c.want)
			}
		}
	})
}

func TestAStuckRecallHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := task.NewGroup()
		defer tasks.Stop()
		turns, ended := newRecallTurns(tasks, newBubbleClock()), make(chan string, 100)
		var stuck atomic.Int32
		ask := func(topic string, index int32, isStuck bool, pause time.Duration) {
			turns.start(topic, index, func() time.Duration {
				if isStuck {
					stuck.Add(1)
					<-tasks.Done()
				}
				ended <- fmt.Sprint(topic, index)
				return pause
			})
			synctest.Wait()
		}
		want := func(names ...string) {
			t.Helper()
			var got []string
			for len(ended) > 0 {
				got = append(got, <-ended)
			}
			if !slices.Equal(got, names) {
				t.Fatalf("the recalls %q have ended, want %q", got, names)
			}
		}
		ask("a", 0, true, 0)
		ask("a", 0, false, 0)
		ask("a", 1, false, 0)
		want("a1")
		for index := range int32(20) { // A stuck trail holds up its whole topic.
			ask("b", index, true, 0)
		}
		ask("c", 0, false, recallRetry)
		ask("c", 0, false, 0)
		ask("d", 0, false, 0)
		want("c0", "d0")
		<-time.After(recallRetry)
		synctest.Wait()
		ask("c", 0, false, 0)
		want("c0")
		ask("e", 0, true, 0)
		ask("e", 1, true, 0)
		if got := stuck.Load(); got != recallsMax {
			t.Errorf("%d recalls run, want %d", got, recallsMax)
		}
	})
}
