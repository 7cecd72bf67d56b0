package api_test

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication"
)

func TestCreatePartitions(t *testing.T) {
	type row struct {
		topic string
		code  int16
	}
	const internal = "__consumer_offsets"
	for _, c := range []struct {
		name      string
		requested []string // topics to expand to four partitions
		want      []row
	}{
		{"one", []string{"t"}, []row{{"t", 0}}},
		{"unknown", []string{"no", "t"}, []row{{"no", kerr.UnknownTopicOrPartition.Code}, {"t", 0}}},
		{"internal", []string{internal}, []row{{internal, kerr.InvalidTopicException.Code}}},
		{"twice", []string{"u", "t", "t"}, []row{{"t", kerr.InvalidRequest.Code}, {"u", 0}}},
		{"enough", []string{"four"}, []row{{"four", kerr.InvalidPartitions.Code}}},
	} {
		for version := range int16(4) {
			for _, validateOnly := range []bool{true, false} {
				b := newFixture(t)
				b.topic("t", 2)
				b.topic("u", 2)
				b.topic("four", 4)
				if _, err := b.replicas.CreateTopic(replication.TopicSpec{
					Name: internal, Partitions: 2, Internal: true,
				}, false); err != nil {
					t.Fatal(err)
				}
				r := kmsg.NewPtrCreatePartitionsRequest()
				r.Version, r.ValidateOnly = version, validateOnly
				for _, name := range c.requested {
					r.Topics = append(r.Topics, kmsg.CreatePartitionsRequestTopic{Topic: name, Count: 4})
				}
				var got []row
				for _, to := range b.do(r).(*kmsg.CreatePartitionsResponse).Topics {
					got = append(got, row{to.Topic, to.ErrorCode})
					if (to.ErrorMessage != nil) != (to.ErrorCode != 0) {
						t.Errorf("%s: message %v with code %d", c.name, to.ErrorMessage, to.ErrorCode)
					}
					has, want := len(b.replicas.Image().Topic("t").Partitions), 2
					if to.Topic == "t" && to.ErrorCode == 0 && !validateOnly {
						want = 4
					}
					if to.Topic == "t" && has != want {
						t.Errorf("%s: t has %d partitions, want %d", c.name, has, want)
					}
				}
				if !slices.Equal(got, c.want) {
					t.Errorf("%s, v%d: %v, want %v", c.name, version, got, c.want)
				}
			}
		}
	}
}

func TestDescribeCluster(t *testing.T) {
	for _, c := range []struct {
		version  int16
		endpoint int8
		want     int16
	}{
		{0, 0, 0},
		{1, 1, 0},
		{2, 1, 0},
		{1, 2, kerr.MismatchedEndpointType.Code},
		{2, 9, kerr.UnsupportedEndpointType.Code},
	} {
		b := newFixture(t)
		r := kmsg.NewPtrDescribeClusterRequest()
		r.Version, r.EndpointType, r.IncludeClusterAuthorizedOperations = c.version, c.endpoint, true
		out := b.do(r).(*kmsg.DescribeClusterResponse)
		if out.ErrorCode != c.want {
			t.Errorf("v%d, endpoint type %d: code %d, want %d", c.version, c.endpoint, out.ErrorCode, c.want)
		}
		if c.want != 0 {
			continue
		}
		if len(out.Brokers) != 1 || out.Brokers[0].NodeID != out.ControllerID || out.Brokers[0].Port == 0 ||
			out.ClusterID == "" || out.ClusterAuthorizedOperations <= 0 {
			t.Errorf("v%d: %+v", c.version, out)
		}
	}
}
