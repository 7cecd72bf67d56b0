package kafkaproto

import (
	"cmp"
	"container/list"
	"fmt"
	"net"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
)

const (
	// loopbackSpare is the number of loopback connections that are accepted above the limit when no
	// connection is idle, so that an operator can still inspect the server.
	loopbackSpare = 16
	// spareLoginsMax is the most logins that may be in progress above the limit.
	spareLoginsMax = 1024
	// idleKnownMax is the number of eviction candidates cached from one scan of all connections.
	idleKnownMax = 128
	// fdDivisor limits connections to half of the process's file descriptors. The logs and the HTTP
	// listener need descriptors too.
	fdDivisor = 2
)

// fitFDLimit lowers ConnectionsMax to fit the process's file descriptor limit, which the Go runtime
// has already raised as far as it can. It logs the change unless ConnectionsMax was the default.
func fitFDLimit(o *Options) {
	var fds unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &fds); err != nil {
		return // If descriptors run out later, freeFD closes an idle connection.
	}
	if limit := max(fds.Cur/fdDivisor, 1); uint64(o.ConnectionsMax) > limit {
		chosen := o.ConnectionsMax != ConnectionsMaxDefault
		o.ConnectionsMax = int(limit)
		if !chosen {
			return
		}
		o.Logger.Info("the file descriptor limit is too low for --max-connections; raise ulimit -n",
			zap.Uint64("file_handles", fds.Cur), zap.Int("connections_max", o.ConnectionsMax))
	}
}

// connections is the set of open connections. It is guarded by Server.mu.
type connections struct {
	limit, perHostLimit int // a perHostLimit of 0 means unlimited

	open    map[*conn]struct{} // at most limit + loopbackSpare + spareLogins()
	perHost map[string]int     // connections per host, if perHostLimit is set
	// logins holds the open connections that are logging in, oldest first. The others are established.
	logins list.List
	// idle holds the eviction candidates from the last scan. The next victim is last.
	idle []idleConn
}

// idleConn is an idle connection and its last activity time as of the scan.
type idleConn struct {
	c      *conn
	active int64
}

func newConnections(o *Options) connections {
	return connections{
		limit: o.ConnectionsMax, perHostLimit: o.PerAddressMax,
		open: map[*conn]struct{}{}, perHost: map[string]int{},
	}
}

// add registers c. At the limit, it returns a connection that the caller must close.
func (cs *connections) add(c *conn) (victim *conn, err error) {
	if cs.perHostLimit > 0 && !c.loopback && cs.perHost[c.host] >= cs.perHostLimit {
		return nil, fmt.Errorf("this address has reached the limit of %d connections "+
			"(--max-connections-per-ip)", cs.perHostLimit)
	}
	isFull := len(cs.open) >= cs.limit
	switch {
	case c.listener.Protocol != api.Plaintext:
		if isFull && cs.logins.Len() >= cs.spareLogins() {
			victim = cs.oldestLogin()
		}
		c.loginEntry = cs.logins.PushBack(c)
	case isFull && cs.established() < cs.limit:
		victim = cs.oldestLogin()
	default:
		if victim, err = cs.makeRoom(c); err != nil {
			return nil, err
		}
	}
	cs.remove(victim)
	c.listener.connections.Add(1)
	cs.open[c] = struct{}{}
	if cs.perHostLimit > 0 {
		cs.perHost[c.host]++
	}
	return victim, nil
}

// spareLogins returns how many logins may be in progress above the limit. A login cannot evict an
// established connection, so without them idle connections could keep all new clients out.
func (cs *connections) spareLogins() int { return min(cs.limit/4+1, spareLoginsMax) }

func (cs *connections) established() int { return len(cs.open) - cs.logins.Len() }

func (cs *connections) oldestLogin() *conn {
	if e := cs.logins.Front(); e != nil {
		return e.Value.(*conn)
	}
	return nil
}

