package httpserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
)

// Limits of the HTTP server. Probes, scrapes and operators send few and small requests.
// writeTimeout must be longer than the request timeout of package httpapi.
const (
	headerBytesMax = 16 << 10
	headerTimeout  = 5 * time.Second
	idleTimeout    = time.Minute
	writeTimeout   = 30 * time.Second
	drainMax       = time.Second
	scrapesMax     = 4
)

// Server serves /health, /metrics and /v1. It starts before recovery, so that a probe can
// distinguish a recovering server from a dead one.
type Server struct {
	listener    net.Listener
	server      *http.Server
	connections *connections
	done        chan struct{} // closed when the serving goroutine has ended
}

// Options configures a Server.
type Options struct {
	Health         *health.Probes
	Metrics        *prometheus.Registry
	API            http.Handler // serves /v1
	ConnectionsMax int
	Logger         *zap.Logger
}

// Start serves on the listener in the background, and takes ownership of the listener.
func Start(l net.Listener, o Options) *Server {
	mux := http.NewServeMux()
	o.Health.Register(mux)
	mux.Handle("GET /metrics", promhttp.HandlerFor(o.Metrics, promhttp.HandlerOpts{
		MaxRequestsInFlight: scrapesMax,
		ErrorLog:            zap.NewStdLog(o.Logger),
	}))
	mux.Handle("/v1/", o.API)
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "ChronosDB: see /health, /metrics and /v1/openapi.yaml; "+
			"Kafka clients connect to another port.\n")
	})
	l = reserveFDs(l)
	open := newConnections(o.ConnectionsMax)
	s := &Server{
		listener: l, connections: open,
		server: &http.Server{
			Handler:           mux,
			MaxHeaderBytes:    headerBytesMax,
			ReadHeaderTimeout: headerTimeout,
			ReadTimeout:       headerTimeout,
			WriteTimeout:      writeTimeout,
			IdleTimeout:       idleTimeout,
			ErrorLog:          zap.NewStdLog(o.Logger),
			ConnState:         open.onStateChange,
		},
		done: make(chan struct{}),
	}
	// Close stops this goroutine and waits for it.
	go func() {
		defer close(s.done)
		if err := s.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			o.Logger.Error("the HTTP server has failed", zap.Error(err))
		}
	}()
	return s
}

// Addr returns the bound address, including the assigned port if port 0 was requested.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Connections returns the number of open connections and the limit.
func (s *Server) Connections() (open, limit int) { return s.connections.count(), s.connections.max }

// Close waits up to drainMax for requests in flight, and then stops the server.
func (s *Server) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), drainMax)
	defer cancel()
	if s.server.Shutdown(ctx) != nil {
		_ = s.server.Close() // The grace period is over.
	}
	<-s.done
}
