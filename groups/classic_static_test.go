package groups

import (
	"testing"
	"time"
)

// staticGroup is a stable group of the instances i0, i1, ...
func staticGroup(w *harness, n int) []JoinResponse {
	calls := make([]*response[JoinResponse], n)
	for i := range calls {
		calls[i] = w.join(staticJoin(i))
	}
	w.Advance(6 * time.Second)
	members := make([]JoinResponse, n)
	for i := range calls {
		members[i] = calls[i].Get()
	}
	w.syncAll("g", members)
	return members
}

func staticJoin(i int) JoinRequest {
	r := joinRequest("g", "")
	r.InstanceID = new("i" + string(rune('0'+i)))
	r.RequireKnownMember = true // has no meaning for static members
	return r
}

// A restart of a static member causes no rebalance, and fences the old process (KIP-345).
func TestStaticMemberComesBack(t *testing.T) {
	tests := map[string]struct {
		member     int
		change     func(r *JoinRequest)
		wantLeader func(old, new string) string
		wantSkip   bool
	}{
		"follower": {1, func(*JoinRequest) {}, nil, false},
		"old leader that cannot skip": {
			0, func(*JoinRequest) {},
			func(old, _ string) string { return old }, false,
		},
		"leader that can skip": {
			0, func(r *JoinRequest) { r.CanSkipAssignment = true },
			func(_, new string) string { return new }, true,
		},
		"other user data": {1, func(r *JoinRequest) {
			r.Protocols[0].Metadata = append(subscription("orders"), 1, 2, 3)
		}, nil, false},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			withHarness(t, func(o *Options) { o.GroupMaxSize = 2 }, func(w *harness) {
				members := staticGroup(w, 2)
				old := members[tt.member]
				r := staticJoin(tt.member)
				tt.change(&r)
				w.log.Hold()
				c := w.join(r)
				c.WantParked() // the new member ID must be durable first
				w.log.Heal()
				got := c.Get()
				if got.Err != nil || got.Generation != 1 || got.MemberID == old.MemberID {
					t.Fatalf("got %+v", got)
				}
				if tt.wantLeader != nil && got.Leader != tt.wantLeader(old.MemberID, got.MemberID) {
					t.Errorf("leader is %q", got.Leader)
				}
				if got.SkipAssignment != tt.wantSkip || (len(got.Members) > 0) != tt.wantSkip {
					t.Errorf("skip is %v, %d members", got.SkipAssignment, len(got.Members))
				}
				w.wantState("g", Stable)
				wantFenced(w, old, r.InstanceID)
				s := w.sync(SyncRequest{
					GroupID: "g", MemberID: got.MemberID, Generation: 1, InstanceID: r.InstanceID,
				}).Get()
				if string(s.Assignment) != old.MemberID {
					t.Errorf("assignment is %q", s.Assignment)
				}
				w.Restart()
				wantFenced(w, old, r.InstanceID)
				wantErr(t, w.heartbeat("g", got), nil)
			})
		})
	}
}

// wantFenced checks that every request with the old member ID is fenced.
func wantFenced(w *harness, old JoinResponse, instance *string) {
	w.T.Helper()
	wantErr(w.T, w.C.Heartbeat(HeartbeatRequest{
		GroupID: "g", MemberID: old.MemberID, Generation: 1, InstanceID: instance,
	}), ErrFencedInstanceID)
	wantErr(w.T, w.sync(SyncRequest{
		GroupID: "g", MemberID: old.MemberID, Generation: 1, InstanceID: instance,
	}).Get().Err, ErrFencedInstanceID)
	r := commitRequest("g", 1)
	r.MemberID, r.Generation, r.InstanceID = old.MemberID, 1, instance
	wantErr(w.T, w.commit(r).Get().Err, ErrFencedInstanceID)
	j := joinRequest("g", old.MemberID)
	j.InstanceID = instance
	wantErr(w.T, w.join(j).Get().Err, ErrFencedInstanceID)
	l := w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{
		{MemberID: old.MemberID, InstanceID: instance},
	}}).Get()
	wantErr(w.T, l.Members[0].Err, ErrFencedInstanceID)
}

// A changed subscription causes a rebalance.
func TestStaticMemberComesBackChanged(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		members := staticGroup(w, 2)
		r := staticJoin(1)
		r.Protocols[0].Metadata = subscription("orders", "payments")
		c := w.join(r)
		c.WantParked()
		wantErr(t, w.heartbeat("g", members[0]), ErrRebalanceInProgress)
		lead := joinRequest("g", members[0].MemberID)
		lead.InstanceID = new("i0")
		w.join(lead)
		if got := c.Get(); got.Err != nil || got.Generation != 2 {
			t.Fatalf("got %+v", got)
		}
	})
}