// makeRoom returns the connection that must close before c is established, if any.
func (cs *connections) makeRoom(c *conn) (victim *conn, err error) {
	n := cs.established()
	if n < cs.limit {
		return nil, nil
	}
	if c.loopback || n == cs.limit {
		victim = cs.longestIdle(c.standing())
	}
	if victim == nil && (!c.loopback || n >= cs.limit+loopbackSpare) {
		return nil, fmt.Errorf("%d connections are open and in use; the limit is %d (--max-connections)",
			n, cs.limit)
	}
	return victim, nil
}

// standing orders established connections for eviction. The lowest is evicted first, and no
// connection evicts one of a higher standing.
type standing int

const (
	anonymous standing = iota
	authenticated
)

func (c *conn) standing() standing {
	if c.identity.Load() != nil {
		return authenticated
	}
	return anonymous
}

// remove unregisters c. It does nothing if c is nil or not registered.
func (cs *connections) remove(c *conn) {
	if _, ok := cs.open[c]; !ok {
		return
	}
	delete(cs.open, c)
	c.listener.connections.Add(-1)
	if c.loginEntry != nil {
		cs.logins.Remove(c.loginEntry) // The field stays set, which tells evict what c was.
	}
	if cs.perHostLimit == 0 {
		return
	}
	cs.perHost[c.host]--
	if cs.perHost[c.host] == 0 {
		delete(cs.perHost, c.host)
	}
}

// longestIdle returns the next established connection to evict, or nil. Its standing is at most
// upTo. It scans all connections only when the cached candidates are exhausted.
func (cs *connections) longestIdle(upTo standing) *conn {
	if c := cs.nextIdle(upTo); c != nil {
		return c
	}
	for c := range cs.open {
		if c.loginEntry == nil && c.standing() <= upTo && c.isIdle() {
			cs.idle = append(cs.idle, idleConn{c, c.active.Load()})
		}
	}
	slices.SortFunc(cs.idle, func(a, b idleConn) int {
		return cmp.Or(cmp.Compare(b.c.standing(), a.c.standing()), cmp.Compare(b.active, a.active))
	})
	cs.idle = slices.Clone(cs.idle[max(0, len(cs.idle)-idleKnownMax):])
	return cs.nextIdle(upTo)
}

// nextIdle pops cached candidates until it finds one that has stayed idle since the scan.
func (cs *connections) nextIdle(upTo standing) *conn {
	for n := len(cs.idle); n > 0; n = len(cs.idle) {
		i := cs.idle[n-1]
		cs.idle = cs.idle[:n-1]
		_, open := cs.open[i.c]
		if open && i.c.standing() <= upTo && i.c.isIdle() && i.c.active.Load() == i.active {
			return i.c
		}
	}
	return nil
}

// isIdle reports whether no request is in flight and no frame is being received.
func (c *conn) isIdle() bool {
	return c.pending.Load() == 0 && c.working.Load() == 0 && c.inbound.onPaceAt.Load() == noTransfer
}

// admit starts serving a connection, or closes it if it exceeds a limit.
func (s *Server) admit(l *listener, nc net.Conn) {
	c := newConn(s, l, nc)
	c.active.Store(int64(c.accepted))
	s.mu.Lock()
	if s.mu.draining {
		s.mu.Unlock()
		c.abort()
		return
	}
	victim, err := s.mu.add(c)
	if err == nil {
		s.done.Add(1)
	}
	s.mu.Unlock()
	s.applyAdmission(c, victim, err)
	if err != nil {
		return
	}
	s.metrics.connectionsTotal.Add(1)
	// Drain and Close end this goroutine through the read deadline or the context, and wait for it.
	go func() {
		defer s.done.Done()
		defer s.forget(c)
		if c.exceedsConnectionRate() {
			c.abort()
			return
		}
		c.serve()
	}()
}

