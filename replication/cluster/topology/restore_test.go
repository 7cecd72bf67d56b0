package topology

import (
	"errors"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

var beginOfOrders = metadata.Command{BeginTopicRestore: &metadata.BeginTopicRestore{
	Topic:   metadata.CreateTopic{Name: "orders", ID: metadata.TopicID{1}, Assignment: [][]int32{{1, 2, 3}}},
	Restore: metadata.TopicRestore{TakenAt: 1, Epoch: 9, ReplicationFactor: 3},
}}

func TestPublicationNeedsAllRunningBrokersAndAMajority(t *testing.T) {
	image := mustApply(t, clusterAt(t, metadata.FeatureLevel, 3), beginOfOrders)
	// plan takes the end of the partition on each running broker, or -1 if it is incomplete there.
	plan := func(ends ...batch.Offset) ([]metadata.Command, error) {
		reports := map[int32]RestoredFiles{}
		for i, end := range ends {
			r := RestoredFiles{Disk: image.Broker(int32(i + 1)).Member()}
			if end >= 0 {
				r.Ends = map[int32][2]batch.Offset{0: {end}}
			}
			reports[int32(i+1)] = r
		}
		return PlanPublication(image, image.Incoming()[0], reports)
	}
	for _, ends := range [][]batch.Offset{{}, {5}, {5, -1}, {5, 5, -1}} {
		if _, err := plan(ends...); !errors.Is(err, ErrIncomplete) {
			t.Errorf("with the ends %v: %v", ends, err)
		}
	}
	if _, err := plan(5, 5, 4); err == nil {
		t.Error("brokers with different logs become one Raft group")
	}
	commands, err := plan(5, 5)
	if err = errors.Join(err, validNext(image, commands...)); err != nil {
		t.Fatal(err)
	}
	published := mustApply(t, image, commands...)
	g := published.ReplicaGroup(published.Topic("orders").Partitions[0].Group)
	if !slices.Equal(g.Members[:2], g.InitialMembers[:2]) || slices.Contains(g.InitialMembers, g.Members[2]) {
		t.Errorf("only the brokers that have reported may start from their files: %+v", g)
	}
}
