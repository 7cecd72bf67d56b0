package kafkaproto

import (
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/batch"
)

var (
	loopback = net.IPv4(127, 0, 0, 1)
	laptop   = net.IPv4(10, 0, 0, 7)
	desktop  = net.IPv4(10, 0, 0, 8)
)

// dialAndPing connects from ip, completes one request, and lets a second pass.
func (h *harness) dialAndPing(ip net.IP) *peer {
	h.t.Helper()
	p := h.dialFrom(ip)
	p.send(1, apiVersions())
	p.expect(1)
	synctest.Wait()
	<-time.After(time.Second)
	return p
}

// At the limit, a new connection evicts the longest idle one, and the log identifies it. A
// connection with a parked fetch is not idle.
func TestLongestIdleIsEvicted(t *testing.T) {
	core, seen := observer.New(zap.InfoLevel)
	inBubble(t, Options{ConnectionsMax: 4, Logger: zap.New(core)}, func(t *testing.T, h *harness) {
		waits := h.dialFrom(laptop)
		waits.send(1, fetchFrom(h.topic("t"), 0, 250_000))
		<-time.After(time.Second)
		first, second, third := h.dialAndPing(laptop), h.dialAndPing(laptop), h.dialAndPing(desktop)
		first.send(2, apiVersions())
		first.expect(2)
		<-time.After(time.Second)

		h.dialAndPing(desktop)
		second.expectClosed("longest idle")
		h.dialAndPing(desktop)
		third.expectClosed("second longest idle")
		h.dialAndPing(desktop)
		first.expectClosed("third longest idle")
		synctest.Wait()
		m := h.server.Metrics()
		if m.Connections != 4 || m.ConnectionsMax != 4 || m.ConnectionsEvicted != 3 || m.ConnectionsRefused != 0 {
			t.Errorf("%d of %d connections open, %d evicted, %d refused",
				m.Connections, m.ConnectionsMax, m.ConnectionsEvicted, m.ConnectionsRefused)
		}
		waits.expect(1)
	})
	closed := seen.FilterMessage("connection closed").AllUntimed()
	if len(closed) == 0 {
		t.Fatal("the eviction was not logged")
	}
	f := closed[0].ContextMap()
	cause, _ := f["cause"].(string)
	if f["address"] != laptop.String() || f["client"] != "test" || !strings.Contains(cause, "--max-connections") {
		t.Errorf("the log says %v", f)
	}
}

// A producer that waits for a slow disk is not evicted. Eviction would make it reconnect and resend
// its records.
func TestSlowAppendIsNotIdle(t *testing.T) {
	inBubble(t, Options{ConnectionsMax: 2}, func(t *testing.T, h *harness) {
		id := h.topic("t")
		h.replicas.Of("t", 0).OnAppend(func(batch.Batch) { <-time.After(5 * time.Second) })
		producer := h.dialFrom(laptop)
		producer.send(1, produceTo(id, -1, oneBatch(t, 100)))
		<-time.After(time.Second)
		idle := h.dialAndPing(laptop)
		h.dialAndPing(desktop)
		idle.expectClosed("the only idle connection")
		producer.expect(1)
	})
}

// When no connection is idle, remote clients are rejected but loopback clients are accepted.
func TestLoopbackAlwaysGetsIn(t *testing.T) {
	inBubble(t, Options{ConnectionsMax: 3}, func(t *testing.T, h *harness) {
		id := h.topic("t")
		for range 3 {
			h.dialFrom(laptop).send(1, fetchFrom(id, 0, 250_000))
		}
		synctest.Wait()
		h.dialFrom(desktop).expectClosed("no idle connection to evict")
		for range 2 * loopbackSpare { // more than fit, but each becomes idle before the next connects
			h.dialAndPing(loopback)
		}
		began := time.Now()
		h.dialFrom(laptop).expectClosed("the spare slots are reserved for loopback")
		if waited := time.Since(began); waited != 0 {
			t.Errorf("closed after %v, want immediately", waited)
		}
		if m := h.server.Metrics(); m.Connections > 3+loopbackSpare || m.ConnectionsRefused == 0 {
			t.Errorf("%d are open, %d were refused", m.Connections, m.ConnectionsRefused)
		}
	})
}

// PerAddressMax applies to each address separately, and not to loopback.
func TestConnectionsOfOneAddress(t *testing.T) {
	inBubble(t, Options{PerAddressMax: 2}, func(t *testing.T, h *harness) {
		first := h.dialAndPing(laptop)
		h.dialAndPing(laptop)
		h.dialFrom(laptop).expectClosed("third connection from one address")
		for range 5 {
			h.dialAndPing(loopback)
		}
		h.dialAndPing(desktop)
		_ = first.Close()
		synctest.Wait()
		h.dialAndPing(laptop)
		if m := h.server.Metrics(); m.ConnectionsRefused != 1 || m.Connections != 8 {
			t.Errorf("%d are open, %d were refused", m.Connections, m.ConnectionsRefused)
		}
	})
}

// When Accept runs out of file descriptors, an idle connection is closed.
func TestOutOfFileDescriptors(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		idle := h.dialAndPing(laptop)
		active := h.dialAndPing(laptop)
		h.listener.fail <- &net.OpError{Op: "accept", Err: syscall.EMFILE}
		idle.expectClosed("evicted to free a file descriptor")
		active.send(2, apiVersions())
		active.expect(2)
		h.expectServing("after EMFILE")
	})
}

// Eviction uses the cached candidates instead of scanning all connections each time.
func TestManyIdle(t *testing.T) {
	const limit = 2000
	inBubble(t, Options{ConnectionsMax: limit, IdleTimeout: time.Hour}, func(t *testing.T, h *harness) {
		for range limit {
			p := h.dialFrom(laptop)
			p.send(1, apiVersions())
			p.expect(1)
		}
		<-time.After(time.Second)
		for i := range 3 * idleKnownMax {
			h.dialAndPing(desktop)
			if known := len(h.server.mu.idle); known != idleKnownMax-1-i%idleKnownMax {
				t.Fatalf("%d cached candidates after %d new connections", known, i+1)
			}
		}
		if m := h.server.Metrics(); m.Connections != limit || m.ConnectionsEvicted != 3*idleKnownMax {
			t.Errorf("%d connections open, %d evicted", m.Connections, m.ConnectionsEvicted)
		}
	})
}
