package groups

import (
	"errors"
	"testing"
	"time"
)

// TestHeartbeatErrors checks the heartbeat response in each state of the group.
func TestHeartbeatErrors(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		beat := func(group, member string, generation int32, want error) {
			t.Helper()
			wantErr(t, w.C.Heartbeat(HeartbeatRequest{
				GroupID: group, MemberID: member, Generation: generation,
			}), want)
		}
		beat("", "m", 1, ErrInvalidGroupID)
		beat("g", "m", 1, ErrUnknownMember)
		members := w.stable("g", 2)
		a, b := members[0].MemberID, members[1].MemberID
		beat("g", a, 1, nil)
		beat("g", a, 0, ErrIllegalGeneration)
		beat("g", "m", 1, ErrUnknownMember)
		w.join(joinRequest("g", a))
		beat("g", b, 1, ErrRebalanceInProgress)
		w.join(joinRequest("g", b))
		w.wantState("g", CompletingRebalance)
		beat("g", b, 2, nil)
		w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{{MemberID: a}, {MemberID: b}}}).Get()
		w.wantState("g", Empty)
		beat("g", a, 2, ErrUnknownMember)
	})
}

func TestSilentMemberIsDropped(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		members := w.stable("g", 2)
		for range 3 {
			w.Advance(session / 2)
			err := w.heartbeat("g", members[0])
			if err != nil {
				wantErr(t, err, ErrRebalanceInProgress)
				break
			}
		}
		wantErr(t, w.heartbeat("g", members[1]), ErrUnknownMember)
		// The only remaining member completes the rebalance at once.
		if r := w.join(joinRequest("g", members[0].MemberID)).Get(); r.Generation != 2 {
			t.Fatalf("got %+v", r)
		}
		if m := w.C.Metrics(); m.SessionTimeouts != 1 {
			t.Errorf("counted %d session timeouts", m.SessionTimeouts)
		}
	})
}

// All members time out, and the empty generation is stored.
func TestSilentGroupBecomesEmpty(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		w.stable("g", 3)
		w.Advance(session)
		w.wantState("g", Empty)
		if g := w.group("g"); g.generation != 2 {
			t.Errorf("generation %d", g.generation)
		}
		if n := w.Clock.Armed(); n != 1 {
			t.Errorf("%d timers are armed, want that of the retention only", n)
		}
		w.Restart()
		w.wantState("g", Empty)
	})
}

// The member sends heartbeats but does not rejoin within the rebalance timeout.
func TestLateMemberIsDropped(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		members := w.stable("g", 2)
		lead := w.join(joinRequest("g", members[0].MemberID))
		for range 9 {
			w.Advance(2 * time.Second)
			wantErr(t, w.heartbeat("g", members[1]), ErrRebalanceInProgress)
		}
		lead.WantParked()
		w.Advance(2 * time.Second)
		if r := lead.Get(); r.Err != nil || r.Generation != 2 || len(r.Members) != 1 {
			t.Fatalf("got %+v", r)
		}
		wantErr(t, w.heartbeat("g", members[1]), ErrUnknownMember)
	})
}

// TestLateLeaderLosesTheLead: another member that joined leads the next generation.
func TestLateLeaderLosesTheLead(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		members := w.stable("g", 2)
		r := joinRequest("g", members[1].MemberID)
		r.Protocols[0].Metadata = subscription("x")
		c := w.join(r)
		for range 10 {
			w.Advance(2 * time.Second)
			_ = w.heartbeat("g", members[0])
		}
		if got := c.Get(); got.Leader != members[1].MemberID || len(got.Members) != 1 {
			t.Fatalf("got %+v", got)
		}
	})
}

// A member that is still in its first join is removed after 5 minutes, even with a rebalance
// timeout of an hour.
func TestNewMemberTimesOut(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		slow := joinRequest("g", "")
		slow.RebalanceTimeout = time.Hour
		first := w.join(slow)
		w.Advance(3 * time.Second)
		a := first.Get()
		w.syncAll("g", []JoinResponse{a})
		b := w.join(joinRequest("g", ""))
		for range 5*60/5 - 1 {
			w.Advance(5 * time.Second)
			wantErr(t, w.heartbeat("g", a), ErrRebalanceInProgress)
		}
		b.WantParked()
		w.Advance(5 * time.Second)
		wantErr(t, b.Get().Err, ErrUnknownMember)
	})
}

