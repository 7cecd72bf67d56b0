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

// TestSilentConnectionsMakeRoom opens far more connections than there may be and says nothing on
// them. Whoever asks is answered, and a probe that keeps its connection alive keeps it.
func TestSilentConnectionsMakeRoom(t *testing.T) {
	const most, silent = 8, 400
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	web := Start(listener, Options{
		Health: health.NewProbes(), Metrics: prometheus.NewRegistry(), ConnectionsMax: most, Logger: zap.NewNop(),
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
		if i%(most/2) > 0 {
			continue
		}
		if probe(); !reused {
			t.Fatalf("the probe had to connect again after %d silent connections", i+1)
		}
		if n := web.connections.count(); n > most {
			t.Fatalf("%d connections are open, want %d at most", n, most)
		}
	}
	if n := web.connections.refused.Load(); n < silent-2*most {
		t.Errorf("%d connections made room, of %d", n, silent)
	}
}

// strangeConn is a connection from an address.
type strangeConn struct {
	net.Conn
	from   net.Addr
	closed bool
}

func (c *strangeConn) RemoteAddr() net.Addr { return c.from }

func (c *strangeConn) Close() error {
	c.closed = true
	return nil
}

// TestTheOperatorGetsIn: when all connections are being answered, only this machine's are let in.
func TestTheOperatorGetsIn(t *testing.T) {
	from := func(ip string) *strangeConn { return &strangeConn{from: &net.TCPAddr{IP: net.ParseIP(ip), Port: 1}} }
	c := newConnections(2)
	first, second := from("192.0.2.1"), from("192.0.2.1")
	for _, conn := range []*strangeConn{first, second} {
		c.changed(conn, http.StateNew)
		c.changed(conn, http.StateActive)
	}
	stranger, operator, last := from("192.0.2.2"), from("127.0.0.1"), from("192.0.2.3")
	c.changed(stranger, http.StateNew)
	c.changed(operator, http.StateNew)
	if !stranger.closed || !first.closed || second.closed || operator.closed || c.count() != 2 {
		t.Errorf("stranger %v, first %v, second %v, operator %v; %d are open",
			stranger.closed, first.closed, second.closed, operator.closed, c.count())
	}
	c.changed(first, http.StateClosed) // as its goroutine says when it ends
	c.changed(operator, http.StateActive)
	c.changed(second, http.StateIdle)
	c.changed(last, http.StateNew)
	if !second.closed || last.closed || c.count() != 2 {
		t.Errorf("an idle connection did not make room: %v, %v; %d are open", second.closed, last.closed, c.count())
	}
}
