package groups

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/groups/coordinatortest"
)

const userMemory = 20_000

// limitUsers gives every user but User:free a limit.
func limitUsers(o *Options) {
	o.Memory.LimitUsers(func(principal string) int64 {
		if principal == "User:free" {
			return 0
		}
		return userMemory
	})
}

func (w *harness) commitAs(principal, group string, partition int) error {
	r := commitRequest(group, 1)
	r.Principal, r.Topics[0].Partitions[0].Partition = principal, int32(partition)
	r.Topics[0].Partitions[0].Metadata = strings.Repeat("m", 500)
	return w.commit(r).Get().Topics[0].Partitions[0].Err
}

// untilLimit returns how often do succeeds before it reaches the limit of User:a.
func (w *harness) untilLimit(do func(i int) error) int {
	w.T.Helper()
	for i := range 100 {
		if err := do(i); err != nil {
			if !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), "User:a use") {
				w.T.Fatal(err)
			}
			return i
		}
	}
	w.T.Fatal("the user's limit was never reached")
	return 0
}

func (w *harness) ownerRecords() (n int) {
	records, _ := w.log.Records()
	for _, r := range records {
		if strings.HasPrefix(string(r.Key), "OW") {
			n++
		}
	}
	return n
}

func TestUserMemoryIsLimitedAcrossRestarts(t *testing.T) {
	withHarness(t, limitUsers, func(w *harness) {
		made := w.untilLimit(func(i int) error { return w.commitAs("User:a", fmt.Sprint("a-", i), 0) })
		w.untilLimit(func(i int) error { return w.commitAs("User:a", "a-0", i) })
		wantErr(t, w.commitAs("User:b", "b", 0), nil)
		wantErr(t, w.commitAs("User:a", "a-1", 0), nil) // It replaces an offset.
		used := w.o.Memory.UsedBy("User:a").Total()
		if made < 2 || used > userMemory {
			t.Fatalf("%d groups use %d bytes", made, used)
		}

		w.Restart()
		if got := w.o.Memory.UsedBy("User:a").Total(); got < used*9/10 || got > used {
			t.Errorf("the user has %d bytes after a restart, and had %d", got, used)
		}
		wantErr(t, w.commitAs("User:a", "one more", 0), ErrLimit)

		for i := range made {
			wantErr(t, coordinatortest.Send(t, w.C.DeleteGroup, fmt.Sprint("a-", i)).Get(), nil)
		}
		wantErr(t, w.commitAs("User:free", "a-0", 0), nil)
		w.Restart()
		if users := w.o.Memory.Users(); len(users) != 1 || users["User:b"].Total() == 0 {
			t.Errorf("a deleted group has kept its owner: %v", users)
		}
		wantErr(t, w.commitAs("User:a", "one more", 0), nil)
		w.Close()
		if len(w.o.Memory.Users()) > 0 {
			t.Errorf("a closed coordinator charges %v", w.o.Memory.Users())
		}
	})
}

func TestFirstUserWithALimitOwnsAGroup(t *testing.T) {
	withHarness(t, limitUsers, func(w *harness) {
		wantErr(t, w.commitAs("User:free", "g", 0), nil)
		if w.ownerRecords() > 0 || len(w.o.Memory.Users()) > 0 {
			t.Error("a user without a limit has become an owner")
		}
		stale := commitRequest("g", 1)
		stale.Principal, stale.MemberID, stale.Generation = "User:b", "stranger", 7
		w.commit(stale).Get()
		if w.ownerRecords() > 0 || len(w.o.Memory.Users()) > 0 {
			t.Error("a refused request has made its user the owner")
		}
		w.log.Reject(errors.New("the disk is full"))
		wantErr(t, w.commitAs("User:a", "g", 0), ErrCoordinatorNotAvailable)
		w.log.Heal()
		w.untilLimit(func(i int) error { return w.commitAs("User:a", "g", i) })
		w.Restart()
		wantErr(t, w.commitAs("User:b", "g", 0), nil)
		if users := w.o.Memory.Users(); w.ownerRecords() != 1 || len(users) != 1 ||
			users["User:a"] != w.o.Memory.Metrics().Used {
			t.Errorf("%d owner records, and the charges %v", w.ownerRecords(), users)
		}
	})
}
