package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/kafkaproto/peer"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

// Snapshot is what all packages have counted, read once for a scrape.
type Snapshot struct {
	Node         int32
	Address      string // that clients are told
	Kafka        kafkaproto.Snapshot
	Replicas     replication.Metrics
	Groups       groups.Metrics
	Shares       dispatch.Metrics
	Transactions txn.Metrics
	Memory       memory.Metrics
	ShareTallies map[string]groups.ShareTally
	Offsets      OffsetFigures
	Levels       map[string]condition.Level // of every condition, as the last look has found them
	Limits       []condition.Limit
	Disk         condition.Space // of the data directory
	Stall        time.Duration   // how long that disk has been hanging
	Now          clock.UnixMs
	Cluster      *cluster.Report // nil on a single node
	Peers        peer.Stats
	Certificates *peer.CertificateState // nil without TLS between brokers
}

// Exporter is a prometheus.Collector over the packages' Metrics. It keeps nothing of its own, so
// that no package needs to know of Prometheus.
type Exporter struct {
	take       func() Snapshot
	descs      []*prometheus.Desc // of families, in their order
	histograms []*prometheus.Desc // likewise
}

// New returns one that takes a Snapshot for each scrape.
func New(take func() Snapshot) *Exporter {
	e := &Exporter{take: take}
	for _, f := range families {
		e.descs = append(e.descs, prometheus.NewDesc(f.name, f.help, f.labels(f.label), nil))
	}
	for _, h := range histograms {
		e.histograms = append(e.histograms, prometheus.NewDesc(h.name, h.help, h.labels(), nil))
	}
	return e
}

// Describe names every metric once, so that a name used twice is noticed at the start.
func (e *Exporter) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range e.descs {
		ch <- desc
	}
	for _, desc := range e.histograms {
		ch <- desc
	}
}

// Collect reads all packages once and passes on what they counted.
func (e *Exporter) Collect(ch chan<- prometheus.Metric) {
	s := e.take()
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
