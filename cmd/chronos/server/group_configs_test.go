package server

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestGroupConfigsReachMembers checks that a changed heartbeat interval reaches a member in its
// next heartbeat response.
func TestGroupConfigsReachMembers(t *testing.T) {
	s := newStorage(t)
	s.openAdmin(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(s.kafka.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	epoch := int32(0)
	beat := func(want time.Duration) {
		t.Helper()
		r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		r.Group, r.MemberID, r.MemberEpoch = "g", "m", epoch
		if epoch == 0 {
			r.RebalanceTimeoutMillis, r.SubscribedTopicNames = 60_000, []string{"orders"}
			r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		}
		out, err := r.RequestWith(t.Context(), client)
		if err != nil || out.ErrorCode != 0 || int64(out.HeartbeatIntervalMillis) != want.Milliseconds() {
			t.Fatalf("%+v, %v, want an interval of %v", out, err, want)
		}
		epoch = out.MemberEpoch
	}
	alter := func(value string) kmsg.IncrementalAlterConfigsResponseResource {
		t.Helper()
		r := kmsg.NewPtrIncrementalAlterConfigsRequest()
		r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "consumer.heartbeat.interval.ms", Value: &value},
			},
		}}
		out, err := r.RequestWith(t.Context(), client)
		if err != nil {
			t.Fatal(err)
		}
		return out.Resources[0]
	}
	beat(5 * time.Second)
	if out := alter("7000"); out.ErrorCode != 0 {
		t.Fatalf("%+v", out)
	}
	beat(7 * time.Second)
	if out := alter("70000"); out.ErrorCode != kerr.InvalidConfig.Code ||
		!strings.Contains(*out.ErrorMessage, "must be in the range 5000 to 15000") {
		t.Errorf("out of bounds: %+v", out)
	}
	beat(7 * time.Second)
}
