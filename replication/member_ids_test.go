package replication

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const anHourMs, aWeekMs = "3600000", "604800000"

// startTrioOfAnHour has a topic whose message ids count for an hour.
func startTrioOfAnHour(t *testing.T) *trio {
	t.Helper()
	return startTrioWith(t, 1, TopicSpec{Partitions: 1, Configs: map[string]string{metadata.ConfigDedupTTL: anHourMs}})
}

// TestIDsThatComeBeforeTheirLongerTime: who was away gets the marks before it hears that ids count longer now.
func TestIDsThatComeBeforeTheirLongerTime(t *testing.T) {
	c := startTrioOfAnHour(t)
	n, f := c.leader, c.followers()[0]
	c.away, c.stale = f, f
	n.set(metadata.ConfigDedupTTL, aWeekMs)
	n.sendKnown(0, "plain")
	n.sendKnown(-1, "scheduled!")
	n.pass(2 * time.Hour)
	c.catchUp()
	c.syncMetadata()
	c.handTo(f)
	f.sendKnown(-1, "plain", "scheduled")
	f.wantValues("plain", "scheduled!")
}

// TestIDsThatAreCopiedBeforeTheirLongerTime: the same for one that needs a copy.
func TestIDsThatAreCopiedBeforeTheirLongerTime(t *testing.T) {
	c := startTrioOfAnHour(t)
	n, f := c.leader, c.followers()[0]
	c.away, c.stale = f, f
	f.node.KnowsConfigs = func() bool { return false }
	n.set(metadata.ConfigDedupTTL, aWeekMs)
	n.sendKnown(0, "deleted")
	n.sendKnown(1, "kept")
	_, err := n.part().DeleteRecords(t.Context(), 1)
	c.must(err)
	n.pass(2 * time.Hour)
	c.catchUp()
	if start := partition.NewProbe(f.part()).Log(progress.Visible).Start(); start != 1 {
		t.Fatalf("the follower's log begins at %d: it has not copied", start)
	}
	c.syncMetadata()
	c.handTo(f)
	f.sendKnown(-1, "deleted", "kept")
	f.wantValues("kept")
}

// TestAnIDThatCameBackKeepsItsLaterTime: its first record is deleted afterwards, and leaves it in the staging log.
func TestAnIDThatCameBackKeepsItsLaterTime(t *testing.T) {
	c := startTrioOfAnHour(t)
	n, f := c.leader, c.followers()[0]
	n.sendKnown(0, "a")
	n.pass(2 * time.Minute)
	c.must(n.CheckpointAll()) // By its milestone the id seems to count two minutes longer.
	n.pass(59 * time.Minute)
	n.sendKnown(1, "a")
	_, err := n.part().DeleteRecords(t.Context(), 1)
	c.must(err)
	c.catchUp()
	n.pass(30 * time.Minute)
	c.handTo(f)
	f.sendKnown(-1, "a")
	f.wantValues("a")
}

// TestAnIDThatCameBackInTheOtherLog: who was away takes in the partition log first, and the older append after it.
func TestAnIDThatCameBackInTheOtherLog(t *testing.T) {
	c := startTrioOfAnHour(t)
	n, f := c.leader, c.followers()[0]
	c.away = f
	n.sendKnown(-1, "a!")
	n.pass(61 * time.Minute)
	n.sendKnown(1, "a")
	c.handTo(f)
	f.sendKnown(-1, "a")
	f.wantValues("a!", "a")
}
