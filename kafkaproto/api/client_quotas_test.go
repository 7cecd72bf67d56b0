package api_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// quotaEntity parses text such as "user=a,client-id=". An empty name means the default entity.
func quotaEntity(text string) (parts []kmsg.AlterClientQuotasRequestEntryEntity) {
	for part := range strings.SplitSeq(text, ",") {
		kind, name, _ := strings.Cut(part, "=")
		to := kmsg.AlterClientQuotasRequestEntryEntity{Type: kind}
		if name != "" {
			to.Name = &name
		}
		parts = append(parts, to)
	}
	return parts
}

func (b *fixture) alterQuotas(validateOnly bool, entries ...kmsg.AlterClientQuotasRequestEntry) (codes []int16) {
	b.t.Helper()
	r := kmsg.NewPtrAlterClientQuotasRequest()
	r.Version, r.Entries, r.ValidateOnly = 1, entries, validateOnly
	for _, e := range b.do(r).(*kmsg.AlterClientQuotasResponse).Entries {
		if (e.ErrorMessage != nil) != (e.ErrorCode != 0) {
			b.t.Errorf("code %d has the message %v", e.ErrorCode, e.ErrorMessage)
		}
		codes = append(codes, e.ErrorCode)
	}
	return codes
}

func rateOf(entity string, ops ...kmsg.AlterClientQuotasRequestEntryOp) kmsg.AlterClientQuotasRequestEntry {
	return kmsg.AlterClientQuotasRequestEntry{Entity: quotaEntity(entity), Ops: ops}
}

func set(name string, value float64) kmsg.AlterClientQuotasRequestEntryOp {
	return kmsg.AlterClientQuotasRequestEntryOp{Key: name, Value: value}
}

func TestAlterClientQuotas(t *testing.T) {
	const produced, invalid = "producer_byte_rate", int16(42)
	for _, c := range []struct {
		name    string
		entries []kmsg.AlterClientQuotasRequestEntry
		want    []int16
	}{
		{"one", []kmsg.AlterClientQuotasRequestEntry{rateOf("client-id=a", set(produced, 5))}, []int16{0}},
		{"duplicate entity", []kmsg.AlterClientQuotasRequestEntry{
			rateOf("client-id=a,user=u", set(produced, 5)), rateOf("user=u,client-id=a", set(produced, 6)),
		}, []int16{invalid}},
		{"duplicate quota", []kmsg.AlterClientQuotasRequestEntry{
			rateOf("client-id=", set(produced, 5), set(produced, 6)),
		}, []int16{invalid}},
		{"one good, one bad", []kmsg.AlterClientQuotasRequestEntry{
			rateOf("client-id=a", set("speed", 5)), rateOf("client-id=", set(produced, 6)),
		}, []int16{invalid, 0}},
	} {
		for _, validateOnly := range []bool{true, false} {
			b := newFixture(t)
			if got := b.alterQuotas(validateOnly, c.entries...); !slices.Equal(got, c.want) {
				t.Errorf("%s: codes %v, want %v", c.name, got, c.want)
			}
			good := len(slices.DeleteFunc(slices.Clone(c.want), func(code int16) bool { return code != 0 }))
			if validateOnly {
				good = 0
			}
			if got := len(b.replicas.Image().Quotas()); got != good {
				t.Errorf("%s (validate only: %v): %d entities have quotas, want %d", c.name, validateOnly, got, good)
			}
		}
	}
}

