package kafkaproto

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// acceptBackoff follows a failed accept. If file descriptors have run out, an immediate retry would
// fail too.
var acceptBackoff = task.NewBackoff(5*time.Millisecond, time.Second)

// Server accepts connections and serves them.
type Server struct {
	o         Options
	api       *api.Service
	log       *zap.Logger
	budget    *requestBudget
	responses *responseBudget
	buffers   bufferPool
	readers   readerPool
	metrics   *metrics
	clients   *clientlog.Log // logs rejected requests; closed after the last connection

	listeners   []*listener
	loginBudget *requestBudget // replaces budget until a connection has logged in
	// See handshakesMax, largeLoginsMax and readAheadBuffersMax.
	handshakeSlots, largeLoginSlots, readAheadSlots slots

	began  time.Time
	ctx    context.Context // cancelled by Close, which aborts every connection
	cancel context.CancelFunc
	drain  chan struct{} // closed by Drain: stops reading and wakes parked fetches
	done   sync.WaitGroup
	// accepting counts the listeners that can still admit a connection.
	accepting sync.WaitGroup

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		connections
		listenersClosed, draining bool
	}
}

// NewServer validates the options and returns a Server. Call Serve to start it.
func NewServer(o Options) (*Server, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	fitFDLimit(&o)
	options, err := o.apiOptions()
	if err != nil {
		return nil, err
	}
	options.ClientLog = clientlog.New(o.Logger.Named("clients"), o.Clock)
	service, err := api.NewService(options)
	if err != nil {
		return nil, err
	}
	s := &Server{
		o:       o,
		api:     service,
		log:     o.Logger.Named("kafka"),
		began:   o.Clock.Now(),
		metrics: newMetrics(service),
		clients: options.ClientLog,
		drain:   make(chan struct{}),

		handshakeSlots:  make(slots, handshakesMax()),
		largeLoginSlots: make(slots, largeLoginsMax),
		readAheadSlots:  make(slots, readAheadBuffersMax),
	}
	for i := range o.Listeners {
		s.listeners = append(s.listeners, newListener(&o, i))
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.budget = newRequestBudget(o.RequestMemoryBytes, o.Clock, s.evictSlow)
	s.buffers.idleBytesMax = int(min(o.RequestMemoryBytes/2, largeIdleBytesMax))
	s.loginBudget = newRequestBudget(loginMemoryBytes, o.Clock, s.evictSlow)
	s.responses = newResponseBudget(o.ResponseMemoryBytes, o.Clock, s.evictSlow)
	s.mu.connections = newConnections(&s.o)
	return s, nil
}

// Addr returns the address of the first listener.
func (s *Server) Addr() net.Addr { return s.listeners[0].socket().Addr() }

// Do lets another protocol use the Kafka APIs. See api.Service.Do.
func (s *Server) Do(ctx context.Context, r api.DirectRequest) (kmsg.Response, error) {
	return s.api.Do(ctx, r)
}

// Serve accepts connections until Drain or Close, and then returns nil. An error means that a
// listener was closed unexpectedly. The other listeners continue until Drain or Close.
func (s *Server) Serve() error {
	results := make(chan error, len(s.listeners))
	s.mu.Lock()
	if s.mu.listenersClosed {
		s.mu.Unlock()
		return nil
	}
	s.accepting.Add(len(s.listeners))
	// Drain and Close end these goroutines and wait for them.
	for _, l := range s.listeners {
		s.done.Go(func() { results <- s.accept(l) })
	}
	if slices.ContainsFunc(s.listeners, func(l *listener) bool { return l.Protocol.UsesSASL() }) {
		s.done.Go(s.closeDeletedUsers)
	}
	s.mu.Unlock()
	return <-results
}

// accept admits the connections of one listener.
func (s *Server) accept(l *listener) error {
	defer s.accepting.Done()
	retry := acceptBackoff.Min
	for {
		nc, err := l.socket().Accept()
		if err == nil {
			retry = acceptBackoff.Min
			s.admit(l, nc)
			continue
		}
		if s.hasClosedListeners() {
			return nil
		}
		if errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("kafkaproto: listener %s is closed: %w", l.socket().Addr(), err)
		}
		s.log.Warn("accept failed", zap.Error(err), zap.Duration("retry_in", retry))
		if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
			s.freeFD(err)
		}
		if !s.pause(retry) {
			return nil
		}
		retry = acceptBackoff.Next(retry)
	}
}

// pause waits, and reports false if the server stops meanwhile.
func (s *Server) pause(d time.Duration) bool { return task.Sleep(s.o.Clock, d, s.drain) }

// uptime returns the time from the server's start to now.
func (s *Server) uptime(now time.Time) time.Duration { return now.Sub(s.began) }

// stopping reports whether Drain or Close was called.
func (s *Server) stopping() bool { return task.IsClosed(s.drain) }

func (s *Server) firstByteTimeout() time.Duration { return min(firstByteTimeout, s.o.IdleTimeout) }
