package relay

import (
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/monitor"
)

// Handler serves /health and /metrics. Health has the status 503 while a route is starting or has a
// problem.
func (r *Relay) Handler() http.Handler {
	return monitor.Handler(prometheus.CollectorFunc(r.collect), func() (map[string]any, bool) {
		routes := r.Reports()
		return map[string]any{"routes": routes}, !slices.ContainsFunc(routes,
			func(r Report) bool { return r.Role == Starting || len(r.Problems) > 0 })
	})
}

func (r *Relay) collect(out chan<- prometheus.Metric) {
	for _, report := range r.Reports() {
		add := func(name string, kind prometheus.ValueType, value float64, help string) {
			d := prometheus.NewDesc("chronos_relay_"+name, help, []string{"source", "target"}, nil)
			out <- prometheus.MustNewConstMetric(d, kind, value, report.Source, report.Target)
		}
		const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
		add("active", gauge, map[Role]float64{Active: 1}[report.Role], "1 on the instance that copies.")
		add("problems", gauge, float64(len(report.Problems)), "Problems that /health lists.")
		add("warnings", gauge, float64(len(report.Warnings)), "Warnings that /health lists.")
		add("lag_records", gauge, float64(report.LagRecords), "Offsets of the source that are not copied yet.")
		add("lag_seconds", gauge, report.LagSeconds, "Age of the oldest of those offsets.")
		add("copied_records_total", counter, float64(report.Copied), "Records in the target topic.")
		add("rejected_records_total", counter, float64(report.Rejected), "Records in the rejected topic.")
	}
}
