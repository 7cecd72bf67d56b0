package api

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Brokers 1 and 2 have the listener "apps". Its clients must never be sent to broker 3.
func TestBrokerWithoutListener(t *testing.T) {
	v := largeView(t, 3)
	v.Broker(2).Security.Listeners = []metadata.Listener{{Name: "apps", Addr: "two:9094"}}
	s := &Service{o: Options{
		Replicas: staticReplicas{view: v}, Cluster: staticCluster{view: v},
		Listeners: []Listener{{Name: "apps", Host: "one", Port: 9094}},
	}}
	topic, hosts := v.Image.Topic("topic-0"), map[int32]string{1: "one", 2: "two"}
	for version, missing := range map[int16]*kerr.Error{5: kerr.LeaderNotAvailable, 6: kerr.ListenerNotFound} {
		c := &call{s: s, session: NewSession(""), Key: metadataKey, Version: version}
		out := &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{s.describeTopic(c, topic)}}
		s.describeBrokers(c, out)
		listed := ""
		for _, b := range out.Brokers {
			listed += fmt.Sprintf("%s:%d ", b.Host, b.Port)
		}
		if listed != "one:9094 two:9094 " {
			t.Errorf("the brokers are %s", listed)
		}
		unreachable := 0
		for _, p := range out.Topics[0].Partitions {
			leader, code := v.LeaderOf(topic, p.Partition).Node, int16(0)
			if leader == 3 {
				leader, code = -1, missing.Code
				unreachable++
			}
			hint, _, ok := s.leaderHint(c, topic, p.Partition)
			if p.Leader != leader || p.ErrorCode != code || ok != (code == 0) || hint.host != hosts[leader] {
				t.Fatalf("version %d: %+v with hint %+v, want leader %d and code %d", version, p, hint, leader, code)
			}
		}
		if unreachable == 0 {
			t.Error("broker 3 leads no partition")
		}
	}
}
