package metrics

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/kafkaproto/peer"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/input"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
)

// fullSnapshot returns a snapshot in which every family has a sample.
func fullSnapshot() Snapshot {
	var l log.Latency
	l.Observe(1)
	var stats timer.Stats
	stats.LatenessCount[0] = 1
	s := Snapshot{
		Kafka: kafkaproto.Snapshot{
			Requests:       map[string]int64{"Produce": 1},
			RequestLatency: map[string]log.LatencySnapshot{"Produce": l.Snapshot()},
		},
		Replicas: replication.Metrics{
			Schedules: stats, HasNextDue: true, Offline: []string{"t-0"}, OfflinePartitions: 1,
			Topics: []replication.TopicMetrics{{
				Topic: "t", Due: pending.Histogram{
					Pending: 3, Buckets: []pending.Bucket{{Pending: 1}, {Pending: 2}},
				},
			}, {Topic: replication.OtherTopics, Remote: &replication.RemoteTotals{}}},
		},
	}
	s.Security.TLS, s.Kafka.Listeners = &certs.State{}, []kafkaproto.ListenerStats{{Name: "default"}}
	s.Certificates = &peer.CertificateState{
		Authorities: []certs.Expiry{{Flag: "--peer-ca", Name: "CN=a,O=b", Serial: "1"}},
		Lists:       []certs.Expiry{{Flag: "--peer-crl", Name: "CN=a,O=b"}},
	}
	s.Users = []UserUsage{{Quota: "max_partitions", Principal: "User:CN=a,O=b\xff", Used: 1, Limit: 2}}
	s.Cluster = &topology.Report{
		Self: 1, Brokers: []topology.BrokerState{{Broker: &metadata.Broker{Node: 2}, IsAlive: true}},
		Groups: []topology.GroupReport{{
			Node: 1, IsConfirmed: true, Members: []topology.MemberReport{{Node: 2}},
		}},
	}
	s.Limits = []condition.Limit{{Name: "things", Used: 1, Max: 2}}
	s.Inputs = map[string]input.Status{"t": {}}
	s.Levels = map[string]condition.Level{"things": condition.Fine}
	s.Groups.Groups = map[string]int64{"Stable": 1}
	s.Shares.Groups = map[string]dispatch.GroupMetrics{"g": {}}
	s.Queues = queues.Health{Waiting: map[string]queues.Waiting{"g": {}}, Repeated: map[string]int64{"g": 0}}
	s.ShareStats = map[string]groups.ShareStats{"g": {}}
	s.Runs = map[string]queues.RunStats{"q": {}}
	s.Transactions.Transactions = map[string]int64{"Ongoing": 1}
	s.Offsets = CountOffsets([]TopicOffsets{{name: "t", partitions: []offsetRange{{end: 5}, {offline: true}}}},
		groupsOf(groupWith("g", 1, at("t", 0, 2), at("t", 1, 2)),
			groups.GroupStats{ID: "s", IsShare: true, Offsets: groupWith("s", 0).Offsets}))
	s.Replicas.Commits.FsyncLatency = l.Snapshot()
	return s
}

// TestMetricsLint runs the checks of `promtool check metrics` on every family.
func TestMetricsLint(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	if err := registry.Register(New(fullSnapshot)); err != nil {
		t.Fatal(err)
	}
	got, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	if len(got) != len(families)+len(histograms) {
		t.Errorf("%d families have a sample, there are %d", len(got), len(families)+len(histograms))
	}
	problems, err := promlint.NewWithMetricFamilies(got).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		if strings.HasPrefix(p.Metric, "kafka_") && strings.HasSuffix(p.Metric, "_sum") {
			continue // These are kafka_exporter's names, which existing alerts use.
		}
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
}