func TestSyncErrors(t *testing.T) {
	tests := map[string]struct {
		change func(r *SyncRequest)
		want   error
	}{
		"good": {func(*SyncRequest) {}, nil},
		"good, with names": {func(r *SyncRequest) {
			r.ProtocolType, r.Protocol = new("consumer"), new("range")
		}, nil},
		"no group id":    {func(r *SyncRequest) { r.GroupID = "" }, ErrInvalidGroupID},
		"no group":       {func(r *SyncRequest) { r.GroupID = "x" }, ErrUnknownMember},
		"unknown member": {func(r *SyncRequest) { r.MemberID = "x" }, ErrUnknownMember},
		"old generation": {func(r *SyncRequest) { r.Generation-- }, ErrIllegalGeneration},
		"other protocol": {func(r *SyncRequest) {
			r.Protocol = new("x")
		}, ErrInconsistentGroupProtocol},
		"other type": {func(r *SyncRequest) {
			r.ProtocolType = new("x")
		}, ErrInconsistentGroupProtocol},
		"big assignment": {func(r *SyncRequest) {
			r.Assignments = []Assignment{{"m", make([]byte, MemberBytesMaxDefault+1)}}
		}, ErrLimit},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			withHarness(t, func(o *Options) { o.InitialRebalanceDelay = -1 }, func(w *harness) {
				m := w.join(joinRequest("g", "")).Get()
				r := SyncRequest{GroupID: "g", MemberID: m.MemberID, Generation: m.Generation}
				tt.change(&r)
				wantErr(t, w.sync(r).Get().Err, tt.want)
			})
		})
	}
}

// A SyncGroup for the old generation fails once a rebalance has started.
func TestSyncDuringRebalance(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		members := w.stable("g", 2)
		w.join(joinRequest("g", members[0].MemberID))
		wantErr(t, w.sync(SyncRequest{
			GroupID: "g", MemberID: members[1].MemberID, Generation: 1,
		}).Get().Err, ErrRebalanceInProgress)
	})
}

// No member receives an assignment that a crash could lose.
func TestFollowersWaitForTheLeaderAndTheDisk(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		a, b := w.join(joinRequest("g", "")), w.join(joinRequest("g", ""))
		w.Advance(6 * time.Second)
		lead, follow := a.Get(), b.Get()
		fs := w.sync(SyncRequest{GroupID: "g", MemberID: follow.MemberID, Generation: 1})
		fs.WantParked()
		w.log.Hold()
		ls := w.sync(SyncRequest{
			GroupID: "g", MemberID: lead.MemberID, Generation: 1,
			Assignments: []Assignment{{follow.MemberID, []byte("all")}, {"stranger", []byte("x")}},
		})
		ls.WantParked()
		fs.WantParked()
		w.wantState("g", CompletingRebalance)
		w.log.Heal()
		if r := fs.Get(); r.Err != nil || string(r.Assignment) != "all" || r.Protocol != "range" {
			t.Errorf("follower got %+v", r)
		}
		if r := ls.Get(); r.Err != nil || len(r.Assignment) != 0 {
			t.Errorf("leader got %+v", r)
		}
		w.wantState("g", Stable)
		again := w.sync(SyncRequest{GroupID: "g", MemberID: follow.MemberID, Generation: 1})
		if r := again.Get(); string(r.Assignment) != "all" {
			t.Errorf("a second sync gives %+v", r)
		}
	})
}

