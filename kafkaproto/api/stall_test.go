package api_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestStalledSingleNodeReportsNoLeader(t *testing.T) {
	stalls := vfs.NewStallTimer()
	b := newFixture(t, func(o *api.Options) { o.Stalls = stalls })
	b.topic("t", 1)
	describe := func() kmsg.MetadataResponseTopicPartition {
		return b.do(&kmsg.MetadataRequest{Version: 7}).(*kmsg.MetadataResponse).Topics[0].Partitions[0]
	}
	operation := stalls.Begin()
	stalls.Tick(vfs.StallAfter)
	if p := describe(); p.Leader != -1 || p.ErrorCode != kerr.LeaderNotAvailable.Code || len(p.OfflineReplicas) != 1 {
		t.Errorf("during the stall: %+v", p)
	}
	operation.End()
	stalls.Tick(vfs.StallAfter)
	if p := describe(); p.Leader == -1 || p.ErrorCode != 0 {
		t.Errorf("after the stall: %+v", p)
	}
}

func TestStaleMetadataIsNotServed(t *testing.T) {
	b, l := newLagging(t)
	l.view = &topology.View{Image: &metadata.Image{}, Self: 1, Brokers: []topology.BrokerState{
		{Broker: &metadata.Broker{Node: 1}, IsAlive: true, DiskHangs: true},
		{Broker: &metadata.Broker{Node: 2}, IsAlive: true, Serves: true, Version: 1},
	}}
	for _, r := range []kmsg.Request{&kmsg.MetadataRequest{Version: 7}, &kmsg.DescribeTopicPartitionsRequest{}} {
		response, err := b.start(r)
		if err == nil {
			_, err = response.AppendTo(&b.waiter, nil)
		}
		if err == nil {
			t.Errorf("%T gets a response", r)
		}
	}
}
