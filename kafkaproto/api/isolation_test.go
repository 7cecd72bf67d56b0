package api

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// isolatedView returns the view of a broker that hears no other, and leads the given Raft groups.
// The topic "topic-0" is in the groups 1 to 3, and "topic-1" in 2 to 4.
func isolatedView(t *testing.T, led ...metadata.ReplicaGroupID) *topology.View {
	older := largeView(t, 3)
	v := topology.NewView(older, older.Image, older.Self, false, nil, 1000)
	leaders := map[metadata.ReplicaGroupID]topology.Leadership{}
	for _, id := range led {
		leaders[id] = topology.Leadership{Node: v.Self, IsConfirmed: true}
	}
	setLeaders(v, leaders)
	return v
}

func (c staticCluster) FindCoordinator(key string, _ bool) (int32, error) {
	if key != "local" {
		return topology.NoNode, kerr.CoordinatorNotAvailable
	}
	return c.view.Self, nil
}

func serviceWithView(v *topology.View) *Service {
	return &Service{o: Options{
		Replicas: staticReplicas{view: v}, Cluster: staticCluster{view: v}, Clock: clock.Real(),
		Listeners: []Listener{{Name: metadata.DefaultListener}}, AutoCreate: true,
	}}
}

func lookupOf(topics ...string) *kmsg.MetadataRequest {
	r := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	for _, name := range topics {
		r.Topics = append(r.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return r
}

func TestAnIsolatedBrokerClosesAtRepeatedLookups(t *testing.T) {
	const never = time.Minute
	healthy, idle, leading := largeView(t, 3), isolatedView(t), isolatedView(t, 1, 2, 3)
	byID := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{TopicID: idle.Image.Topic("topic-0").ID}}}
	for name, c := range map[string]struct {
		view        *topology.View
		request     kmsg.Request
		closesAfter time.Duration
	}{
		"in contact":            {healthy, lookupOf("new"), never},
		"no leaders":            {idle, lookupOf("topic-0"), lookupGrace},
		"an unknown topic":      {idle, lookupOf("new"), lookupGrace},
		"all topics":            {idle, &kmsg.MetadataRequest{}, lookupGrace},
		"the controller":        {idle, lookupOf(), lookupGrace},
		"partitions":            {idle, &kmsg.DescribeTopicPartitionsRequest{}, lookupGrace},
		"a coordinator":         {leading, &kmsg.FindCoordinatorRequest{}, time.Second / 2},
		"a working coordinator": {leading, &kmsg.FindCoordinatorRequest{CoordinatorKey: "local"}, never},
		"a producer ID":         {idle, &kmsg.InitProducerIDRequest{}, lookupGrace},
		"configs":               {idle, &kmsg.DescribeConfigsRequest{}, never},
		"records":               {leading, &kmsg.ProduceRequest{}, never},
		"a transaction":         {leading, &kmsg.InitProducerIDRequest{TransactionalID: new("t")}, never},
		"a working topic":       {leading, lookupOf("topic-0"), never},
		"a working topic by ID": {leading, byID, never},
		"one missing leader":    {leading, lookupOf("topic-0", "topic-1"), lookupGrace},
		"a served producer":     {leading, lookupOf("topic-1"), leaderLookupGrace},
		"a stranded producer":   {idle, lookupOf("topic-1"), lookupGrace},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, session, age := serviceWithView(c.view), NewSession(""), time.Duration(0)
			if strings.HasSuffix(name, "producer") {
				_ = s.checkIsolation(session, &kmsg.ProduceRequest{})
			}
			for ; age < never && !errors.Is(s.checkIsolation(session, c.request), ErrRefused); age += time.Second / 2 {
				<-s.o.Clock.NewTimer(time.Second / 2).C()
			}
			if age != c.closesAfter {
				t.Errorf("%s: the connection lasts %s, want %s", name, age, c.closesAfter)
			}
		})
	}
}

func TestAnIsolatedBrokerNamesNoControllerAndCreatesNoTopic(t *testing.T) {
	s := serviceWithView(isolatedView(t))
	for _, r := range []*kmsg.MetadataRequest{lookupOf(), lookupOf("new")} {
		c := &call{s: s, session: NewSession(""), Key: metadataKey, Version: 3}
		out := &kmsg.MetadataResponse{}
		s.appendTopics(c, out, r)
		s.describeBrokers(c, out)
		if s.respondingController(c, out.ControllerID) != topology.NoNode {
			t.Errorf("the controller is %d", out.ControllerID)
		}
		if len(r.Topics) > 0 && out.Topics[0].ErrorCode != kerr.LeaderNotAvailable.Code {
			t.Errorf("a new topic gets code %d", out.Topics[0].ErrorCode)
		}
	}
}
