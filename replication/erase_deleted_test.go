package replication

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

var customers = []string{"first-customer", "second-customer", "third-customer", "fourth-customer", "fifth-customer"}

// putCustomers gives the third and the fourth customer one batch.
func (n *node) putCustomers() {
	n.t.Helper()
	for _, values := range [][]string{customers[:1], customers[1:2], customers[2:4], customers[4:]} {
		var recs []rec
		for _, value := range values {
			recs = append(recs, rec{value: value})
		}
		n.appendAcked(n.batch(-1, -1, recs...))
	}
}

func TestDeletedRecordsLeaveAnIdleActiveSegment(t *testing.T) {
	for name, upset := range map[string]func(*node){
		"running": (*node).idle, "restart": (*node).restart, "power cut": (*node).powerCut,
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t)
			n.putCustomers()
			n.deleteBelow(1, 1)
			n.tend()
			n.wantOnDisk(customers, customers...)
			upset(n)
			n.tendFor(day)
			n.wantOnDisk(customers, customers[1:]...)

			n.deleteBelow(3, 3)
			upset(n)
			n.tendFor(day)
			n.wantOnDisk(customers, customers[2:]...) // The start is inside a batch.
			n.deleteBelow(4, 4)
			n.tendFor(day)
			n.wantOnDisk(customers, customers[4])

			upset(n)
			n.tendFor(2 * day)
			l := partition.NewProbe(n.part()).Log(progress.PartitionLog)
			if name != "running" && l.Rewrites() > 0 || l.Rewrites() > 3 || l.Segments() != 2 {
				t.Errorf("%d rewrites have left %d segments", l.Rewrites(), l.Segments())
			}
			n.wantValues(customers[4])
			n.noError(n.CleanupProblem())
		})
	}
}

func TestDeletedRecordsLeaveEveryReplica(t *testing.T) {
	c := startTrioWith(t, 1, TopicSpec{Partitions: 1})
	c.leader.putCustomers()
	c.leader.deleteBelow(2, 2)
	all := append(c.followers(), c.leader)
	for range 2 {
		for _, n := range all {
			c.stepFollower(n)
			n.tend()
		}
		c.leader.advance(time.Hour)
	}
	for _, n := range all {
		n.wantOnDisk(customers, customers[2:]...)
	}
	c.powerCut(all[0])
	c.transferTo(all[0])
	c.leader.appendAcked(c.leader.batch(-1, -1, rec{value: "later"}))
	c.leader.wantValues(customers[2], customers[3], customers[4], "later")
}

func (n *node) rewrites() int64 {
	return partition.NewProbe(n.part()).Log(progress.PartitionLog).Rewrites()
}

// tendSoon lets the time pass after which the first erasure of a node is due.
func (n *node) tendSoon() {
	n.t.Helper()
	n.tend()
	n.advance(5 * time.Minute)
	n.tend()
}

func TestAHeldNodeErasesSoonAfterItsStart(t *testing.T) {
	n := startNode(t)
	n.putCustomers()
	n.deleteBelow(1, 1)
	n.node.Clock.Hold(clock.ToMs(n.clock.Now()))
	n.tendSoon()
	n.wantOnDisk(customers, customers[1:]...)
}

// A follower's log starts inside a segment if its leader has rolled elsewhere.
func TestASegmentThatIsSoonDeletedWholeIsNotRewritten(t *testing.T) {
	n := startNode(t)
	n.tendSoon()
	l := partition.NewProbe(n.part()).Log(progress.PartitionLog)
	for range 4 {
		start := l.End() + 1
		n.putCustomers()
		n.noError(l.Roll())
		n.deleteBelow(start, start)
		for range 12 {
			n.tend()
			n.advance(time.Hour)
		}
	}
	if got := n.rewrites(); got > 0 {
		t.Errorf("the log was rewritten %d times", got)
	}
	n.tendFor(12 * time.Hour)
	n.wantOnDisk(customers, customers[1:]...)
}

func TestAnErasureWaitsUntilItsCopyFits(t *testing.T) {
	n, disk := startFull(t, func(n *node) {
		n.putCustomers()
		n.deleteBelow(1, 1)
	})
	leaveRoom := func(room int64) {
		for range 20 { // The size of this disk, and so its limits, depend on its free space.
			u := n.Disk()
			disk.SetFree(u.Free - u.Room() + room)
			n.KeepReserve()
		}
	}
	leaveRoom(100)
	n.tendSoon()
	if u := n.Disk(); u.Level != space.Ample || n.rewrites() > 0 ||
		!strings.Contains(fmt.Sprint(n.CleanupProblem()), "disk space") {
		t.Fatalf("%d rewrites on the disk %+v, with the problem %v", n.rewrites(), u, n.CleanupProblem())
	}
	leaveRoom(1 << 30)
	n.tendSoon()
	n.wantOnDisk(customers, customers[1:]...)
	n.noError(n.CleanupProblem())
}
