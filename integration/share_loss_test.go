package integration

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const shareRewindLog = "rewinding the group"

// putWithRetries produces records numbered from first through a kgo client, which retries until the
// partition has a leader.
func (q *rawQueue) putWithRetries(first, records int) {
	q.t.Helper()
	client := newClient(q.t, q.addr, kgo.MetadataMinAge(50*time.Millisecond))
	for i := range records {
		produceSync(q.t, client, &kgo.Record{Topic: q.name, Value: fmt.Append(nil, first+i, ":")})
	}
}

// TestShareGroupKeepsItsProgress checks that a share group keeps its progress across leader epochs
// with and without records, and when its node becomes a cluster.
func TestShareGroupKeepsItsProgress(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	q := newRawQueue(t, s.Addr())
	q.put(3)
	m := q.join("m")
	q.expect("the first fetch", m.acquire(1), "0-0#1")
	q.expect("the acknowledgement", m.ack(ackRange(0, 0, ackAccept)), "ok")
	for i, want := range []string{"1-1#1", "2-2#1", "3-3#1", "4-4#1"} {
		s.Kill()
		if i == 2 {
			harness.Grow(t, s)
		} else {
			s.Up()
		}
		if i >= 2 {
			q.putWithRetries(i+1, 1)
		}
		m = q.newMember("m")
		q.expect("the next record", m.acquire(1), want)
		q.expect("the acknowledgement", m.ack(ackRange(int64(i+1), int64(i+1), ackAccept)), "ok")
		if strings.Contains(s.Logs(), shareRewindLog) {
			t.Error("the log reports data loss")
		}
	}
}

// TestShareGroupRewindsAfterDataLoss wipes the only replica of a partition and then writes more
// records than it had before. The share group must rewind and deliver all of them. So must a group
// that was only reset and never fetched.
func TestShareGroupRewindsAfterDataLoss(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3, "--accept-loss")
	q := newRawQueue(t, c.Broker(1).Addr())
	leader := c.Broker(c.Leader(q.name, 0))
	q.addr = leader.Addr()
	q.putWithRetries(0, 3)
	// A reset initializes the group without a member, and without a config that the leader may not
	// have applied yet.
	d, reset := &shareOperator{t: t, brokers: c.Brokers}, *q
	reset.name += "-reset"
	d.await(q.name+" 0 ", "share", "reset", q.name, "--topic", q.name, "--to-earliest")
	d.await(q.name+" 0 ", "share", "reset", reset.name, "--topic", q.name, "--to-latest")
	m := q.newMember("m")
	q.expect("the fetch", m.acquire(9), "0-2#1")
	q.expect("the acknowledgement", m.ack(ackRange(0, 2, ackAccept)), "ok")
	c.AwaitInSync()
	leader.Kill()
	leader.Wipe()
	leader.Up()
	q.putWithRetries(0, 5)
	q.expect("the records of the new disk", q.newMember("m").acquire(9), "0-4#1")
	q.expect("the same for the other group", reset.newMember("m").acquire(9), "0-4#1")
	await(t, "a line about the loss", func() (string, bool) { return "", strings.Contains(leader.Logs(), shareRewindLog) })
}

// TestShareResetNeedsTheLeader checks that a reset fails while the partition has no leader. Without
// the leader epoch, the group could not detect data loss below its new start offset.
func TestShareResetNeedsTheLeader(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3)
	q := newRawQueue(t, c.Broker(1).Addr())
	findCoordinator := func() { q.c = dial(t, c.Broker(c.Coordinator(harness.GroupCoordinator, q.name)).Addr()) }
	isDone := func() (string, bool) {
		findCoordinator()
		got := q.reset(q.name, q.name, 0, 0)
		return got, got == "ok"
	}
	await(t, "a reset", isDone)
	leader := c.Broker(c.Leader(q.name, 0))
	leader.Kill()
	await(t, "a refusal that names the partition", func() (string, bool) {
		findCoordinator()
		began := time.Now()
		out := q.alter(q.name, q.name, 0, 7)
		if out.ErrorCode == 0 {
			t.Fatal("a reset was done without the only replica")
		}
		got := codeName(out.ErrorCode) + ": " + *cmp.Or(out.ErrorMessage, new(""))
		isNamed := strings.Contains(got, "no leader responds for "+q.name+"-0")
		if took := time.Since(began); isNamed && took < 3*time.Second {
			t.Fatalf("the leader was given %v", took)
		}
		return got, isNamed && strings.HasPrefix(got, "COORDINATOR_LOAD_IN_PROGRESS")
	})
	leader.Up()
	await(t, "the old start", func() (string, bool) {
		findCoordinator()
		got := q.offsets()
		return got, got == "start 0 lag 0"
	})
	await(t, "a reset with the replica", isDone)
}
