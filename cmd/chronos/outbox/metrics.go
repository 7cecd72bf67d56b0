package outbox

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/monitor"
)

// countTimeout limits the query of a scrape.
const countTimeout = 5 * time.Second

// status is what the goroutine of Run has last published.
type status struct {
	problems, warnings []string
	missingQueues      int
	// Each waiting row has at least the number listed, or else the floor of its queue.
	listed int64
	queues []string
	floors []int64
}

// Metric describes a metric of the forwarder.
type Metric struct {
	Name string
	Kind prometheus.ValueType
	Help string
}

var (
	waitingRows = Metric{
		"chronos_outbox_waiting_rows", prometheus.GaugeValue, "Rows in the table that are not forwarded yet.",
	}
	waitSeconds = Metric{
		"chronos_outbox_wait_seconds", prometheus.GaugeValue, "Age of the oldest of those rows.",
	}
	refusedRows = Metric{
		"chronos_outbox_refused_rows", prometheus.GaugeValue, "Rows in the table that have an error.",
	}
	missingQueues = Metric{
		"chronos_outbox_missing_queues", prometheus.GaugeValue, "Queues that have waiting rows, but do not exist.",
	}
	problems = Metric{
		"chronos_outbox_problems", prometheus.GaugeValue, "Problems that /health lists.",
	}
	forwardedRows = Metric{
		"chronos_outbox_forwarded_rows_total", prometheus.CounterValue, "Rows that this process has forwarded.",
	}

	// Metrics lists all metrics, for the manual.
	Metrics = []Metric{waitingRows, waitSeconds, refusedRows, missingQueues, problems, forwardedRows}
)

func (m Metric) desc() *prometheus.Desc { return prometheus.NewDesc(m.Name, m.Help, nil, nil) }

// Handler serves /health and /metrics. Health has the status 503 while rows wait for a repair.
func (f *Forwarder) Handler() http.Handler {
	return monitor.Handler(collector{f}, func() (map[string]any, bool) {
		s := f.status.Load()
		return map[string]any{"problems": s.problems, "warnings": s.warnings}, len(s.problems) == 0
	})
}

// collector describes its metrics without a query, unlike a prometheus.CollectorFunc.
type collector struct{ *Forwarder }

// Describe implements prometheus.Collector.
func (collector) Describe(out chan<- *prometheus.Desc) {
	for _, m := range Metrics {
		out <- m.desc()
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	add := func(m Metric, value float64) {
		out <- prometheus.MustNewConstMetric(m.desc(), m.Kind, value)
	}
	// Concurrent scrapes share a query, so that they leave the turns their connections.
	counted, err, _ := c.scrapes.Do("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.Background(), countTimeout)
		defer cancel()
		return c.table.count(ctx, c.status.Load())
	})
	if err == nil {
		rows := counted.(census)
		add(waitingRows, rows.waiting)
		add(waitSeconds, rows.oldestSeconds)
		add(refusedRows, rows.refused)
	}
	s := c.status.Load()
	add(missingQueues, float64(s.missingQueues))
	add(problems, float64(len(s.problems)))
	add(forwardedRows, float64(c.forwarded.Load()))
}
