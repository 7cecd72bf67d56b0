package coordinator_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/memory"
)

// sumBytes is the memory of a sum. Exactly two fit into the part of the limit that new entities may
// use.
const sumBytes = 450

// sum is a minimal entity: a number that requests add to. It is removed when it is zero.
type sum struct {
	id      string
	value   int
	storing int
	until   time.Time // when it becomes zero, if that is set
}

func (s *sum) ID() string              { return s.id }
func (s *sum) IsRemovable() bool       { return s.value == 0 && s.storing == 0 }
func (s *sum) Memory() memory.Usage    { return memory.Usage{Retained: sumBytes} }
func (s *sum) NextDeadline() time.Time { return s.until }

func (s *sum) Tick(fx *coordinator.Effects) {
	if !s.until.After(fx.Now) {
		s.value = 0
	}
}
func (s *sum) Loaded(*coordinator.Effects)         {}
func (s *sum) Abandon(*coordinator.Effects, error) {}

// harness runs a coordinator of sums on an in-memory log.
type harness struct {
	coordinatortest.Harness[adder]
	log    *coordinatortest.Log
	o      coordinator.Options[*sum]
	checks int
}

// adder is a coordinator of sums.
type adder struct{ *coordinator.Runtime[*sum] }

func (a adder) Close() error {
	a.Runtime.Close()
	return nil
}

func withHarness(t *testing.T, scenario func(w *harness)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &harness{log: &coordinatortest.Log{}}
		w.Harness = coordinatortest.NewHarness(t, func() (adder, error) {
			return adder{coordinator.Open(w.o)}, nil
		})
		w.o = coordinator.Options[*sum]{
			Partitions: 1, Replay: replay,
			OpenLog: func(int32) (coordinator.Log, error) { return w.log, nil },
			Check:   func(*coordinator.Shard[*sum], *coordinator.Effects) { w.checks++ }, CheckInterval: time.Minute,
			Memory: memory.NewAccount(1000, nil), WritesMax: 3, Clock: w.Clock, Logger: zap.NewNop(),
		}
		scenario(w)
	})
}

func replay(
	_ context.Context, _ *coordinator.Shard[*sum], log coordinator.Log,
) (map[string]*sum, error) {
	all := make(map[string]*sum)
	return all, log.Replay(func(key, value []byte) error {
		n, err := strconv.Atoi(string(value))
		all[string(key)] = &sum{id: string(key), value: n}
		return err
	})
}

// add adds n to a sum, and responds with the new value once it is durable.
func (w *harness) add(id string, n int) *coordinatortest.Response[any] {
	a := coordinatortest.NewResponse[any](w.T)
	if err := w.C.Update(id, func(fx *coordinator.Effects, s *sum) error {
		if s == nil {
			s = &sum{id: id}
			if err := w.C.Add(fx, s); err != nil {
				return err
			}
		}
		s.value += n
		s.storing++
		value := s.value
		fx.Store(coordinator.Write{
			Records: []coordinator.Record{{Key: []byte(id), Value: []byte(strconv.Itoa(value))}},
			OnComplete: func(fx *coordinator.Effects, err error) {
				s.storing--
				fx.Touch(s)
				if err != nil {
					s.value -= n
					fx.Respond(func() { a.Reply(err) })
					return
				}
				fx.Respond(func() { a.Reply(value) })
			},
		})
		return nil
	}); err != nil {
		a.Reply(err)
	}
	return a
}

func (w *harness) wantRefused(a *coordinatortest.Response[any], want error) {
	w.T.Helper()
	err, _ := a.Get().(error)
	coordinatortest.WantErr(w.T, err, want)
}

// TestLoading: a shard that cannot be loaded is tried again, with growing pauses.
func TestLoading(t *testing.T) {
	withHarness(t, func(w *harness) {
		disk := errors.New("no such disk")
		opened := make(chan error)
		w.o.OpenLog = func(int32) (coordinator.Log, error) { return w.log, <-opened }
		w.log.Fill(coordinator.Record{Key: []byte("a"), Value: []byte("no number")})
		w.Load()
		defer w.Close()
		w.wantRefused(w.add("a", 1), coordinator.ErrLoading)
		opened <- disk
		w.WaitIdle()
		w.wantRefused(w.add("a", 1), disk)
		w.Advance(time.Second)
		opened <- nil
		w.WaitIdle()
		w.wantRefused(w.add("a", 1), strconv.ErrSyntax)
		w.log.Fill(coordinator.Record{Key: []byte("a"), Value: []byte("40")})
		w.Advance(2*time.Second - time.Millisecond)
		select {
		case opened <- nil:
			t.Fatal("the second pause is no longer than the first")
		default:
		}
		w.Advance(time.Millisecond)
		opened <- nil
		<-w.C.Ready()
		if got := w.add("a", 2).Get(); got != 42 {
			t.Errorf("got %v", got)
		}
	})
}

