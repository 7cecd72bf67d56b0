package consumer

import (
	"reflect"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// A member that loses partitions stays in its epoch until it has revoked them. Only then does the
// new owner get them.
func TestPartitionsAreRevokedBeforeReassignment(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a", "orders"), w.client("b", "orders")
	a.beat()
	a.want(1, 4)
	b.beat()
	b.want(2, 0)
	if r := a.beat(); r.MemberEpoch != 1 || r.Assignment.Count() != 2 {
		t.Fatalf("got %+v, want half of the partitions in epoch 1", r)
	}
	if r := a.idle(); r.MemberEpoch != 1 || r.HasAssignment {
		t.Fatalf("got %+v while a is still revoking", r)
	}
	b.beat()
	b.want(2, 0)
	if got := w.g.State(); got != StateReconciling {
		t.Fatalf("state is %v", got)
	}
	a.revoke()
	a.beat()
	a.want(2, 2)
	b.beat()
	b.want(2, 2)
	if len(a.owned.Intersect(b.owned)) > 0 {
		t.Errorf("a has %v, b has %v", a.owned, b.owned)
	}
	if got := w.g.State(); got != StateStable {
		t.Errorf("state is %v", got)
	}
	if r := a.idle(); r.Err != nil || r.HasAssignment || r.HeartbeatInterval != 5*time.Second {
		t.Errorf("got %+v, want nothing new", r)
	}
}

// A revoked partition becomes free even while the member is still revoking others.
func TestPartialRevocationFreesPartitions(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a", "orders"), w.client("b", "orders")
	a.beat()
	b.beat()
	a.beat()
	lost := a.owned.Minus(a.wanted)
	one := assignor.Assignment{{Topic: lost[0].Topic, Partitions: lost[0].Partitions[:1]}}
	a.owned = a.owned.Minus(one)
	a.beat()
	if a.epoch != 1 {
		t.Fatalf("a is in epoch %d", a.epoch)
	}
	b.beat()
	if !b.owned.Equal(one) {
		t.Errorf("b has %v, want %v", b.owned, one)
	}
}

// After a lost response, the previous epoch is accepted if the member owns only assigned
// partitions.
func TestLostResponse(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a", "orders"), w.client("b", "orders")
	converge(a, b)
	w.topics.set("orders", 6)
	before := *a
	a.beat() // the response is lost
	*a = before
	r := a.beat()
	wantErr(t, r.Err, nil)
	if !r.HasAssignment || r.Assignment.Count() != 3 {
		t.Errorf("got %+v", r)
	}
	before.owned = before.owned.Union(b.owned)
	wantErr(t, before.beat().Err, ErrFencedMemberEpoch)
	before.epoch = 1
	before.owned = nil
	wantErr(t, before.beat().Err, ErrFencedMemberEpoch)
	before.epoch = 100
	wantErr(t, before.beat().Err, ErrFencedMemberEpoch)
}

// A member can rejoin with epoch 0 before its old session expires.
func TestRejoin(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a", "orders"), w.client("b", "orders")
	converge(a, b)
	a.epoch, a.owned = JoinEpoch, nil
	wantErr(t, a.beat().Err, nil)
	a.want(b.epoch, 2)
	if w.g.Size() != 2 {
		t.Errorf("the group has %d members", w.g.Size())
	}
}

func TestLeave(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a", "orders"), w.client("b", "orders")
	converge(a, b)
	epoch := b.epoch
	a.epoch = LeaveEpoch
	r := a.idle()
	wantErr(t, r.Err, nil)
	if r.MemberEpoch != LeaveEpoch {
		t.Errorf("epoch is %d", r.MemberEpoch)
	}
	b.beat()
	b.want(epoch+1, 4)
	wantErr(t, a.idle().Err, ErrUnknownMember)
	b.epoch = LeaveEpoch
	b.idle()
	if d := w.g.Describe(); d.State != StateEmpty || d.Epoch != epoch+2 || d.AssignmentEpoch != d.Epoch {
		t.Errorf("got %+v", d)
	}
	if at := w.g.NextDeadline(); !at.IsZero() {
		t.Errorf("an empty group has a deadline at %v", at)
	}
}

func TestSessionTimeout(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a", "orders"), w.client("b", "orders")
	converge(a, b)
	w.advance(30 * time.Second)
	b.idle()
	if at := w.g.NextDeadline(); !at.Equal(w.now.Add(15 * time.Second)) {
		t.Fatalf("the next deadline is %v", at.Sub(w.now))
	}
	if got := w.advance(14 * time.Second); len(got) > 0 {
		t.Fatalf("%v removed too early", got)
	}
	if got := w.advance(time.Second); !reflect.DeepEqual(got, []Removal{{"a", false}}) {
		t.Fatalf("%v removed, want a", got)
	}
	wantErr(t, a.beat().Err, ErrUnknownMember)
	b.beat()
	if b.owned.Count() != 4 {
		t.Errorf("b has %v", b.owned)
	}
}

// A member that does not revoke in time is removed, even though it sends heartbeats.
func TestRebalanceTimeout(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a", "orders"), w.client("b", "orders")
	a.beat()
	b.beat()
	a.beat()
	for range 4 {
		a.beat()
		b.beat()
		if got := w.advance(4 * time.Second); len(got) > 0 {
			t.Fatalf("%v removed too early", got)
		}
	}
	if got := w.advance(4 * time.Second); !reflect.DeepEqual(got, []Removal{{"a", true}}) {
		t.Fatalf("%v removed, want a", got)
	}
	wantErr(t, a.beat().Err, ErrUnknownMember)
	b.beat()
	if b.owned.Count() != 4 {
		t.Errorf("b has %v", b.owned)
	}
}

func TestAssignorsAreVotedFor(t *testing.T) {
	w := newHarness(t)
	w.topics.set("payments", 4)
	a, b, c := w.client("a", "orders", "payments"), w.client("b", "orders", "payments"), w.client("c")
	converge(a, b, c)
	if got := w.g.Describe().Assignor; got != "uniform" {
		t.Errorf("the default is %s", got)
	}
	for _, m := range []*client{a, b} {
		r := m.request()
		r.Assignor = new("range")
		wantErr(t, w.beat(r).Err, nil)
	}
	r := c.request()
	r.Assignor = new("uniform")
	wantErr(t, w.beat(r).Err, nil)
	w.topics.set("payments", 5)
	converge(a, b, c)
	if got := w.g.Describe().Assignor; got != "range" {
		t.Errorf("the assignor is %s", got)
	}
	if p := a.owned[1].Partitions; !reflect.DeepEqual(p, []int32{0, 1, 2}) {
		t.Errorf("a has %v of payments, want a range", p)
	}
}

func TestDescribe(t *testing.T) {
	w := newHarness(t)
	a := w.static("a", "i")
	r := a.request()
	r.RackID, r.TopicRegex = new("r1"), new("pay.*")
	wantErr(t, w.beat(r).Err, nil)
	all := assignor.Assignment{{
		Topic: w.topics.topics["orders"].ID, Partitions: []int32{0, 1, 2, 3},
	}}
	want := Description{
		State: StateStable, Epoch: 1, AssignmentEpoch: 1, Assignor: "uniform",
		Members: []MemberDescription{{
			MemberID: "a", InstanceID: "i", RackID: "r1", MemberEpoch: 1, ClientID: "client",
			ClientHost: "/127.0.0.1", TopicNames: []string{"orders"}, TopicRegex: "pay.*",
			Assignment: all, TargetAssignment: all,
		}},
	}
	if got := w.g.Describe(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
	w.topics.set("payments", 1)
	w.topics.set("repay", 1)
	w.now = w.now.Add(regexRefreshInterval)
	wantErr(t, w.beat(r).Err, nil)
	for topic, want := range map[string]bool{
		"orders": true, "payments": true, "repay": false, "pay": false, // "pay" does not exist
	} {
		if got := w.g.IsSubscribed(w.topics, topic); got != want {
			t.Errorf("subscribed to %s: %v", topic, got)
		}
	}
}

// A member may commit with an older epoch for partitions that it already owned in that epoch.
func TestCommitOfAnOlderEpoch(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a", "orders"), w.client("b", "orders")
	a.beat()
	converge(a, b)
	kept, got := a.owned[0].Partitions[0], b.owned[0].Partitions[0]
	commit := func(id string, epoch int32, partitions ...int32) error {
		all := assignor.Assignment{{Topic: a.owned[0].Topic, Partitions: partitions}}
		return w.g.CheckCommit(&Commit{MemberID: id, Epoch: epoch, Partitions: all.All()})
	}
	wantErr(t, commit("a", 1, kept), nil)
	wantErr(t, commit("a", 1, kept, got), ErrStaleMemberEpoch)
	wantErr(t, commit("a", 0, kept), ErrStaleMemberEpoch)
	wantErr(t, commit("a", 3, kept), ErrStaleMemberEpoch)
	wantErr(t, commit("b", 1, got), ErrStaleMemberEpoch)
	w.restart() // the epoch in which it received them is not stored
	wantErr(t, commit("a", 1, kept), ErrStaleMemberEpoch)
	wantErr(t, commit("a", 2, kept), nil)
}

func TestCheckOffsets(t *testing.T) {
	w := newHarness(t)
	wantErr(t, w.g.CheckCommit(&Commit{MemberID: "", Epoch: -1, IsOld: true}), nil)
	wantErr(t, w.g.CheckCommit(&Commit{MemberID: "a", Epoch: 1, IsOld: true}), ErrUnknownMember)
	a := w.static("a", "i")
	a.beat()
	tests := []struct {
		member        string
		epoch         int32
		instance      *string
		commit, fetch error
	}{
		{"a", 1, nil, nil, nil},
		{"a", 1, new("i"), nil, nil},
		{"a", 1, new("j"), ErrUnknownMember, nil},
		{"b", 1, new("i"), ErrFencedInstanceID, ErrUnknownMember},
		{"a", 0, nil, ErrStaleMemberEpoch, ErrStaleMemberEpoch},
		{"a", 2, nil, ErrStaleMemberEpoch, ErrStaleMemberEpoch},
		{"a", -1, nil, ErrStaleMemberEpoch, ErrStaleMemberEpoch},
		{"b", 1, nil, ErrUnknownMember, ErrUnknownMember},
		{"", -1, nil, ErrUnknownMember, ErrUnknownMember},
	}
	wantErr(t, w.g.CheckFetch(nil, -1), nil)
	wantErr(t, w.g.CheckCommit(&Commit{MemberID: "a", Epoch: 1, IsOld: true}), ErrUnsupportedVersion)
	wantErr(t, w.g.CheckCommit(&Commit{MemberID: "b", Epoch: 1, IsOld: true}), ErrUnknownMember)
	for _, tt := range tests {
		t.Logf("%q in epoch %d as %v", tt.member, tt.epoch, tt.instance)
		wantErr(t, w.g.CheckCommit(&Commit{MemberID: tt.member, Epoch: tt.epoch, InstanceID: tt.instance}), tt.commit)
		wantErr(t, w.g.CheckFetch(&tt.member, tt.epoch), tt.fetch)
	}
}
