package monitor

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
)

const requestTimeout = 10 * time.Second

// AddFlag adds --http-addr, whose value is meant for Serve.
func AddFlag(flags *pflag.FlagSet, addr *string) {
	flags.Var(flagvalue.Address(addr), "http-addr", "serve /health and /metrics at this address")
}

// Handler serves the collector's metrics with those of the process, and the fields that health
// returns. It adds the field ok, and responds with the status 503 if that is false.
func Handler(c prometheus.Collector, health func() (fields map[string]any, ok bool)) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(c, collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) {
		fields, isWell := health()
		fields["ok"] = isWell
		w.Header().Set("Content-Type", "application/json")
		if !isWell {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(fields) // The client left.
	})
	return mux
}

// Serve calls run, and meanwhile serves h at addr, unless that is empty.
func Serve(addr string, h http.Handler, logger *zap.Logger, run func() error) error {
	if addr == "" {
		return run()
	}
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("%w; choose another --http-addr", err)
	}
	server := &http.Server{Handler: h, ReadTimeout: requestTimeout, WriteTimeout: requestTimeout}
	defer server.Close()
	// The goroutine ends when the server is closed.
	go func() { _ = server.Serve(listener) }()
	logger.Info("serving /health and /metrics", zap.Stringer("address", listener.Addr()))
	return run()
}
