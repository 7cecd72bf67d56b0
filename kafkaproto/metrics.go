package kafkaproto

import (
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log"
)

// Snapshot holds the front end's statistics. Counters start at zero in each process.
type Snapshot struct {
	// Requests counts requests by the name of their API.
	Requests map[string]int64
	// BytesIn and BytesOut count frame bytes, including the length prefixes.
	BytesIn, BytesOut int64
	// Connections is the number of open connections. ConnectionsTotal counts accepted connections, and
	// ConnectionsRefused those rejected by a limit or a quota.
	Connections, ConnectionsTotal, ConnectionsRefused int64
	// ConnectionsMax is the connection limit. ConnectionsEvicted counts idle connections that were
	// closed to make room for new ones.
	ConnectionsMax, ConnectionsEvicted int64
	// PeersTooSlow counts slow connections that were closed because other clients needed their memory.
	PeersTooSlow int64
	// RequestsRefused counts connections closed for an invalid frame, a rejected request or a write
	// timeout.
	RequestsRefused int64
	// Throttled counts how often a quota throttled a client. ThrottledTime is the total duration.
	Throttled     int64
	ThrottledTime time.Duration
	// Panics counts connections closed because a request handler panicked.
	Panics int64
	// RequestLatency is the time from a request's last byte to its response's last byte, by API name.
	RequestLatency map[string]log.LatencySnapshot
	// ProduceLatency and FetchLatency are indexed by ProduceStage and FetchStage.
	ProduceLatency [produceStages]log.LatencySnapshot
	FetchLatency   [fetchStages]log.LatencySnapshot
	// RequestMemoryBytes and ResponseMemoryBytes are the memory currently charged to requests and to
	// responses.
	RequestMemoryBytes, ResponseMemoryBytes int64
	// FetchSessions describes the fetch session cache.
	FetchSessions api.FetchSessionStats
	// Listeners is in the order of Options.Listeners.
	Listeners []ListenerStats
}

// metrics are the live counters.
type metrics struct {
	names              map[int16]string
	requests           []atomic.Int64 // by API key
	bytesIn, bytesOut  atomic.Int64
	connectionsTotal   atomic.Int64
	refusedConnections atomic.Int64
	evictedConnections atomic.Int64
	tooSlow            atomic.Int64
	refusedRequests    atomic.Int64
	panics             atomic.Int64
	throttled          atomic.Int64
	throttledNs        atomic.Int64
	stages             stages
}

func newMetrics(s *api.Service) *metrics {
	m := &metrics{names: map[int16]string{}}
	last := int16(0)
	for _, a := range s.List() {
		m.names[a.Key] = a.Name
		last = max(last, a.Key)
	}
	m.requests = make([]atomic.Int64, last+1)
	m.stages.all = make([]log.Latency, last+1)
	return m
}

// request counts a request whose first stage succeeded, so key is a supported API.
func (m *metrics) request(key int16) { m.requests[key].Add(1) }

// Metrics returns a snapshot of the counters.
func (s *Server) Metrics() Snapshot {
	m := s.metrics
	snapshot := Snapshot{
		Requests:            make(map[string]int64, len(m.names)),
		RequestLatency:      make(map[string]log.LatencySnapshot, len(m.names)),
		BytesIn:             m.bytesIn.Load(),
		BytesOut:            m.bytesOut.Load(),
		ConnectionsTotal:    m.connectionsTotal.Load(),
		ConnectionsRefused:  m.refusedConnections.Load(),
		ConnectionsEvicted:  m.evictedConnections.Load(),
		PeersTooSlow:        m.tooSlow.Load(),
		RequestsRefused:     m.refusedRequests.Load(),
		Panics:              m.panics.Load(),
		Throttled:           m.throttled.Load(),
		ThrottledTime:       time.Duration(m.throttledNs.Load()),
		RequestMemoryBytes:  s.budget.inUse() + s.loginBudget.inUse(),
		ResponseMemoryBytes: s.responses.inUse(),
		FetchSessions:       s.api.FetchSessions(),
	}
	for key, name := range m.names {
		snapshot.Requests[name] = m.requests[key].Load()
		snapshot.RequestLatency[name] = m.stages.all[key].Snapshot()
	}
	for i := range snapshot.ProduceLatency {
		snapshot.ProduceLatency[i] = m.stages.produce[i].Snapshot()
	}
	for i := range snapshot.FetchLatency {
		snapshot.FetchLatency[i] = m.stages.fetch[i].Snapshot()
	}
	for _, l := range s.listeners {
		snapshot.Listeners = append(snapshot.Listeners, l.stats())
	}
	snapshot.ConnectionsMax = int64(s.o.ConnectionsMax)
	s.mu.Lock()
	snapshot.Connections = int64(len(s.mu.open))
	s.mu.Unlock()
	return snapshot
}
