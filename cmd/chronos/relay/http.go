package relay

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Handler serves /health and /metrics. Health has the status 503 while a route is starting or has a
// problem.
func (r *Relay) Handler() http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(r.collect),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) {
		routes := r.Reports()
		isWell := !slices.ContainsFunc(routes,
			func(r Report) bool { return r.Role == Starting || len(r.Problems) > 0 })
		w.Header().Set("Content-Type", "application/json")
		if !isWell {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"ok": isWell, "routes": routes}) // The client left.
	})
	return mux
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
