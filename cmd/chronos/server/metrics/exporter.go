package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/kafkaproto/peer"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/input"
)

// Snapshot holds the statistics of all components, read once per scrape.
type Snapshot struct {
	Node         int32
	Address      string // advertised Kafka address
	Kafka        kafkaproto.Snapshot
	Replicas     replication.Metrics
	Groups       groups.Metrics
	Shares       dispatch.Metrics
	Transactions txn.Metrics
	Memory       memory.Metrics
	ShareStats   map[string]groups.ShareStats
	Queues       queues.Health
	Runs         map[string]queues.RunStats
	Overdue      time.Duration           // see timer.Backlog
	Inputs       map[string]input.Status // by topic
	Offsets      OffsetStats
	Levels       map[string]condition.Level // from the latest health check
	Limits       []condition.Limit
	Disk         condition.Space // disk of the data directory
	Reserve      space.Usage     // the reserve on that disk
	Stall        time.Duration   // how long that disk has been hanging
	DroppedLines int64           // of the log
	Now          clock.UnixMs
	LastBackup   clock.UnixMs     // 0 if there is none
	Cluster      *topology.Report // nil on a single node
	Operations   []operations.Progress
	Peers        peer.Stats
	Certificates *peer.CertificateState // nil without TLS between brokers
	Security     Security
	Users        []UserUsage
}

// Exporter is a prometheus.Collector that converts a Snapshot to metrics. It stores no values: the
// components keep their own counters and do not depend on Prometheus.
type Exporter struct {
	snapshot   func() Snapshot
	descs      []*prometheus.Desc // parallel to the package-level families
	histograms []*prometheus.Desc // parallel to the package-level histograms
}

// New returns an Exporter that calls snapshot for each scrape.
func New(snapshot func() Snapshot) *Exporter {
	e := &Exporter{snapshot: snapshot}
	for _, f := range families {
		e.descs = append(e.descs, prometheus.NewDesc(f.name, f.help, f.labels(f.label), nil))
	}
	for _, h := range histograms {
		e.histograms = append(e.histograms, prometheus.NewDesc(h.name, h.help, h.labels(), nil))
	}
	return e
}

// Describe implements prometheus.Collector. It lists every metric, so that registration detects
// conflicting names at startup.
func (e *Exporter) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range e.descs {
		ch <- desc
	}
	for _, desc := range e.histograms {
		ch <- desc
	}
}

// Collect implements prometheus.Collector. It takes one Snapshot and emits all samples.
func (e *Exporter) Collect(ch chan<- prometheus.Metric) {
	s := e.snapshot()
	for i, f := range families {
		for label, value := range f.read(s) {
			ch <- prometheus.MustNewConstMetric(e.descs[i], f.kind, value, f.labels(label)...)
		}
	}
	for i, h := range histograms {
		for label, b := range h.read(s) {
			var labels []string
			if h.label != "" {
				labels = []string{label}
			}
			ch <- prometheus.MustNewConstHistogram(e.histograms[i], b.count, b.sum, b.bounds, labels...)
		}
	}
}