func TestDescribeClientQuotas(t *testing.T) {
	b := newFixture(t)
	for i, entity := range []string{"client-id=a", "client-id=", "user=u,client-id=a", "user=", "ip="} {
		quota := "request_percentage"
		if entity == "ip=" {
			quota = "connection_creation_rate"
		}
		b.alterQuotas(false, rateOf(entity, set(quota, float64(i+1))))
	}
	const exact, byDefault, some = 0, 1, 2
	component := func(kind string, match kmsg.QuotasMatchType, name *string) kmsg.DescribeClientQuotasRequestComponent {
		return kmsg.DescribeClientQuotasRequestComponent{EntityType: kind, MatchType: match, Match: name}
	}
	for _, c := range []struct {
		name   string
		parts  []kmsg.DescribeClientQuotasRequestComponent
		strict bool
		want   string // the values in order
		code   int16
	}{
		{"all", nil, false, "[1 2 3 4 5]", 0},
		{"strict without components", nil, true, "[]", 0},
		{"a", []kmsg.DescribeClientQuotasRequestComponent{component("client-id", exact, new("a"))}, false, "[1 3]", 0},
		{"only a", []kmsg.DescribeClientQuotasRequestComponent{component("client-id", exact, new("a"))}, true, "[1]", 0},
		{"the default", []kmsg.DescribeClientQuotasRequestComponent{component("client-id", byDefault, nil)}, false, "[2]", 0},
		{"some user", []kmsg.DescribeClientQuotasRequestComponent{component("user", some, nil)}, false, "[3 4]", 0},
		{"no type", []kmsg.DescribeClientQuotasRequestComponent{component("", some, nil)}, false, "[]", 42},
		{"other type", []kmsg.DescribeClientQuotasRequestComponent{component("group", some, nil)}, false, "[]", 35},
		{"twice", []kmsg.DescribeClientQuotasRequestComponent{
			component("user", some, nil), component("user", byDefault, nil),
		}, false, "[]", 42},
		{"exact without a name", []kmsg.DescribeClientQuotasRequestComponent{component("user", exact, nil)}, false, "[]", 42},
		{"unknown match type", []kmsg.DescribeClientQuotasRequestComponent{component("user", 3, nil)}, false, "[]", 42},
		{"address and user", []kmsg.DescribeClientQuotasRequestComponent{
			component("ip", some, nil), component("user", some, nil),
		}, false, "[]", 42},
	} {
		r := kmsg.NewPtrDescribeClientQuotasRequest()
		r.Version, r.Components, r.Strict = 1, c.parts, c.strict
		out := b.do(r).(*kmsg.DescribeClientQuotasResponse)
		if (out.Entries == nil) != (c.code != 0) {
			t.Errorf("%s: entries %v with code %d; Java treats null as an error", c.name, out.Entries, out.ErrorCode)
		}
		values := []float64{}
		for _, e := range out.Entries {
			values = append(values, e.Values[0].Value)
		}
		slices.Sort(values)
		if got := fmt.Sprint(values); got != c.want || out.ErrorCode != c.code {
			t.Errorf("%s: %s with code %d, want %s with %d", c.name, got, out.ErrorCode, c.want, c.code)
		}
	}
}

// TestSingleNodeAdmin checks the cluster administration APIs on a single node.
func TestSingleNodeAdmin(t *testing.T) {
	b := newFixture(t)
	b.topic("t", 1)
	for version := range int16(3) {
		quorum := kmsg.NewPtrDescribeQuorumRequest()
		quorum.Version = version
		quorum.Topics = []kmsg.DescribeQuorumRequestTopic{{
			Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}, {Partition: 1}},
		}}
		got := b.do(quorum).(*kmsg.DescribeQuorumResponse).Topics[0].Partitions
		if one := got[0]; one.ErrorCode != 0 || one.LeaderID != 7 || one.HighWatermark != 1 || len(one.CurrentVoters) != 1 {
			t.Errorf("version %d: %+v", version, one)
		}
		if got[1].ErrorCode != kerr.UnknownTopicOrPartition.Code {
			t.Errorf("version %d: partition 1 has code %d", version, got[1].ErrorCode)
		}
		for _, c := range []struct {
			feature string
			level   int16
			code    int16
		}{{"group.version", 1, 0}, {"group.version", 2, 95}, {"metadata.version", 1, 95}} {
			update := kmsg.NewPtrUpdateFeaturesRequest()
			update.Version = version
			update.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{
				Feature: c.feature, MaxVersionLevel: c.level, UpgradeType: 1,
			}}
			if got := b.do(update).(*kmsg.UpdateFeaturesResponse).ErrorCode; got != c.code {
				t.Errorf("version %d, %s at %d: code %d, want %d", version, c.feature, c.level, got, c.code)
			}
		}
	}
	for id, want := range map[int32]int16{7: kerr.InvalidRequest.Code, 8: kerr.BrokerIDNotRegistered.Code} {
		r := kmsg.NewPtrUnregisterBrokerRequest()
		r.BrokerID = id
		if got := b.do(r).(*kmsg.UnregisterBrokerResponse).ErrorCode; got != want {
			t.Errorf("broker %d: code %d, want %d", id, got, want)
		}
	}
}
