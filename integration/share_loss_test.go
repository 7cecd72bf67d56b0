package integration

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
)

const sharesGoBack = "rewinding the group"

// putPatiently appends records from an offset on through a client, which waits for a leader.
func (q *rawQueue) putPatiently(first, records int) {
	q.t.Helper()
	client := newClient(q.t, q.addr, kgo.MetadataMinAge(50*time.Millisecond))
	for i := range records {
		produceSync(q.t, client, &kgo.Record{Topic: q.name, Value: fmt.Append(nil, first+i, ":")})
	}
}

// TestShareGroupStaysWhereItIs through leader epochs with records and without, and when its node becomes a cluster.
func TestShareGroupStaysWhereItIs(t *testing.T) {
	t.Parallel()
	s := harness.Start(t, harness.Options{})
	q := newRawQueue(t, s.Addr())
	q.put(3)
	m := q.join("m")
	q.is("the first fetch", m.take(1), "0-0#1")
	q.is("the answer", m.says(ofOffsets(0, 0, saysAccept)), "ok")
	for i, want := range []string{"1-1#1", "2-2#1", "3-3#1", "4-4#1"} {
		if s.Kill(); i == 2 {
			harness.Grow(t, s)
		} else {
			s.Up()
		}
		if i >= 2 {
			q.putPatiently(i+1, 1)
		}
		m = q.stranger("m")
		q.is("the next record", m.take(1), want)
		q.is("the answer", m.says(ofOffsets(int64(i+1), int64(i+1), saysAccept)), "ok")
		if strings.Contains(s.Logs(), sharesGoBack) {
			t.Error("the log speaks of a loss")
		}
	}
}

// TestShareGroupGoesBackWithItsPartition, which has lost its only disk, and has more records than before by then.
// So does a group that was only reset.
func TestShareGroupGoesBackWithItsPartition(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--accept-loss")
	q := newRawQueue(t, c.Broker(1).Addr())
	leader := c.Broker(c.Leader(q.name, 0))
	q.addr = leader.Addr()
	q.putPatiently(0, 3)
	// With a reset the group needs no member, and no config of which the leader may not have heard yet.
	d, reset := &shareDesk{t: t, brokers: c.Brokers}, *q
	reset.name += "-reset"
	d.await(q.name+" 0 ", "share", "reset", q.name, "--topic", q.name, "--to-earliest")
	d.await(q.name+" 0 ", "share", "reset", reset.name, "--topic", q.name, "--to-latest")
	m := q.stranger("m")
	q.is("the fetch", m.take(9), "0-2#1")
	q.is("the answer", m.says(ofOffsets(0, 2, saysAccept)), "ok")
	c.AwaitInSync()
	leader.Kill()
	leader.Wipe()
	leader.Up()
	q.putPatiently(0, 5)
	q.is("the records of the new disk", q.stranger("m").take(9), "0-4#1")
	q.is("the same for the other group", reset.stranger("m").take(9), "0-4#1")
	await(t, "a line about the loss", func() (string, bool) { return "", strings.Contains(leader.Logs(), sharesGoBack) })
}

// TestShareResetNeedsTheLeader: without its epoch, a loss before the new start would not be seen.
func TestShareResetNeedsTheLeader(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	q := newRawQueue(t, c.Broker(1).Addr())
	findCoordinator := func() { q.c = dial(t, c.Broker(c.Coordinator(harness.OfGroup, q.name)).Addr()) }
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
		got := codeWord(out.ErrorCode) + ": " + *cmp.Or(out.ErrorMessage, new(""))
		isNamed := strings.Contains(got, "no leader answers for "+q.name+"-0")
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
