package kafkaproto

import (
	"net"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
)

// bulky returns a request with a small frame whose decoded form may be many times larger.
func bulky() kmsg.Request {
	r := kmsg.NewPtrMetadataRequest()
	r.Version = 9
	for range 60 {
		t := kmsg.NewMetadataRequestTopic()
		t.Topic = new(strings.Repeat("x", 1000))
		r.Topics = append(r.Topics, t)
	}
	return r
}

// hog returns a fetch that parks, followed by n bulky requests that queue behind it.
func hog(id [16]byte, n int) []byte {
	requests := []kmsg.Request{fetchFrom(id, 0, 300_000)}
	for range n {
		requests = append(requests, bulky())
	}
	return encode(1, requests...)
}

// Requests that are queued behind parked fetches do not delay other connections.
func TestOneConnectionCannotTakeTheBudget(t *testing.T) {
	testenv.Slow(t)
	for _, hogs := range []int{1, 40} {
		inBubble(t, Options{}, func(t *testing.T, h *harness) {
			id := h.topic("t")
			for range hogs {
				h.dial().sendAsync(hog(id, 20))
			}
			synctest.Wait()
			began := time.Now()
			h.expectServing("while requests are queued behind parked fetches")
			if waited := time.Since(began); waited != 0 {
				t.Errorf("%d hogs: another client waits %v", hogs, waited)
			}
		})
	}
}

// A connection that exceeds its share of memory is read again as its responses are sent.
func TestQueuedRequestsComplete(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		p := h.dial()
		p.sendAsync(hog(h.topic("t"), 20))
		for number := int32(1); number <= 21; number++ {
			p.expect(number)
		}
	})
}

// A 1 MB batch is appended while earlier batches on the connection wait for the disk, so that one
// fsync can cover them all.
func TestLargeBatchesDoNotWaitForEachOther(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		h.replicas.Auto = false
		id := h.topic("t")
		appended := 0
		h.replicas.Of("t", 0).OnAppend(func(batch.Batch) { appended++ })
		const inFlight = 5
		var requests []kmsg.Request
		for range inFlight {
			requests = append(requests, produceTo(id, -1, oneBatch(t, 1_000_000)))
		}
		p := h.dial()
		p.sendAsync(encode(1, requests...))
		synctest.Wait()
		if appended != inFlight {
			t.Errorf("%d of %d batches are appended before the first is durable", appended, inFlight)
		}
		h.replicas.Of("t", 0).Commit()
		for number := int32(1); number <= inFlight; number++ {
			p.expect(number)
		}
	})
}

// The server detects a disconnect while it is not reading: behind unread requests, and after a
// malformed one.
func TestDisconnectWhileNotReading(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("disconnect detection needs Linux")
	}
	for name, sent := range map[string]func(id [16]byte) []byte{
		"behind a full queue": func(id [16]byte) []byte { return hog(id, 2) },
		"after a malformed request": func(id [16]byte) []byte {
			return append(encode(1, fetchFrom(id, 0, 300_000)), 0, 0, 0, 10, 0, 3, 0, 9, 0, 0, 0, 2, 0, 9)
		},
	} {
		t.Run(name, func(t *testing.T) { checkDisconnect(t, sent) })
	}
}

// checkDisconnect sends bytes, disconnects, and waits until the server has closed the connection.
func checkDisconnect(t *testing.T, sent func(id [16]byte) []byte) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h := newHarness(t, Options{})
	id := h.topic("t")
	if err := h.server.Close(); err != nil {
		t.Fatal(err)
	}
	o := h.server.o
	o.Listeners = []Listener{{Listener: listener}}
	server, err := NewServer(o)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	// Serve returns when the server is closed below.
	go func() { served <- server.Serve() }()
	nc, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := nc.Write(sent(id)); err != nil {
		t.Fatal(err)
	}
	if err := nc.Close(); err != nil {
		t.Fatal(err)
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	late := time.After(20 * peerCheckInterval)
	for m := server.Metrics(); m.ConnectionsTotal == 0 || m.Connections > 0; m = server.Metrics() {
		select {
		case <-tick.C:
		case <-late:
			t.Fatalf("%d of %d connections are still open after the client disconnected", m.Connections, m.ConnectionsTotal)
		}
	}
	if err := server.Close(); err != nil {
		t.Error(err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
}

// A request that is too large to be pipelined is read after the connection's earlier responses are
// sent.
func TestLargeRequestBehindAnother(t *testing.T) {
	inBubble(t, Options{RequestMemoryBytes: 8 << 20}, func(t *testing.T, h *harness) {
		h.replicas.Auto = false
		id := h.topic("t")
		p := h.dial()
		large := produceTo(id, -1, oneBatch(t, 1_000_000))
		for range 4 { // the partition does not exist, but the request still gets a response
			more := kmsg.ProduceRequestTopicPartition{Partition: 9, Records: oneBatch(t, 1_000_000)}
			large.Topics[0].Partitions = append(large.Topics[0].Partitions, more)
		}
		p.sendAsync(encode(1, produceTo(id, -1, oneBatch(t, 10)), large))
		synctest.Wait()
		h.replicas.Of("t", 0).Commit()
		if err := p.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		p.expect(1)
		synctest.Wait()
		h.replicas.Of("t", 0).Commit()
		p.expect(2)
	})
}