// The leader may be assigning partitions to the old member ID, so the rebalance restarts.
func TestStaticMemberComesBackDuringAssignment(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		a, b := w.join(staticJoin(0)), w.join(staticJoin(1))
		w.Advance(6 * time.Second)
		lead := a.Get()
		old := w.sync(SyncRequest{
			GroupID: "g", MemberID: b.Get().MemberID, Generation: 1, InstanceID: new("i1"),
		})
		c := w.join(staticJoin(1))
		wantErr(t, old.Get().Err, ErrFencedInstanceID)
		c.WantParked()
		w.wantState("g", PreparingRebalance)
		r := joinRequest("g", lead.MemberID)
		r.InstanceID = new("i0")
		w.join(r)
		if got := c.Get(); got.Err != nil || got.Generation != 2 {
			t.Fatalf("got %+v", got)
		}
	})
}

// The join fails with a retriable error, and the retry succeeds.
func TestStaticMemberThatCannotBeStored(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		staticGroup(w, 2)
		w.log.Reject(ErrLimit)
		wantErr(t, w.join(staticJoin(1)).Get().Err, ErrCoordinatorNotAvailable)
		w.log.Heal()
		if r := w.join(staticJoin(1)).Get(); r.Err != nil || r.Generation != 1 {
			t.Fatalf("got %+v", r)
		}
		w.wantState("g", Stable)
	})
}

// A static member that misses a rebalance stays in the group until its session timeout.
func TestStaticMemberKeepsItsPlaceInARebalance(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		r0, r1 := staticJoin(0), staticJoin(1)
		r1.SessionTimeout = time.Minute
		a, b := w.join(r0), w.join(r1)
		w.Advance(6 * time.Second)
		lead := a.Get()
		w.syncAll("g", []JoinResponse{lead, b.Get()})
		r := joinRequest("g", lead.MemberID)
		r.InstanceID = new("i0")
		c := w.join(r)
		w.Advance(rebalance)
		got := c.Get()
		if got.Err != nil || got.Generation != 2 || len(got.Members) != 2 {
			t.Fatalf("got %+v", got)
		}
	})
}

// Another member replaces a static leader that does not rejoin, and is still the leader after a
// restart.
func TestAbsentStaticLeaderLosesTheLead(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		r0 := staticJoin(0)
		r0.SessionTimeout = time.Minute
		a, b := w.join(r0), w.join(joinRequest("g", ""))
		w.Advance(6 * time.Second)
		w.syncAll("g", []JoinResponse{a.Get(), b.Get()})
		r := joinRequest("g", b.Get().MemberID)
		r.Protocols[0].Metadata = subscription("x")
		c := w.join(r)
		w.Advance(rebalance)
		got := c.Get()
		if got.Err != nil || got.Leader != got.MemberID || len(got.Members) != 2 {
			t.Fatalf("got %+v", got)
		}
		wantErr(t, w.sync(SyncRequest{
			GroupID: "g", MemberID: got.MemberID, Generation: 2,
		}).Get().Err, nil)
		w.Restart()
		if g := w.group("g"); g.leader != got.MemberID || len(g.members) != 2 {
			t.Errorf("%s leads %d members", g.leader, len(g.members))
		}
	})
}

// A rebalance that no member joins lasts until the sessions time out.
func TestOnlyAbsentStaticMembers(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		r := staticJoin(0)
		r.SessionTimeout = time.Minute
		r.RebalanceTimeout = 6 * time.Second
		c := w.join(r)
		d := w.join(joinRequest("g", ""))
		w.Advance(6 * time.Second)
		w.syncAll("g", []JoinResponse{c.Get(), d.Get()})
		w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{{MemberID: d.Get().MemberID}}}).Get()
		w.wantState("g", PreparingRebalance)
		w.Advance(30 * time.Second)
		w.wantState("g", PreparingRebalance)
		w.Advance(30 * time.Second)
		w.wantState("g", Empty)
	})
}

func TestLeaveByInstance(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		staticGroup(w, 2)
		r := w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{
			{InstanceID: new("i1")}, {InstanceID: new("i1")},
		}}).Get()
		wantErr(t, r.Members[0].Err, nil)
		wantErr(t, r.Members[1].Err, ErrUnknownMember)
		w.wantState("g", PreparingRebalance)
	})
}
