package replication

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/replication/partition"
)

// TestSummaryCoversExistingIDs brings back a partition that has IDs in memory, and more in the
// index than one lookup scans.
func TestSummaryCoversExistingIDs(t *testing.T) {
	const stored = 300
	n := startWide(t, 3)
	send := func(index int32, i int, value string) {
		n.sendTo(index, "scheduled "+value, inAMinute, fmt.Sprint(scheduleID, i))
		n.sendTo(index, "unique "+value, fmt.Sprint(messageID, i))
	}
	for i := range stored {
		send(2, i, "first")
	}
	n.idle()
	n.restart()
	n.idle()
	send(2, stored, "first")
	siblings := partition.NewProbe(n.at(0)).Siblings()
	for _, last := range []*partition.Partition{nil, n.at(2)} {
		siblings.Set([]*partition.Partition{n.at(0), n.at(1), last})
		for range 5 {
			if last == nil {
				n.wantRefusedIDs(0, 2, cancel)
			} else {
				n.sendTo(0, "", cancel) // Each lookup continues the scan.
			}
		}
	}
	for i := range stored + 1 {
		send(1, i, "second")
	}
	n.idle()
	n.advance(time.Minute)
	if got := slices.Compact(n.all()); !slices.Equal(got, []string{"scheduled second", "unique first"}) {
		t.Errorf("consumers see %q", got)
	}
}

func TestSummaryEndsWithTheLeadership(t *testing.T) {
	c := startTrioWith(t, 1, TopicSpec{Partitions: 2})
	n, f := c.leader, c.followers()[0]
	n.sendAcked(0, "a", messageID+"a")
	c.transferTo(f)
	f.sendAcked(0, "b", messageID)
	c.transferTo(n)
	n.sendAcked(1, "duplicate", messageID)
	n.wantAll("a", "b")
}

func TestSummaryLearnsOfAReopenedPartition(t *testing.T) {
	n := startWide(t, 3)
	n.sendTo(2, "first", inAMinute, fmt.Sprint(scheduleID, 1))
	n.idle()
	n.restart()
	n.idle()
	siblings := partition.NewProbe(n.at(0)).Siblings()
	for _, last := range []*partition.Partition{nil, n.at(2)} {
		siblings.Set([]*partition.Partition{n.at(0), n.at(1), last})
		for range 5 {
			if last == nil {
				n.wantRefusedIDs(0, 2, cancel)
			} else {
				n.sendTo(0, "", cancel) // Each lookup continues the scan.
			}
		}
	}
	n.sendTo(1, "second", inAMinute, fmt.Sprint(scheduleID, 1))
	n.idle()
	n.advance(time.Minute)
	if got := n.all(); !slices.Equal(got, []string{"second"}) {
		t.Errorf("consumers see %q", got)
	}
}
