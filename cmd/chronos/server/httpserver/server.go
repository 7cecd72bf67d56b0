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

// Bounds of the HTTP side. It serves probes, scrapes and operators: small requests and few at a
// time. The write timeout is longer than the API takes for a request.
const (
	headerBytesMax = 16 << 10
	headerTimeout  = 5 * time.Second
	idleTimeout    = time.Minute
	writeTimeout   = 30 * time.Second
	drainMax       = time.Second
	scrapesMax     = 4
)

// Server serves /health, /metrics and /v1 from the first moment on, so that a probe can tell a
// server that recovers from one that is gone.
type Server struct {
	listener    net.Listener
	server      *http.Server
	connections *connections
	done        chan struct{} // closed when the serving goroutine has ended
}

// Options are what a Server serves, and to how many connections.
type Options struct {
	Health         *health.Probes
	Metrics        *prometheus.Registry
	API            http.Handler // of /v1
	ConnectionsMax int
	Logger         *zap.Logger
}

// Start begins to serve on the listener, which it owns from then on.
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
	l = reserveHandles(l)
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
			ConnState:         open.changed,
		},
		done: make(chan struct{}),
	}
	// Close stops this goroutine and waits for it.
	go func() {
		defer close(s.done)
		if err := s.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			o.Logger.Error("HTTP is no longer served", zap.Error(err))
		}
	}()
	return s
}

// Addr is where it listens, with the port that was chosen where 0 was asked for.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Connections says how many are open, and how many may be.
func (s *Server) Connections() (open, most int) { return s.connections.count(), s.connections.max }

// Close lets scrapes in flight finish for a moment and stops.
func (s *Server) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), drainMax)
	defer cancel()
	if s.server.Shutdown(ctx) != nil {
		_ = s.server.Close() // whoever still reads has had the time there is
	}
	<-s.done
}
