package httpserver

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// Limits of the HTTP server. Probes, scrapes and operators send few and small requests.
// writeTimeout must be longer than the request timeout of package httpapi.
const (
	headerTimeout = 5 * time.Second
	idleTimeout   = time.Minute
	writeTimeout  = 30 * time.Second
	drainMax      = time.Second
	scrapesMax    = 4
)

// Server serves the console, /health, /metrics and /v1. It starts before recovery, so that a probe
// can distinguish a recovering server from a dead one.
type Server struct {
	listener    net.Listener
	server      *http.Server
	connections *connections
	handshakes  *handshakeLog
	done        chan struct{} // closed when the serving goroutine has ended
}

// Options configures a Server.
type Options struct {
	Health         *health.Probes
	Metrics        *prometheus.Registry
	API            http.Handler // serves /v1
	ConnectionsMax int
	Logger         *zap.Logger
	// Gate identifies and authorizes clients. The default has authorization off.
	Gate *httpauth.Gate
	// TLS makes the server use HTTPS. It must not require a client certificate.
	TLS *tls.Config
	// Certificates ends the connections of clients whose certificates it refuses. It may be nil.
	Certificates *certs.Store
	// MonitorsOnly leaves out the console.
	MonitorsOnly bool
}

// Start serves on the listener in the background, and takes ownership of the listener.
func Start(l net.Listener, o Options) *Server {
	o.Gate = cmp.Or(o.Gate, httpauth.New(httpauth.Options{}))
	if l = limitHeaders(reserveFDs(l)); o.TLS != nil {
		l = tls.NewListener(limitHandshakes(l), o.TLS) // A handshake must end within headerTimeout.
	}
	errorLog := zap.NewStdLog(o.Logger)
	handshakes := &handshakeLog{gate: o.Gate, others: errorLog.Writer()}
	errorLog.SetOutput(handshakes)
	open := limitConnections(l, o.ConnectionsMax)
	s := &Server{
		listener: l, connections: open, handshakes: handshakes,
		server: &http.Server{
			Handler:           open.takingTurns(o.Gate.WithHSTS(newMux(&o))),
			MaxHeaderBytes:    2 * headerBytesMax, // The limit of headerConn comes first.
			ReadHeaderTimeout: headerTimeout,
			ReadTimeout:       headerTimeout,
			WriteTimeout:      writeTimeout,
			IdleTimeout:       idleTimeout,
			ErrorLog:          errorLog,
			ConnState: func(conn net.Conn, state http.ConnState) {
				endHandshake(conn, state)
				o.watchCertificate(conn, state)
				open.onStateChange(conn, state)
				o.endHeader(conn, state)
			},
		},
		done: make(chan struct{}),
	}
	// Close stops this goroutine and waits for it.
	go func() {
		defer close(s.done)
		if err := s.server.Serve(open); !errors.Is(err, http.ErrServerClosed) {
			o.Logger.Error("the HTTP server has failed", zap.Error(err))
		}
	}()
	return s
}

// Addr returns the bound address, including the assigned port if port 0 was requested.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Connections returns the number of open connections and the limit.
func (s *Server) Connections() (open, limit int) { return s.connections.count(), s.connections.max }

// FailedHandshakes returns the number of TLS handshakes that have failed.
func (s *Server) FailedHandshakes() int64 { return s.handshakes.failed.Load() }

// Close waits up to drainMax for requests in flight, and then stops the server.
func (s *Server) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), drainMax)
	defer cancel()
	if s.server.Shutdown(ctx) != nil {
		_ = s.server.Close() // The grace period is over.
	}
	<-s.done
}
