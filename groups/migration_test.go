package groups

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/consumer"
)

// cooperative is a classic consumer that uses cooperative rebalancing.
type cooperative struct {
	w     *harness
	id    string
	gen   int32
	owned []int32
}

func (c *cooperative) request() JoinRequest {
	s := kmsg.NewConsumerMemberMetadata()
	s.Version, s.Topics = 1, []string{"orders"}
	if len(c.owned) > 0 {
		s.OwnedPartitions = []kmsg.ConsumerMemberMetadataOwnedPartition{
			{Topic: "orders", Partitions: c.owned},
		}
	}
	r := joinRequest("g", c.id)
	r.Protocols = []Protocol{{"cooperative-sticky", s.AppendTo(nil)}}
	return r
}

func assignmentOf(partitions ...int32) []byte {
	a := kmsg.NewConsumerMemberAssignment()
	a.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: "orders", Partitions: partitions}}
	return a.AppendTo(nil)
}

// rejoin joins a consumer group and replaces the owned partitions with the new assignment.
func (c *cooperative) rejoin() {
	c.w.T.Helper()
	r := c.w.join(c.request()).Get()
	wantErr(c.w.T, r.Err, nil)
	if r.Leader != "" || len(r.Members) > 0 {
		c.w.T.Fatalf("the server assigns, but got %+v", r)
	}
	c.gen = r.Generation
	s := c.w.sync(SyncRequest{GroupID: "g", MemberID: c.id, Generation: c.gen}).Get()
	wantErr(c.w.T, s.Err, nil)
	a := kmsg.NewConsumerMemberAssignment()
	if err := a.ReadFrom(s.Assignment); err != nil {
		c.w.T.Fatal(err)
	}
	c.owned = nil
	for _, t := range a.Topics {
		c.owned = slices.Clone(t.Partitions)
	}
}

func (c *cooperative) beat() error {
	return c.w.C.Heartbeat(HeartbeatRequest{GroupID: "g", MemberID: c.id, Generation: c.gen})
}

// classicPair is a stable classic group of two members with two partitions each.
func classicPair(w *harness) (a, b *cooperative) {
	w.T.Helper()
	a, b = &cooperative{w: w}, &cooperative{w: w}
	one, two := w.join(a.request()), w.join(b.request())
	for !one.HasArrived() {
		w.Advance(3 * time.Second)
	}
	a.id, a.gen, a.owned = one.Get().MemberID, one.Get().Generation, []int32{0, 1}
	b.id, b.gen, b.owned = two.Get().MemberID, two.Get().Generation, []int32{2, 3}
	wantErr(w.T, w.sync(SyncRequest{
		GroupID: "g", MemberID: a.id, Generation: a.gen, Assignments: []Assignment{
			{a.id, assignmentOf(a.owned...)}, {b.id, assignmentOf(b.owned...)},
		},
	}).Get().Err, nil)
	wantErr(w.T, w.sync(SyncRequest{GroupID: "g", MemberID: b.id, Generation: b.gen}).Get().Err, nil)
	return a, b
}

// A member with the consumer protocol joins a classic group. The classic members revoke only the
// partitions that move to it.
func TestRollingUpgrade(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		a, b := classicPair(w)
		r := commitRequest("g", 7)
		r.MemberID, r.Generation = a.id, a.gen
		wantErr(t, w.commit(r).Get().Err, nil)

		joined := w.beat("g", "new", consumer.JoinEpoch).Get()
		if joined.Err != nil || joined.Assignment.Count() != 0 {
			t.Fatalf("got %+v", joined)
		}
		w.wantListed("g", "Reconciling", "consumer")
		w.Restart()
		for _, c := range []*cooperative{a, b} {
			wantErr(t, c.beat(), ErrRebalanceInProgress)
			c.rejoin()
		}
		for _, c := range []*cooperative{a, b, a, b} {
			if errors.Is(c.beat(), ErrRebalanceInProgress) {
				c.rejoin()
			}
		}
		got := w.beat("g", "new", joined.MemberEpoch).Get()
		if n := len(a.owned) + len(b.owned) + got.Assignment.Count(); n != 4 || got.Assignment.Count() == 0 {
			t.Errorf("a has %v, b has %v, the new one %v", a.owned, b.owned, got.Assignment)
		}
		w.wantListed("g", "Stable", "consumer")
		r.Generation = a.gen
		wantErr(t, w.commit(r).Get().Err, nil)
		r.Generation--
		wantErr(t, w.commit(r).Get().Err, ErrIllegalGeneration)

		left := w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{{MemberID: a.id}, {MemberID: b.id}}}).Get()
		wantErr(t, errors.Join(left.Err, left.Members[0].Err, left.Members[1].Err), nil)
		if got := w.beat("g", "new", got.MemberEpoch).Get(); got.Assignment.Count() != 4 {
			t.Errorf("the last one has %v", got.Assignment)
		}
	})
}