// Responses are sent in log order once their writes are durable, and carry an error if the write
// fails.
func TestResponsesWaitUntilDurable(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.Open()
		w.log.Hold()
		first, second := w.add("a", 1), w.add("a", 2)
		first.WantParked()
		w.log.Heal()
		if first.Get() != 1 || second.Get() != 3 {
			t.Errorf("got %v and %v", first.Get(), second.Get())
		}
		lost := errors.New("disk is gone")
		w.log.Lose(lost)
		w.wantRefused(w.add("a", 4), lost)
		w.log.Reject(lost)
		w.wantRefused(w.add("a", 4), lost)
		w.log.Heal()
		w.log.Hold()
		waiting := w.add("a", 5)
		waiting.WantParked() // the completer has dequeued this write
		for range w.o.WritesMax {
			waiting = w.add("a", 5)
		}
		w.wantRefused(w.add("a", 5), coordinator.ErrNotAvailable) // the queue is full
		waiting.WantParked()
		w.Close()
		w.wantRefused(waiting, coordinator.ErrNotAvailable)
		w.wantRefused(w.add("a", 5), coordinator.ErrNotAvailable)
		if n := w.Clock.Armed(); n != 0 {
			t.Errorf("%d timers are armed", n)
		}
	})
}

// The shard removes empty entities, and runs timers and periodic checks for the others.
func TestEntityTimersAndRemoval(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.Open()
		defer w.Close()
		w.Advance(time.Hour)
		if w.checks > 0 {
			t.Error("the periodic check ran in an empty shard")
		}
		w.add("a", 1)
		w.add("b", 1)
		w.wantRefused(w.add("c", 1), coordinator.ErrLimit)
		w.Advance(2 * time.Minute)
		if w.checks != 2 {
			t.Errorf("%d checks in two minutes", w.checks)
		}
		if err := w.C.Update("a", func(fx *coordinator.Effects, s *sum) error {
			s.until = fx.Now.Add(time.Second)
			fx.Touch(s)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		w.Advance(time.Second)
		if got := w.add("c", 1).Get(); got != 1 {
			t.Errorf("got %v", got)
		}
	})
}

// While the topic is being created, reads are served and writes wait in order.
func TestTopicIsMadeOutsideOfTheLock(t *testing.T) {
	withHarness(t, func(w *harness) {
		made := make(chan error)
		w.log.Missing(func() error { return <-made })
		w.Open()
		defer w.Close()
		first := w.add("a", 1)
		first.WantParked()
		second := w.add("a", 2)
		second.WantParked()
		if err := w.C.Update("a", func(_ *coordinator.Effects, s *sum) error {
			if s.value != 3 {
				t.Errorf("the sum is %d", s.value)
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
		full := errors.New("no space")
		made <- full
		w.wantRefused(first, full)
		w.wantRefused(second, full)

		first, second = w.add("a", 1), w.add("b", 2)
		first.WantParked()
		made <- nil
		third := w.add("a", 3)
		if first.Get() != 1 || second.Get() != 2 || third.Get() != 4 {
			t.Errorf("got %v, %v and %v", first.Get(), second.Get(), third.Get())
		}
		records, _ := w.log.Records()
		for i, want := range []string{"1", "2", "4"} {
			if got := string(records[i].Value); got != want {
				t.Errorf("record %d has %s, want %s", i, got, want)
			}
		}
	})
}

// Close waits for a topic creation in progress, and the deferred writes fail.
func TestCloseWaitsForTheTopic(t *testing.T) {
	withHarness(t, func(w *harness) {
		made := make(chan error)
		w.log.Missing(func() error { return <-made })
		w.Open()
		first, second := w.add("a", 1), w.add("a", 2)
		first.WantParked()
		closed := make(chan struct{})
		// The goroutine exits after the topic creation returns. The test waits for it.
		go func() { w.Close(); close(closed) }()
		w.WaitIdle()
		made <- errors.New("no space")
		<-closed
		w.wantRefused(first, coordinator.ErrNotAvailable)
		w.wantRefused(second, coordinator.ErrNotAvailable)
	})
}

// Any number of failing shards must not keep another shard from loading.
func TestFailingShardsDoNotBlockLoading(t *testing.T) {
	withHarness(t, func(w *harness) {
		const good = 10
		w.o.Partitions = good + 1
		w.o.OpenLog = func(partition int32) (coordinator.Log, error) {
			if partition != good {
				return nil, errors.New("partition is offline")
			}
			return w.log, nil
		}
		w.Load()
		defer w.Close()
		w.WaitIdle()
		err := w.C.Shards()[good].Update(func(*coordinator.Effects) error { return nil })
		coordinatortest.WantErr(t, err, nil)
	})
}
