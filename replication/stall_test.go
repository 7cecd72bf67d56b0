package replication_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// TestControllerWithHungDisk blocks every disk operation, so the goroutines of the Raft groups
// block too.
func TestControllerWithHungDisk(t *testing.T) {
	seeds.Long(t)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	all := startThreeBrokers(ctx, t)
	spec := replication.TopicSpec{
		Name: "before", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1, 2, 3}},
	}
	topic, err := all[0].m.CreateTopic(spec, false)
	if err != nil {
		t.Fatal(err)
	}
	hung, other := all[0], all[1]
	awaitView(ctx, t, other, func() bool { return other.View().Controller() == 1 })
	blocked, thawed := make(chan struct{}), make(chan struct{})
	block, thaw := sync.OnceFunc(func() { close(blocked) }), sync.OnceFunc(func() { close(thawed) })
	defer thaw()
	hung.disk.Add(vfs.Fault{Before: func(string) { block(); <-thawed }})

	created := make(chan error, 1)
	go func() {
		spec.Name, spec.Assignment = "during", map[int32][]int32{0: {2}}
		_, err := other.m.CreateTopic(spec, false)
		created <- err
	}()
	<-blocked
	for hung.m.StallTimer().Stall() == 0 {
		hung.m.StallTimer().Tick(time.Second)
	}
	if err := <-created; err != nil {
		t.Fatal(err)
	}
	awaitView(ctx, t, hung, func() bool { return hung.View().IsStale() && !hung.View().IsReady() })
	awaitView(ctx, t, other, func() bool { return other.View().LeaderOf(topic, 0).Node > 1 })
	if err := hung.Member(topic.Partitions[0].Group).AwaitRoom(ctx); !errors.Is(err, partition.ErrNotLeader) {
		t.Errorf("a write at the hung broker gets %v", err)
	}
	spec.Name = "refused"
	if _, err := hung.m.CreateTopic(spec, false); !errors.Is(err, cluster.ErrNoMetadataQuorum) ||
		!strings.Contains(err.Error(), "disk hangs") {
		t.Errorf("a change at the hung broker gets %v", err)
	}

	thaw()
	awaitView(ctx, t, hung, func() bool {
		v := hung.View()
		return v.IsReady() && v.Image.Topic("during") != nil && len(v.Leadership(metadata.MetadataGroup).InSync) == 3
	})
}