// All members must rejoin if the assignment cannot be stored.
func TestAssignmentThatCannotBeStored(t *testing.T) {
	lost := errors.New("disk is gone")
	for name, fail := range map[string]func(l *memLog){
		"refused by the log": func(l *memLog) { l.Reject(lost) },
		"lost by the disk":   func(l *memLog) { l.Lose(lost) },
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, nil, func(w *harness) {
				a, b := w.join(joinRequest("g", "")), w.join(joinRequest("g", ""))
				w.Advance(6 * time.Second)
				lead, follow := a.Get(), b.Get()
				fs := w.sync(SyncRequest{GroupID: "g", MemberID: follow.MemberID, Generation: 1})
				fail(w.log)
				ls := w.sync(SyncRequest{
					GroupID: "g", MemberID: lead.MemberID, Generation: 1,
					Assignments: []Assignment{{follow.MemberID, []byte("all")}},
				})
				for _, c := range []*response[SyncResponse]{ls, fs} {
					wantErr(t, c.Get().Err, ErrCoordinatorNotAvailable)
					wantErr(t, c.Get().Err, lost)
				}
				w.wantState("g", PreparingRebalance)
			})
		})
	}
}

// TestMemberJoinsWhileAssignmentIsStored: the write of the old generation ends without
// effect.
func TestMemberJoinsWhileAssignmentIsStored(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		a := w.join(joinRequest("g", ""))
		w.Advance(3 * time.Second)
		lead := a.Get()
		w.log.Hold()
		ls := w.sync(SyncRequest{
			GroupID: "g", MemberID: lead.MemberID, Generation: 1,
			Assignments: []Assignment{{lead.MemberID, []byte("all")}},
		})
		late := w.join(joinRequest("g", ""))
		wantErr(t, ls.Get().Err, ErrRebalanceInProgress)
		w.wantState("g", PreparingRebalance)
		again := w.join(joinRequest("g", lead.MemberID))
		if r := again.Get(); r.Err != nil || r.Generation != 2 || late.Get().Generation != 2 {
			t.Fatalf("got %+v", r)
		}
		w.log.Heal()
		w.WaitIdle()
		w.wantState("g", CompletingRebalance)
	})
}

// TestLeaderSyncsTwice: a retry while the assignment is being stored changes nothing.
func TestLeaderSyncsTwice(t *testing.T) {
	withHarness(t, func(o *Options) { o.InitialRebalanceDelay = -1 }, func(w *harness) {
		m := w.join(joinRequest("g", "")).Get()
		w.log.Hold()
		r := SyncRequest{
			GroupID: "g", MemberID: m.MemberID, Generation: 1,
			Assignments: []Assignment{{m.MemberID, []byte("first")}},
		}
		first := w.sync(r)
		r.Assignments = []Assignment{{m.MemberID, []byte("second")}}
		second := w.sync(r)
		wantErr(t, first.Get().Err, ErrRebalanceInProgress)
		w.log.Heal()
		if got := second.Get(); got.Err != nil || string(got.Assignment) != "first" {
			t.Errorf("got %+v", got)
		}
		if n := w.log.size(); n != 1 {
			t.Errorf("%d records are stored", n)
		}
	})
}

// TestRefusedRecordIsSavedAgain: the disk was full when the group became empty.
func TestRefusedRecordIsSavedAgain(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		m := w.stable("g", 1)[0]
		r := commitRequest("g", 1)
		r.MemberID, r.Generation = m.MemberID, m.Generation
		w.mustCommit(r)
		w.log.Reject(errors.New("no space"))
		w.Advance(session)
		w.wantState("g", Empty)
		w.Advance(OffsetRetentionCheckDefault) // still no space
		w.log.Heal()
		w.Advance(OffsetRetentionCheckDefault)
		w.Restart()
		w.wantState("g", Empty)
		if g := w.group("g"); g.generation != 2 {
			t.Errorf("generation %d", g.generation)
		}
	})
}

// The group holds no state, but clients have seen its generation numbers, which must not be reused.
func TestRefusedGroupIsNotForgotten(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		w.log.Reject(errors.New("no space"))
		w.join(joinRequest("g", ""))
		w.Advance(3 * time.Second)
		w.Advance(session)
		w.wantState("g", Empty)
		c := w.join(joinRequest("g", ""))
		w.Advance(3 * time.Second)
		if r := c.Get(); r.Generation != 3 {
			t.Errorf("got %+v", r)
		}
	})
}