// When the last member with the consumer protocol leaves, the group becomes a classic group and
// rebalances.
func TestRollingDowngrade(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		w.consuming("g", "old")
		a := &cooperative{w: w}
		r := a.request()
		r.RequireKnownMember = true
		named := w.join(r).Get()
		wantErr(t, named.Err, ErrMemberIDRequired)
		a.id = named.MemberID
		a.rejoin()
		w.wantListed("g", "Reconciling", "consumer")
		d, err := w.C.DescribeConsumers("g")
		if err != nil || len(d.Members) != 2 || d.Members[0].IsClassic == d.Members[1].IsClassic {
			t.Errorf("got %+v, %v", d, err)
		}

		wantErr(t, w.beat("g", "old", consumer.LeaveEpoch).Get().Err, nil)
		w.wantListed("g", "PreparingRebalance", "classic")
		wantErr(t, a.beat(), ErrRebalanceInProgress)
		commit := commitRequest("g", 7)
		commit.MemberID, commit.Generation = a.id, a.gen
		wantErr(t, w.commit(commit).Get().Err, nil) // a commit before the rejoin succeeds
		w.Restart()
		w.wantListed("g", "Stable", "classic")
		wantErr(t, a.beat(), ErrIllegalGeneration) // forces the rejoin that reassigns the partitions
		c := w.join(a.request())
		got := c.Get()
		if got.Err != nil || got.Leader != a.id || got.Generation < a.gen {
			t.Errorf("got %+v", got)
		}
	})
}

// A commit that is in flight during a migration is applied and acknowledged.
func TestCommitDuringMigration(t *testing.T) {
	for name, migrate := range map[string]func(w *harness) (member string, generation int32, change func()){
		"to classic": func(w *harness) (string, int32, func()) {
			w.consuming("g", "old")
			a := &cooperative{w: w}
			a.id = w.join(a.request()).Get().MemberID
			a.rejoin()
			return a.id, a.gen, func() { w.beat("g", "old", consumer.LeaveEpoch) }
		},
		"to consumer": func(w *harness) (string, int32, func()) {
			a, _ := classicPair(w)
			return a.id, a.gen, func() { w.beat("g", "new", consumer.JoinEpoch) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, withTopics, func(w *harness) {
				r := commitRequest("g", 7)
				var change func()
				r.MemberID, r.Generation, change = migrate(w)
				before := w.group("g").typeName()
				w.log.Hold()
				pending := w.commit(r)
				change()
				w.log.Heal()
				wantErr(t, pending.Get().Err, nil)
				if after := w.group("g").typeName(); after == before {
					t.Errorf("the group is still a %s one", after)
				}
				for range 2 {
					if got := w.offset("g", "orders", 0); got != 7 {
						t.Errorf("the offset is %d", got)
					}
					w.Restart()
				}
			})
		})
	}
}

// Joins must not restart a downgrade in flight, or each member would rewrite the whole group.
func TestJoinDoesNotRestartDowngrade(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		w.consuming("g", "old")
		a := &cooperative{w: w}
		a.id = w.join(a.request()).Get().MemberID
		a.rejoin()
		w.log.Hold()
		left := w.beat("g", "old", consumer.LeaveEpoch)
		left.WantParked()
		wantErr(t, a.beat(), ErrRebalanceInProgress)
		before := w.log.size()
		for range 10 {
			w.join(a.request())
			w.WaitIdle()
		}
		if n := w.log.size() - before; n > 0 {
			t.Errorf("%d records are stored meanwhile", n)
		}
		w.log.Heal()
		wantErr(t, left.Get().Err, nil)
		w.wantListed("g", "PreparingRebalance", "classic")
		wantErr(t, w.join(a.request()).Get().Err, nil)
	})
}

