package groups

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/memory"
)

// fillMemory commits offsets with large metadata until the memory limit is reached, first in new
// groups and then in more partitions of the first group. It returns the number of groups created.
func (w *harness) fillMemory() (made int) {
	w.T.Helper()
	commit := func(group string, partition int) error {
		r := commitRequest(group, 1)
		r.Topics[0].Partitions[0].Partition = int32(partition)
		r.Topics[0].Partitions[0].Metadata = strings.Repeat("m", OffsetMetadataMaxBytesDefault)
		return w.commit(r).Get().Topics[0].Partitions[0].Err
	}
	until := func(do func(i int) error) int {
		for i := range 1000 {
			if err := do(i); err != nil {
				wantErr(w.T, err, ErrCommitTooLarge)
				wantErr(w.T, err, ErrLimit)
				return i
			}
			w.checkMemory()
		}
		w.T.Fatal("the memory limit was never reached")
		return 0
	}
	made = until(func(i int) error { return commit(fmt.Sprint("greedy-", i), 0) })
	if more := until(func(i int) error { return commit("greedy-0", i+1) }); more == 0 {
		w.T.Error("no memory is reserved for existing groups")
	}
	if m := w.o.Memory.Metrics(); m.Used.Total() > m.Limit {
		w.T.Errorf("more is used than allowed: %+v", m)
	}
	return made
}

// At the memory limit, existing members keep working and new groups are rejected.
func TestFullServer(t *testing.T) {
	const limit = 100_000
	withHarness(t, func(o *Options) { o.Memory = memory.NewAccount(limit, nil) }, func(w *harness) {
		members := w.stable("old", 2)
		commit := func(offset int64, metadata string) {
			t.Helper()
			r := commitRequest("old", offset)
			r.MemberID, r.Generation = members[0].MemberID, members[0].Generation
			r.Topics[0].Partitions[0].Metadata = metadata
			w.mustCommit(r)
		}
		commit(1, "")
		made := w.fillMemory()

		commit(2, "a little more")
		wantErr(t, w.heartbeat("old", members[1]), nil)
		again := make([]*response[JoinResponse], len(members))
		for i, m := range members {
			r := joinRequest("old", m.MemberID)
			r.Protocols = []Protocol{{"range", subscription("orders", "payments")}}
			again[i] = w.join(r)
		}
		for i := range members {
			members[i] = again[i].Get()
			wantErr(t, members[i].Err, nil)
		}
		w.syncAll("old", members)
		leave := w.leave(LeaveRequest{GroupID: "old", Members: []LeaveMember{{MemberID: members[1].MemberID}}}).Get()
		wantErr(t, leave.Members[0].Err, nil)

		newcomers := func() []error {
			return []error{
				w.join(joinRequest("new", "")).Get().Err,
				w.beat("new", "m", consumer.JoinEpoch).Get().Err,
			}
		}
		for _, err := range newcomers() {
			wantErr(t, err, ErrGroupMaxSizeReached)
			wantErr(t, err, ErrLimit)
			if !strings.Contains(err.Error(), `more bytes for "new"`) {
				t.Errorf("the error is %q", err)
			}
		}

		w.o.Memory = memory.NewAccount(limit/2, nil)
		w.Restart()
		w.checkMemory()
		if n := len(w.groups()); n != made+1 {
			t.Errorf("%d groups after a start with a lower limit, there were %d", n, made+1)
		}
		commit(3, "")
		wantErr(t, w.commit(commitRequest("new", 1)).Get().Err, ErrLimit)
		joins := w.join(joinRequest("old", "")) // members have their own reserve
		wantErr(t, w.heartbeat("old", members[0]), ErrRebalanceInProgress)
		joins.WantParked()

		for i := range made {
			wantErr(t, deleteGroup(w, fmt.Sprint("greedy-", i)).Get(), nil)
		}
		w.mustCommit(commitRequest("new", 1))
	})
}

// A rejected join leaks no memory.
func TestRejectedJoinLeaksNoMemory(t *testing.T) {
	withHarness(t, func(o *Options) { o.Memory = memory.NewAccount(10_000, nil) }, func(w *harness) {
		for i := range 100 {
			r := joinRequest(fmt.Sprint("g", i), "")
			r.Protocols = []Protocol{{"range", make([]byte, 20_000)}}
			if err := w.join(r).Get().Err; !errors.Is(err, ErrGroupMaxSizeReached) {
				t.Fatalf("a subscription above the limit returned %v", err)
			}
		}
		if m := w.o.Memory.Metrics(); m.Used.Total() != 0 || m.Rejected != 100 {
			t.Errorf("after a hundred refusals: %+v", m)
		}
	})
}

// A rejected heartbeat must not upgrade the classic group.
func TestRefusedConsumerLeavesAClassicGroupAsItIs(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		members := w.stable("g", 1)
		others := memory.Usage{Retained: memory.LimitDefault, Live: memory.LimitDefault}
		w.o.Memory.Charge(others)
		wantErr(t, w.beat("g", "m", consumer.JoinEpoch).Get().Err, ErrGroupMaxSizeReached)
		w.wantState("g", Stable)
		wantErr(t, w.heartbeat("g", members[0]), nil)
		w.o.Memory.Charge(memory.Usage{}.Minus(others))
	})
}

// The default limit fits 10,000 groups with three members and 100 offsets each.
func TestDefaultLimitFitsTypicalLoad(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		members := w.stable("g", 3)
		r := commitRequest("g", 1)
		r.MemberID, r.Generation = members[0].MemberID, members[0].Generation
		for p := range int32(100) {
			r.Topics[0].Partitions = append(r.Topics[0].Partitions, CommitPartition{Partition: p})
		}
		w.mustCommit(r)
		all := w.o.Memory.Metrics().Used.Total() * 10_000
		if !memory.NewAccount(0, nil).ReserveNew(memory.Usage{Retained: all}) {
			t.Errorf("the groups need %d bytes, but the limit is %d", all, memory.LimitDefault)
		}
		t.Logf("they take %d MB", all>>20)
	})
}