// The member joins but never sends SyncGroup.
func TestUnsyncedMemberIsDropped(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		a, b := w.join(joinRequest("g", "")), w.join(joinRequest("g", ""))
		w.Advance(6 * time.Second)
		lead, mute := a.Get(), b.Get()
		w.sync(SyncRequest{GroupID: "g", MemberID: lead.MemberID, Generation: 1}).Get()
		w.wantState("g", Stable)
		for range 9 {
			w.Advance(2 * time.Second)
			wantErr(t, w.heartbeat("g", lead), nil)
			wantErr(t, w.heartbeat("g", mute), nil)
		}
		w.Advance(2 * time.Second)
		wantErr(t, w.heartbeat("g", lead), ErrRebalanceInProgress)
		wantErr(t, w.heartbeat("g", mute), ErrUnknownMember)
	})
}

// TestLeaderDiesBeforeItAssigns: the others are told to join again, and one of them leads.
func TestLeaderDiesBeforeItAssigns(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		a, b := w.join(joinRequest("g", "")), w.join(joinRequest("g", ""))
		w.Advance(6 * time.Second)
		lead, follow := a.Get(), b.Get()
		s := w.sync(SyncRequest{GroupID: "g", MemberID: follow.MemberID, Generation: 1})
		w.Advance(session - time.Millisecond)
		s.WantParked()
		w.Advance(time.Millisecond)
		wantErr(t, s.Get().Err, ErrRebalanceInProgress)
		r := w.join(joinRequest("g", follow.MemberID)).Get()
		if r.Err != nil || r.Generation != 2 || r.Leader != follow.MemberID || len(r.Members) != 1 {
			t.Errorf("got %+v", r)
		}
		wantErr(t, w.heartbeat("g", lead), ErrUnknownMember)
	})
}

func TestLeave(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		r := w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{{MemberID: "m"}}}).Get()
		wantErr(t, r.Err, nil)
		wantErr(t, r.Members[0].Err, ErrUnknownMember) // there is no group
		members := w.stable("g", 3)
		pending := joinRequest("g", "")
		pending.RequireKnownMember = true
		id := w.join(pending).Get().MemberID
		r = w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{{MemberID: id}}}).Get()
		wantErr(t, r.Err, nil)
		wantErr(t, r.Members[0].Err, nil)
		w.wantState("g", Stable) // a pending member has no assignment

		r = w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{
			{MemberID: "x"},
			{MemberID: members[0].MemberID},
			{InstanceID: new("i")},
			{MemberID: members[1].MemberID, InstanceID: new("i")},
		}}).Get()
		wantErr(t, r.Err, nil)
		want := []error{ErrUnknownMember, nil, ErrUnknownMember, ErrUnknownMember}
		for i := range want {
			wantErr(t, r.Members[i].Err, want[i])
		}
		w.wantState("g", PreparingRebalance)
		wantErr(t, w.heartbeat("g", members[0]), ErrUnknownMember)
		wantErr(t, w.heartbeat("g", members[1]), ErrRebalanceInProgress)

		// The waiting join of a leaving member gets a response.
		parked := w.join(joinRequest("g", members[1].MemberID))
		w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{
			{MemberID: members[1].MemberID}, {MemberID: members[2].MemberID},
		}}).Get()
		wantErr(t, parked.Get().Err, ErrUnknownMember)
		w.WaitIdle()
		w.wantState("g", Empty)
	})
}

// TestStateTransitions compares the legal transitions with Kafka's.
func TestStateTransitions(t *testing.T) {
	legal := map[State][]State{
		Empty:               {PreparingRebalance, Dead},
		PreparingRebalance:  {CompletingRebalance, Empty},
		CompletingRebalance: {Stable, PreparingRebalance},
		Stable:              {PreparingRebalance},
		Dead:                {Empty},
	}
	for from := Empty; from <= Dead; from++ {
		for to := Empty; to <= Dead; to++ {
			want := false
			for _, s := range legal[from] {
				want = want || s == to
			}
			if to.mayFollow(from) != want {
				t.Errorf("%v to %v: %v, want %v", from, to, !want, want)
			}
		}
	}
}
