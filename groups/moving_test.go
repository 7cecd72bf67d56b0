package groups

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"
)

// ledLog is the world's log in one leadership.
type ledLog struct {
	*memLog
	// isReplaced is what others know, hasHeard what this node does.
	isReplaced, hasHeard atomic.Bool
}

func (l *ledLog) IsLed() bool { return !l.hasHeard.Load() }

func (l *ledLog) Confirm(context.Context) error {
	if l.isReplaced.Load() {
		return errors.New("another one leads")
	}
	return nil
}

func (w *world) lead() *ledLog {
	l := &ledLog{memLog: w.log}
	w.C.Lead(0, l)
	w.Settle()
	return l
}

func shardsMove(o *Options) { o.Moves = true }

func TestAShardComesAndGoesWithItsLeadership(t *testing.T) {
	inWorld(t, shardsMove, func(w *world) {
		wantErr(t, w.commit(commitRequest("g", 1)).Get().Err, ErrNotCoordinator)
		first := w.lead()
		member := w.stable("g", 1)[0]
		r := commitRequest("g", 5)
		r.MemberID, r.Generation = member.MemberID, member.Generation
		w.mustCommit(r)

		// The leadership ends with a commit on its way, which the next leader has all the same.
		w.log.Hold()
		r.Topics[0].Partitions[0].Offset = 6
		waiting := w.commit(r)
		first.hasHeard.Store(true)
		wantErr(t, w.heartbeat("g", member), ErrNotCoordinator)
		w.C.Resign(0)
		wantErr(t, waiting.Get().Err, ErrNotCoordinator)
		all, err := w.C.List(ListFilter{})
		if used := w.o.Memory.Metrics().Used.Total(); len(all) != 0 || err != nil || used != 0 {
			t.Fatalf("a broker without shards lists %v, %v, and uses %d bytes", all, err, used)
		}
		w.Advance(time.Hour)
		w.log.Free()

		w.lead()
		wantErr(t, w.heartbeat("g", member), nil)
		if got := w.offset("g", "orders", 0); got != 6 {
			t.Errorf("the next leader has offset %d", got)
		}
	})
}

// TestACoordinatorThatWasReplaced, and has not heard of it, tells no offsets: they may be old.
func TestACoordinatorThatWasReplaced(t *testing.T) {
	inWorld(t, shardsMove, func(w *world) {
		l := w.lead()
		w.mustCommit(commitRequest("g", 5))
		l.isReplaced.Store(true)
		wantErr(t, w.C.Fetch(FetchRequest{GroupID: "g"}).Err, ErrNotCoordinator)
	})
}

// Retention deletes records by these overviews, so a shard that may miss a group must not give any.
func TestShareOverviewsNeedTheConfirmedLeader(t *testing.T) {
	inWorld(t, shardsMove, func(w *world) {
		ask := func(shard int32) error {
			_, err := w.C.ConfirmedShareOverviews(t.Context(), shard)
			return err
		}
		wantErr(t, ask(0), ErrNotCoordinator)
		l := w.lead()
		wantErr(t, ask(0), nil)
		wantErr(t, ask(-1), ErrNotCoordinator)
		wantErr(t, ask(w.o.Partitions), ErrNotCoordinator)
		l.isReplaced.Store(true)
		wantErr(t, ask(0), ErrNotCoordinator)
	})
}
