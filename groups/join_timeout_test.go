package groups

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/consumer"
)

// A client that exits during its first join is removed soon, however long its session timeout is.
func TestAbandonedJoinExpiresEarly(t *testing.T) {
	long := func(o *Options) { o.Consumer.SessionTimeout = 20 * time.Minute }
	request := func() JoinRequest {
		r := joinRequest("g", "")
		r.SessionTimeout, r.RebalanceTimeout = SessionTimeoutMaxDefault, 0
		return r
	}
	t.Run("before it comes back with its id", func(t *testing.T) {
		withHarness(t, nil, func(w *harness) {
			r := request()
			r.RequireKnownMember = true
			resp := w.join(r).Get()
			wantErr(t, resp.Err, ErrMemberIDRequired)
			w.Advance(consumer.InitialSessionMax - time.Second)
			w.group("g")
			w.Advance(time.Second)
			if len(w.groups()) > 0 {
				t.Error("the group is still there")
			}
			r.MemberID = resp.MemberID
			wantErr(t, w.join(r).Get().Err, ErrUnknownMember)
		})
	})
	t.Run("before it fetches its assignment", func(t *testing.T) {
		withHarness(t, nil, func(w *harness) {
			join := w.join(request())
			w.Advance(InitialRebalanceDelayDefault)
			wantErr(t, join.Get().Err, nil)
			w.Advance(consumer.InitialSessionMax - time.Second)
			w.wantState("g", CompletingRebalance)
			w.Advance(time.Second)
			w.wantState("g", Empty)
		})
	})
	t.Run("not if it sends heartbeats", func(t *testing.T) {
		withHarness(t, nil, func(w *harness) {
			join := w.join(request())
			w.Advance(InitialRebalanceDelayDefault)
			m := join.Get()
			w.Advance(consumer.InitialSessionMax - time.Second)
			wantErr(t, w.heartbeat("g", m), nil)
			w.Advance(SessionTimeoutMaxDefault - time.Minute)
			w.syncAll("g", []JoinResponse{m})
		})
	})
	t.Run("in a consumer group", func(t *testing.T) {
		withHarness(t, long, func(w *harness) {
			wantErr(t, w.beat("g", "m", consumer.JoinEpoch).Get().Err, nil)
			wantErr(t, w.join(request()).Get().Err, nil)
			w.Advance(consumer.InitialSessionMax - time.Second)
			if n := w.group("g").size(); n != 2 {
				t.Errorf("%d members before the time is up", n)
			}
			w.Advance(time.Second)
			if n := w.group("g").size(); n != 1 {
				t.Errorf("%d members are left", n)
			}
		})
	})
}
