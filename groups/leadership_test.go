package groups

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/consumer"
)

// leaderLog is the harness's log during one leader epoch.
type leaderLog struct {
	*memLog
	// isReplaced means that another broker leads, and knowsReplaced that this broker has noticed.
	isReplaced, knowsReplaced atomic.Bool
}

func (l *leaderLog) IsLeader() bool { return !l.knowsReplaced.Load() }

func (l *leaderLog) Confirm(context.Context) error {
	if l.isReplaced.Load() {
		return errors.New("another one leads")
	}
	return nil
}

func (w *harness) lead() *leaderLog {
	l := &leaderLog{memLog: w.log}
	w.C.Lead(0, l)
	w.WaitIdle()
	return l
}

func clustered(o *Options) { o.Clustered = true }

func TestShardFollowsLeadership(t *testing.T) {
	withHarness(t, clustered, func(w *harness) {
		wantErr(t, w.commit(commitRequest("g", 1)).Get().Err, ErrNotCoordinator)
		first := w.lead()
		member := w.stable("g", 1)[0]
		r := commitRequest("g", 5)
		r.MemberID, r.Generation = member.MemberID, member.Generation
		w.mustCommit(r)

		// The leadership ends while a commit is in flight. The commit fails but reaches the next leader.
		w.log.Hold()
		r.Topics[0].Partitions[0].Offset = 6
		waiting := w.commit(r)
		first.knowsReplaced.Store(true)
		wantErr(t, w.heartbeat("g", member), ErrNotCoordinator)
		w.C.Resign(0)
		wantErr(t, waiting.Get().Err, ErrNotCoordinator)
		all, err := w.C.List(ListFilter{})
		if used := w.o.Memory.Metrics().Used.Total(); len(all) != 0 || err != nil || used != 0 {
			t.Fatalf("a broker without shards lists %v, %v, and uses %d bytes", all, err, used)
		}
		w.Advance(time.Hour)
		w.log.Heal()

		w.lead()
		wantErr(t, w.heartbeat("g", member), nil)
		if got := w.offset("g", "orders", 0); got != 6 {
			t.Errorf("the next leader has offset %d", got)
		}
	})
}

// A deposed coordinator that has not noticed yet must not return offsets, because they may be
// stale.
func TestACoordinatorThatWasReplaced(t *testing.T) {
	withHarness(t, clustered, func(w *harness) {
		l := w.lead()
		w.mustCommit(commitRequest("g", 5))
		l.isReplaced.Store(true)
		wantErr(t, w.C.Fetch(FetchRequest{GroupID: "g"}).Err, ErrNotCoordinator)
	})
}

// Retention deletes records based on these overviews, so a shard that may be missing a group must
// return an error.
func TestShareOverviewsNeedTheConfirmedLeader(t *testing.T) {
	withHarness(t, clustered, func(w *harness) {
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

// The next coordinator must not restore a member whose LeaveGroup was acknowledged. That member
// would block the deletion of the group, and delay the next rebalance until its session expired.
func TestLeaveWaitsForItsWrite(t *testing.T) {
	for _, protocol := range []string{"classic", "consumer"} {
		leave := func(w *harness) *response[LeaveResponse] {
			a, b := classicPair(w)
			if protocol == "consumer" {
				wantErr(w.T, w.beat("g", "new", consumer.JoinEpoch).Get().Err, nil)
			}
			w.log.Hold()
			left := w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{{MemberID: a.id}, {MemberID: b.id}}})
			left.WantParked()
			return left
		}
		for outcome, finish := range map[string]func(*memLog){
			"durable": (*memLog).Heal, "full disk": func(l *memLog) { l.Lose(syscall.ENOSPC) },
		} {
			t.Run(protocol+", "+outcome, func(t *testing.T) {
				withHarness(t, withTopics, func(w *harness) {
					left := leave(w)
					finish(w.log)
					wantErr(w.T, errors.Join(left.Get().Err, left.Get().Members[0].Err), nil)
				})
			})
		}
		t.Run(protocol+", deposed", func(t *testing.T) {
			withHarness(t, func(o *Options) { withTopics(o); clustered(o) }, func(w *harness) {
				l := w.lead()
				left := leave(w)
				l.knowsReplaced.Store(true)
				w.C.Resign(0)
				wantErr(w.T, left.Get().Err, ErrNotCoordinator)
			})
		})
	}
}
