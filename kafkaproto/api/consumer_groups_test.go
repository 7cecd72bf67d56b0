package api_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/assignor"
	consumers "github.com/chronosdb/chronosdb/groups/consumer"
)

func TestConsumerGroupHeartbeat(t *testing.T) {
	for version := int16(0); version <= 1; version++ {
		b := newFixture(t)
		r := populated(t, 68, version, [16]byte{9}).(*kmsg.ConsumerGroupHeartbeatRequest)
		out := b.do(r).(*kmsg.ConsumerGroupHeartbeatResponse)
		if out.ErrorCode != 0 || out.MemberEpoch != 5 || *out.MemberID != "m" || out.HeartbeatIntervalMillis != 5000 ||
			len(out.Assignment.Topics) != 1 || out.Assignment.Topics[0].TopicID != [16]byte{1} {
			t.Errorf("v%d: %+v", version, out)
		}
		want := consumers.HeartbeatRequest{
			MemberID: "m", MemberEpoch: 4, InstanceID: new("i"), RackID: new("r"),
			RebalanceTimeout: 20 * time.Second, TopicNames: []string{"t"}, Assignor: new("range"),
			Owned:    []assignor.TopicPartitions{{Topic: assignor.TopicID{9}, Partitions: []int32{0, 2}}},
			ClientID: "test-client", ClientHost: "/10.0.0.9", Principal: "User:ANONYMOUS",
		}
		if version >= 1 {
			want.TopicRegex = new("t.*")
		}
		if got := b.groups.ConsumerHeartbeats()[0]; !reflect.DeepEqual(got, want) {
			t.Errorf("v%d: coordinator got %+v\nwant %+v", version, got, want)
		}

		idle := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		idle.Version, idle.Group, idle.MemberID, idle.MemberEpoch = version, "g", "m", 4
		if out := b.do(idle).(*kmsg.ConsumerGroupHeartbeatResponse); out.Assignment != nil {
			t.Errorf("v%d: %+v", version, out.Assignment)
		}
		if got := b.groups.ConsumerHeartbeats()[1]; got.Owned != nil || got.TopicNames != nil || got.RebalanceTimeout >= 0 {
			t.Errorf("v%d: an unchanged heartbeat reached the coordinator as %+v", version, got)
		}

		b.groups.Fail(groups.ErrFencedMemberEpoch)
		out = b.do(r).(*kmsg.ConsumerGroupHeartbeatResponse)
		if out.ErrorCode != kerr.FencedMemberEpoch.Code || *out.ErrorMessage == "" || out.Assignment != nil {
			t.Errorf("v%d: refused with %+v", version, out)
		}
	}
}

// TestConsumerGroupHeartbeatEmptyIDs checks that a group ID is required, and that the server
// generates a member ID only in version 0.
func TestConsumerGroupHeartbeatEmptyIDs(t *testing.T) {
	for _, tt := range []struct {
		version       int16
		group, member string
		want          int16
	}{
		{0, "g", "", 0}, {1, "g", "", kerr.InvalidRequest.Code}, {0, "", "m", kerr.InvalidRequest.Code},
	} {
		r := populated(t, 68, tt.version, [16]byte{}).(*kmsg.ConsumerGroupHeartbeatRequest)
		r.Group, r.MemberID = tt.group, tt.member
		out := newFixture(t).do(r).(*kmsg.ConsumerGroupHeartbeatResponse)
		if out.ErrorCode != tt.want {
			t.Errorf("%+v: code %d", tt, out.ErrorCode)
		}
	}
}

func TestConsumerGroupDescribe(t *testing.T) {
	b := newFixture(t)
	b.groups.Topic = b.topic("t", 2)
	for version := int16(0); version <= 1; version++ {
		r := populated(t, 69, version, [16]byte{}).(*kmsg.ConsumerGroupDescribeRequest)
		r.Groups, r.IncludeAuthorizedOperations = []string{"g", "other"}, true
		out := b.do(r).(*kmsg.ConsumerGroupDescribeResponse)
		g, other := out.Groups[0], out.Groups[1]
		if other.ErrorCode != kerr.GroupIDNotFound.Code || other.Group != "other" {
			t.Errorf("v%d: %+v", version, other)
		}
		if g.ErrorCode != 0 || g.State != "Reconciling" || g.Epoch != 7 || g.AssignmentEpoch != 6 ||
			g.AssignorName != "uniform" || g.AuthorizedOperations <= 0 || len(g.Members) != 1 {
			t.Fatalf("v%d: %+v", version, g)
		}
		m := g.Members[0]
		if m.MemberID != "m" || *m.InstanceID != "i" || m.RackID != nil || m.MemberEpoch != 5 || m.ClientHost != "/h" ||
			m.SubscribedTopicRegex != nil || m.SubscribedTopics[0] != "t" || (m.MemberType == 1) != (version >= 1) {
			t.Errorf("v%d: %+v", version, m)
		}
		// The deleted topic is omitted, because its name is unknown.
		if a := m.Assignment.TopicPartitions; len(a) != 1 || a[0].Topic != "t" || len(a[0].Partitions) != 2 ||
			len(m.TargetAssignment.TopicPartitions[0].Partitions) != 1 {
			t.Errorf("v%d: %+v", version, m)
		}
	}
}

// TestFeatures checks that supported features are omitted before ApiVersions v4, whose clients fail
// on a minimum level of 0.
func TestFeatures(t *testing.T) {
	for version := int16(0); version <= 5; version++ {
		out := newFixture(t).do(populated(t, 18, version, [16]byte{})).(*kmsg.ApiVersionsResponse)
		supported, finalized := 0, 0
		for _, f := range out.SupportedFeatures {
			if f.Name == "group.version" && f.MinVersion == 0 && f.MaxVersion == 1 {
				supported++
			}
		}
		for _, f := range out.FinalizedFeatures {
			if f.Name == "group.version" && f.MinVersionLevel == 1 && f.MaxVersionLevel == 1 {
				finalized++
			}
		}
		if (supported == 1) != (version >= 4) || (finalized == 1) != (version >= 3) ||
			finalized == 1 && out.FinalizedFeaturesEpoch != 0 {
			t.Errorf("v%d: %+v", version, out)
		}
	}
}
