package consumer

import (
	"testing"
	"time"
)

// A restart of a static member moves no partitions and does not raise the epoch.
func TestStaticMemberComesBack(t *testing.T) {
	w := newHarness(t)
	old, b := w.static("a", "i"), w.client("b", "orders")
	converge(old, b)
	had, epoch := old.owned, b.epoch
	old.epoch = StaticLeaveEpoch
	r := old.idle() // without the instance ID, like franz-go
	wantErr(t, r.Err, nil)
	if r.MemberEpoch != StaticLeaveEpoch {
		t.Errorf("epoch is %d", r.MemberEpoch)
	}
	b.beat()
	b.want(epoch, 2)
	w.restart()
	back := w.static("a2", "i")
	wantErr(t, back.beat().Err, nil)
	back.want(epoch, 2)
	if !back.owned.Equal(had) {
		t.Errorf("it had %v and has %v", had, back.owned)
	}
	b.beat()
	b.want(epoch, 2)
	old.epoch = epoch
	wantErr(t, old.beat().Err, ErrFencedInstanceID)
	old.instance = nil
	wantErr(t, old.beat().Err, ErrUnknownMember)
	w.restart()
	back.beat()
	back.want(epoch, 2)
}

// A second process with the same instance ID must wait until the first leaves or times out.
func TestInstanceIDInUse(t *testing.T) {
	w := newHarness(t)
	a, second := w.static("a", "i"), w.static("b", "i")
	a.beat()
	wantErr(t, second.beat().Err, ErrUnreleasedInstanceID)
	a.beat()
	a.want(1, 4)
	a.epoch = JoinEpoch // the same process, after a lost response
	a.owned = nil
	wantErr(t, a.beat().Err, nil)
	w.advance(45 * time.Second)
	wantErr(t, second.beat().Err, nil)
	second.want(3, 4)
	wantErr(t, a.beat().Err, ErrFencedInstanceID)
}

// A static member that leaves temporarily keeps its partitions for a session timeout.
func TestStaticMemberStaysAway(t *testing.T) {
	w := newHarness(t)
	a, b := w.static("a", "i"), w.client("b", "orders")
	converge(a, b)
	a.epoch = StaticLeaveEpoch
	a.beat()
	wantErr(t, w.g.CheckCommit(&Commit{MemberID: "a", Epoch: 2}), ErrStaleMemberEpoch)
	w.advance(44 * time.Second)
	b.beat()
	if b.owned.Count() != 2 {
		t.Fatalf("b has %v too early", b.owned)
	}
	w.advance(time.Second)
	b.beat()
	if b.owned.Count() != 4 {
		t.Errorf("b has %v", b.owned)
	}
}

// Epoch -1 removes a static member permanently.
func TestStaticMemberLeavesForGood(t *testing.T) {
	w := newHarness(t)
	a, b := w.static("a", "i"), w.client("b", "orders")
	converge(a, b)
	a.epoch = LeaveEpoch
	wantErr(t, a.beat().Err, nil)
	b.beat()
	if b.owned.Count() != 4 {
		t.Errorf("b has %v", b.owned)
	}
	a.epoch, a.id, a.owned = JoinEpoch, "a2", nil
	wantErr(t, a.beat().Err, nil)
	errs, records := w.g.LeaveClassic(ClassicLeave{"", new("i")}) // an administrator removes it
	wantErr(t, errs[0], nil)
	w.store(records)
	wantErr(t, a.beat().Err, ErrUnknownMember)
}

// A static member may return with its old member ID, but a member cannot change its instance ID.
func TestAwayMemberReturnsUnderItsID(t *testing.T) {
	w := newHarness(t)
	a := w.static("a", "i")
	a.beat()
	a.epoch = StaticLeaveEpoch
	a.beat()
	a.epoch = 1
	wantErr(t, a.beat().Err, ErrFencedMemberEpoch)
	a.epoch, a.owned = JoinEpoch, nil
	a.beat()
	a.want(1, 4)
	a.instance = new("j")
	a.epoch, a.owned = JoinEpoch, nil
	wantErr(t, a.beat().Err, ErrInvalidRequest)
}

// With two topics of three partitions, uniform gives the first of two members three, and range four.
func TestAnotherAssignorReassignsTheGroup(t *testing.T) {
	w := newHarness(t)
	w.topics.set("left", 3)
	w.topics.set("right", 3)
	a, b := w.client("a", "left", "right"), w.client("b", "left", "right")
	a.instance = new("i")
	restartWith := func(vote *string) {
		a.epoch = StaticLeaveEpoch
		a.beat()
		a.id, a.epoch, a.owned, a.assignor = a.id+"a", JoinEpoch, nil, vote
	}
	for _, c := range []struct {
		change     func()
		epoch      int32
		partitions int
	}{
		{func() {}, 2, 3},
		{func() { restartWith(new("uniform")) }, 2, 3},
		{func() { restartWith(new("range")) }, 3, 4},
		{func() { restartWith(new("range")) }, 3, 4},
		{w.restart, 3, 4},
		{func() { restartWith(nil) }, 4, 3},
		{func() { w.o.Assignors = []string{"range", "uniform"}; w.restart() }, 5, 4},
		{func() { a.assignor = new("uniform") }, 6, 3},
	} {
		c.change()
		converge(a, b)
		a.want(c.epoch, c.partitions)
	}
}