// One LeaveGroup request with many members causes only one downgrade.
func TestManyMembersLeaveAtOnce(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		w.consuming("g", "old")
		leave := []LeaveMember{{MemberID: "old"}}
		for range 30 {
			r := w.join((&cooperative{w: w}).request()).Get()
			wantErr(t, r.Err, nil)
			leave = append(leave, LeaveMember{MemberID: r.MemberID})
		}
		before := w.log.size()
		left := w.leave(LeaveRequest{GroupID: "g", Members: leave[:30]}).Get()
		for _, m := range left.Members {
			wantErr(t, m.Err, nil)
		}
		w.WaitIdle()
		w.wantListed("g", "PreparingRebalance", "classic")
		if n := w.log.size() - before; n > 10*len(leave) {
			t.Errorf("%d records are stored", n)
		}
	})
}

// Members that leave during a downgrade restart it only once, after its write completes.
func TestMembersLeaveDuringADowngrade(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		w.consuming("g", "old")
		var ids []string
		for range 30 {
			ids = append(ids, w.join((&cooperative{w: w}).request()).Get().MemberID)
		}
		w.log.Hold()
		before := w.log.size()
		w.beat("g", "old", consumer.LeaveEpoch).WantParked()
		var leaves []*response[LeaveResponse]
		for _, id := range ids[1:] {
			leaves = append(leaves, w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{{MemberID: id}}}))
		}
		w.log.Heal()
		for _, left := range leaves {
			wantErr(t, left.Get().Members[0].Err, nil)
		}
		w.wantListed("g", "PreparingRebalance", "classic")
		if n := w.log.size() - before; n > 20*len(ids) {
			t.Errorf("%d records are stored", n)
		}
	})
}

// Retried joins must not keep delaying the conversion of an empty consumer group.
func TestClassicMembersTakeOverAnEmptyGroup(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		w.consuming("g", "old")
		wantErr(t, w.beat("g", "old", consumer.LeaveEpoch).Get().Err, nil)
		w.log.Hold()
		r := (&cooperative{w: w}).request()
		wantErr(t, w.join(r).Get().Err, ErrCoordinatorNotAvailable)
		before := w.log.size()
		wantErr(t, w.join(r).Get().Err, ErrCoordinatorNotAvailable)
		if n := w.log.size() - before; n > 0 {
			t.Errorf("the second join wrote %d records, which would delay the third", n)
		}
		w.log.Heal()
		w.WaitIdle()
		w.join(r).WantParked()
		w.wantListed("g", "PreparingRebalance", "classic")
	})
}

// A group cannot be upgraded during a rebalance, or if it has another protocol type.
func TestGroupsThatCannotUpgrade(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		a, _ := classicPair(w)
		c := w.join(a.request()) // the leader's join starts a rebalance
		c.WantParked()
		wantErr(t, w.beat("g", "new", consumer.JoinEpoch).Get().Err, ErrCoordinatorNotAvailable)
		wantErr(t, w.beat("g", "new", 1).Get().Err, ErrUnknownMember)

		r := joinRequest("connect", "")
		r.ProtocolType = "connect"
		other := w.join(r)
		for !other.HasArrived() {
			w.Advance(3 * time.Second)
		}
		wantErr(t, w.sync(SyncRequest{
			GroupID: "connect", MemberID: other.Get().MemberID, Generation: 1,
		}).Get().Err, nil)
		wantErr(t, w.beat("connect", "new", consumer.JoinEpoch).Get().Err, ErrGroupNotFound)
	})
}

// The server cannot produce an assignor's user data, which only the standard assignors do not need.
func TestAnUpgradeLosesNoUserData(t *testing.T) {
	for _, c := range []struct {
		assignor, userData string
		want               error
	}{{"stream", "tasks", ErrGroupNotFound}, {"custom", "", nil}, {"cooperative-sticky", "owned", nil}} {
		withHarness(t, withTopics, func(w *harness) {
			r := joinRequest("g", "")
			r.Protocols[0].Name = c.assignor
			joining := w.join(r)
			w.Advance(3 * time.Second)
			m, a := joining.Get(), kmsg.ConsumerMemberAssignment{UserData: []byte(c.userData)}
			wantErr(w.T, w.sync(SyncRequest{
				GroupID: "g", MemberID: m.MemberID, Generation: m.Generation,
				Assignments: []Assignment{{m.MemberID, a.AppendTo(nil)}},
			}).Get().Err, nil)
			w.Restart()
			wantErr(w.T, w.beat("g", "new", consumer.JoinEpoch).Get().Err, c.want)
			if c.want != nil {
				w.wantListed("g", "Stable", "classic")
				wantErr(w.T, w.heartbeat("g", m), nil)
			}
		})
	}
}
