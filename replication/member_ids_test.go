package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const anHourMs, aWeekMs = "3600000", "604800000"

// startTrioWithHourTTL starts a trio whose topic deduplicates message IDs for an hour.
func startTrioWithHourTTL(t *testing.T) *trio {
	t.Helper()
	return startTrioWith(t, 1, TopicSpec{Partitions: 1, Configs: map[string]string{metadata.ConfigDedupTTL: anHourMs}})
}

// TestIDsReplicatedBeforeTTLIncrease covers a follower that receives records before it learns that
// the deduplication TTL was raised.
func TestIDsReplicatedBeforeTTLIncrease(t *testing.T) {
	c := startTrioWithHourTTL(t)
	n, f := c.leader, c.followers()[0]
	c.isolated, c.stale = f, f
	n.set(metadata.ConfigDedupTTL, aWeekMs)
	n.sendIDs(0, "plain")
	n.sendIDs(-1, "scheduled!")
	n.advance(2 * time.Hour)
	c.catchUp()
	c.syncMetadata()
	c.transferTo(f)
	f.sendIDs(-1, "plain", "scheduled")
	f.wantValues("plain", "scheduled!")
}

// TestIDsTransferredBeforeTTLIncrease covers a follower that gets a snapshot transfer before it
// learns that the TTL was raised.
func TestIDsTransferredBeforeTTLIncrease(t *testing.T) {
	c := startTrioWithHourTTL(t)
	n, f := c.leader, c.followers()[0]
	c.isolated, c.stale = f, f
	f.node.KnowsConfigs = func() bool { return false }
	n.set(metadata.ConfigDedupTTL, aWeekMs)
	n.sendIDs(0, "deleted")
	n.sendIDs(1, "kept")
	_, err := n.part().DeleteRecords(t.Context(), 1)
	c.must(err)
	n.advance(2 * time.Hour)
	c.catchUp()
	if start := partition.NewProbe(f.part()).Log(progress.PartitionLog).Start(); start != 1 {
		t.Fatalf("the follower's log starts at %d, so there was no snapshot transfer", start)
	}
	c.syncMetadata()
	c.transferTo(f)
	f.sendIDs(-1, "deleted", "kept")
	f.wantValues("kept")
}

// TestReusedIDKeepsLaterTime reuses an expired ID and then deletes its first record, which copies
// the older entry to the staging log.
func TestReusedIDKeepsLaterTime(t *testing.T) {
	c := startTrioWithHourTTL(t)
	n, f := c.leader, c.followers()[0]
	n.sendIDs(0, "a")
	n.advance(2 * time.Minute)
	c.must(n.CheckpointAll()) // This append-time sample makes the ID look two minutes younger.
	n.advance(59 * time.Minute)
	n.sendIDs(1, "a")
	_, err := n.part().DeleteRecords(t.Context(), 1)
	c.must(err)
	c.catchUp()
	n.advance(30 * time.Minute)
	c.transferTo(f)
	f.sendIDs(-1, "a")
	f.wantValues("a")
}

// TestIDReusedInOtherLog covers a lagging follower that applies an ID's newer use in the partition
// log before its older use in the staging log.
func TestIDReusedInOtherLog(t *testing.T) {
	c := startTrioWithHourTTL(t)
	n, f := c.leader, c.followers()[0]
	c.isolated = f
	n.sendIDs(-1, "a!")
	n.advance(61 * time.Minute)
	n.sendIDs(1, "a")
	c.transferTo(f)
	f.sendIDs(-1, "a")
	f.wantValues("a!", "a")
}

func TestANewLeaderLooksUpIDsInAPartitionThatItHasMissed(t *testing.T) {
	c := startTrio(t)
	n, f, other := c.leader, c.followers()[0], c.followers()[1]
	c.catchUp()
	c.stale = f
	spec := GrowSpec{ID: n.topic.ID, Partitions: 2, Assignment: [][]int32{{other.NodeID(), n.NodeID(), f.NodeID()}}}
	var grown *metadata.Topic
	c.must(n.changeCluster(t.Context(), false, func(image *metadata.Image) (commands []metadata.Command, err error) {
		commands, grown, err = n.planGrowth(image, spec)
		return commands, err
	}))
	if grown.Partitions[1].Group == trioGroup {
		t.Fatal("the new partition should be in another Raft group")
	}
	c.until("the new partition has a leader", func() bool { return n.at(1).IsLeader() || other.at(1).IsLeader() })
	if other.at(1).IsLeader() {
		n = other
	}
	c.until("the record is acknowledged", n.sendTo(1, "cancelled", inAMinute, scheduleID).IsDone)
	c.transferTo(f)
	_, err := f.part().Append(t.Context(), f.record("", cancel), partition.AppendOptions{})
	_, byOperator := f.part().CancelID(t.Context(), "reminder-7", false)
	if !errors.Is(err, partition.ErrNotEnoughReplicas) || !errors.Is(byOperator, partition.ErrNotEnoughReplicas) {
		t.Fatalf("without the current metadata, cancellations give %v and %v", err, byOperator)
	}
	c.syncMetadata()
	c.until("it knows the new partition's leader", func() bool {
		return f.broker.View().LeaderOf(grown, 1).Node == n.NodeID()
	})
	f.sendAcked(0, "", cancel)
	n.advance(2 * time.Minute)
	n.topic = grown
	n.wantAll()
}

func TestANewLeaderAcceptsIDsWithoutTheMetadataQuorum(t *testing.T) {
	c := startTrio(t)
	f := c.followers()[0]
	c.catchUp()
	c.stale = f
	c.transferTo(f)
	f.sendAcked(0, "kept", inAMinute, scheduleID)
}