// establish gives a connection that has logged in its place within the connection limit.
func (s *Server) establish(c *conn) error {
	c.active.Store(int64(c.now()))
	s.mu.Lock()
	if _, open := s.mu.open[c]; !open { // It has just been evicted.
		s.mu.Unlock()
		return net.ErrClosed
	}
	victim, err := s.mu.makeRoom(c)
	if err == nil {
		s.mu.remove(victim)
		s.mu.logins.Remove(c.loginEntry)
		c.loginEntry = nil
	}
	s.mu.Unlock()
	s.applyAdmission(c, victim, err)
	return err
}

// applyAdmission closes c if there is a refusal, and otherwise the victim that makes room for it.
func (s *Server) applyAdmission(c, victim *conn, refusal error) {
	if refusal != nil {
		c.abort()
		s.metrics.refusedConnections.Add(1)
		s.clients.Report(clientlog.Event{
			Level: zapcore.WarnLevel, Message: "connection refused", Resource: clientlog.NoResource,
			Address: c.host, Cause: refusal.Error(),
		})
	} else if victim != nil {
		s.evict(victim, fmt.Sprintf("the limit of %d connections is reached (--max-connections)",
			s.o.ConnectionsMax))
	}
}

// evict closes a connection that is already unregistered. Its client reconnects when it needs to.
func (s *Server) evict(c *conn, reason string) {
	s.metrics.evictedConnections.Add(1)
	if c.loginEntry != nil {
		c.forceClose(&api.LoginError{
			Kind: api.LoginTimeout, Cause: "evicted the oldest incomplete login because " + reason,
		})
		return
	}
	idle := s.uptime(s.o.Clock.Now()) - time.Duration(c.active.Load())
	c.forceClose(fmt.Errorf("evicted the longest idle connection (idle for %v) because %s",
		idle.Round(time.Millisecond), reason))
}

// freeFD closes an unauthenticated connection after Accept has run out of file descriptors.
func (s *Server) freeFD(acceptErr error) {
	s.mu.Lock()
	c := s.mu.oldestLogin()
	if c == nil {
		c = s.mu.longestIdle(anonymous)
	}
	s.mu.remove(c)
	s.mu.Unlock()
	if c != nil {
		s.evict(c, fmt.Sprintf("the server is out of file descriptors: %v; raise ulimit -n", acceptErr))
	}
}

func (s *Server) forget(c *conn) {
	s.mu.Lock()
	s.mu.remove(c)
	s.mu.Unlock()
}

// evictSlow closes up to limit connections that hold memory of pool l, starting with the one that
// lags furthest behind the minimum transfer rate. It is called while the pool is exhausted.
func (s *Server) evictSlow(l *memoryPool, limit int) {
	type slowConn struct {
		c   *conn
		lag time.Duration
	}
	now := s.uptime(s.o.Clock.Now())
	var all []slowConn
	s.mu.Lock()
	for c := range s.mu.open {
		if c.outbound.lag(now) >= contendedLagMax && c.outbound.memory.Load() == l {
			withFD(c.nc, func(fd uintptr) { c.outbound.observeQueue(unsent(fd), now) })
		}
		for _, t := range [...]*transfer{&c.inbound, &c.outbound} {
			if lag := t.lag(now); lag >= contendedLagMax && t.memory.Load() == l {
				all = append(all, slowConn{c, lag})
			}
		}
	}
	s.mu.Unlock()
	slices.SortFunc(all, func(a, b slowConn) int { return cmp.Compare(b.lag, a.lag) })
	for _, p := range all[:min(limit, len(all))] {
		s.metrics.tooSlow.Add(1)
		err := fmt.Errorf("evicted a slow client because other clients need the memory that its "+
			"transfer holds: %v behind %d KiB/s", p.lag.Round(time.Millisecond),
			peerBytesPerSecondMin>>10)
		if l == s.loginBudget.small || l == s.loginBudget.medium {
			err = &api.LoginError{Kind: api.LoginTimeout, Cause: err.Error()}
		}
		p.c.forceClose(err)
	}
}
