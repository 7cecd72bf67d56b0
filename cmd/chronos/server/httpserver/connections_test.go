package httpserver

import (
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"runtime"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
)

// TestIdleConnectionsAreEvicted opens far more connections than the limit and sends nothing on
// them. A probe must keep getting responses on its keep-alive connection.
func TestIdleConnectionsAreEvicted(t *testing.T) {
	const limit, silent = 8, 400
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	web := Start(listener, Options{
		Health: health.NewProbes(), Metrics: prometheus.NewRegistry(), ConnectionsMax: limit, Logger: zap.NewNop(),
		API: http.NotFoundHandler(),
	})
	defer web.Close()
	client := &http.Client{Timeout: 30 * time.Second}
	defer client.CloseIdleConnections()
	reused := false
	probe := func() {
		t.Helper()
		trace := &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) { reused = c.Reused }}
		request, err := http.NewRequestWithContext(httptrace.WithClientTrace(t.Context(), trace), "GET",
			"http://"+listener.Addr().String()+"/health/live", nil)
		if err != nil {
			t.Fatal(err)
		}
		response, err := client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if body, err := io.ReadAll(response.Body); string(body) != "OK\n" || err != nil {
			t.Fatalf("%q, %v", body, err)
		}
	}
	probe()
	for i := range silent {
		conn, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for web.connections.refused.Load()+int64(web.connections.count()) < int64(i+2) {
			runtime.Gosched() // the server has not accepted it yet
		}
		if i%(limit/2) > 0 {
			continue
		}
		if probe(); !reused {
			t.Fatalf("the probe had to connect again after %d silent connections", i+1)
		}
		if n := web.connections.count(); n > limit {
			t.Fatalf("%d connections are open, want %d at most", n, limit)
		}
	}
	if n := web.connections.refused.Load(); n < silent-2*limit {
		t.Errorf("only %d of %d connections were evicted", n, silent)
	}
}

// fakeConn is a connection with a given remote address.
type fakeConn struct {
	net.Conn
	from   net.Addr
	closed bool
}

func (c *fakeConn) RemoteAddr() net.Addr { return c.from }

func (c *fakeConn) Close() error {
	c.closed = true
	return nil
}

// TestLoopbackIsAlwaysAdmitted checks that only loopback connections are admitted while all
// connections are active.
func TestLoopbackIsAlwaysAdmitted(t *testing.T) {
	from := func(ip string) *fakeConn { return &fakeConn{from: &net.TCPAddr{IP: net.ParseIP(ip), Port: 1}} }
	c := newConnections(2)
	first, second := from("192.0.2.1"), from("192.0.2.1")
	for _, conn := range []*fakeConn{first, second} {
		c.onStateChange(conn, http.StateNew)
		c.onStateChange(conn, http.StateActive)
	}
	stranger, operator, last := from("192.0.2.2"), from("127.0.0.1"), from("192.0.2.3")
	c.onStateChange(stranger, http.StateNew)
	c.onStateChange(operator, http.StateNew)
	if !stranger.closed || !first.closed || second.closed || operator.closed || c.count() != 2 {
		t.Errorf("stranger %v, first %v, second %v, operator %v; %d are open",
			stranger.closed, first.closed, second.closed, operator.closed, c.count())
	}
	c.onStateChange(first, http.StateClosed) // net/http reports this for the evicted connection
	c.onStateChange(operator, http.StateActive)
	c.onStateChange(second, http.StateIdle)
	c.onStateChange(last, http.StateNew)
	if !second.closed || last.closed || c.count() != 2 {
		t.Errorf("the idle connection was not evicted: %v, %v; %d are open", second.closed, last.closed, c.count())
	}
}
