package kafkaproto

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
)

// stall announces a frame of n bytes, but sends only its first sent bytes.
func (h *harness) stall(key int16, n, sent int) {
	raw := binary.BigEndian.AppendUint32(nil, uint32(n))
	raw = binary.BigEndian.AppendUint16(raw, uint16(key))
	raw = append(raw, 0, 9, 0, 0, 0, 1)
	raw = append(raw, make([]byte, max(sent-8, 0))...)
	p := h.dial()
	// The goroutine exits when the write completes or the server closes the connection.
	go func() { _, _ = p.Write(raw) }()
}

// victim acts as a well-behaved new client with requests and responses of all sizes. It returns the
// total time taken.
func (h *harness) victim(id [16]byte) (waited time.Duration) {
	h.t.Helper()
	began := time.Now()
	h.expectServing("beside greedy clients")
	for _, size := range []int{100, 50_000, 1_000_000, 3_000_000} {
		p := h.dial()
		p.sendAsync(encode(1, produceTo(id, -1, oneBatch(h.t, size))))
		p.expect(1)
		_ = p.Close()
	}
	p := h.dial()
	p.send(1, fetchFrom(id, 0, 0))
	if body := p.expect(1); len(body) < batch.HeaderBytes {
		h.t.Errorf("the victim reads %d bytes", len(body))
	}
	p.send(2, describeGroup("large"))
	if body := p.expect(2); len(body) < 1<<20 {
		h.t.Errorf("the description of the large group has only %d bytes", len(body))
	}
	_ = p.Close()
	return time.Since(began)
}

func describeGroup(name string) kmsg.Request {
	r := kmsg.NewPtrDescribeGroupsRequest()
	r.Version, r.Groups = 5, []string{name}
	return r
}

// A client that stalls within a frame is charged only for the bytes it has sent, and delays no
// other client. If stalled clients exhaust a pool, those with the greatest lag are evicted.
func TestStalledSenders(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		name    string
		key     int16
		n, sent int
		clients int
		waits   time.Duration // the victim's maximum wait
	}{
		{"announced fetches of 65,000 bytes", 1, 65_000, 20, 500, 0},
		{"announced produce requests of 100 MiB", produceKey, 100 << 20, 20, 500, 0},
		{"one in the middle of a request of 1 MB", 3, 1_000_000, 500_000, 1, 0},
		{"producers in the middle of 1 MB", produceKey, 1_000_000, 500_000, 14, 0},
		{"most of small requests", 1, 65_000, 64_000, 500, 3 * (contendedLagMax + evictInterval)},
		{"most of 1 MB", produceKey, 1_000_000, 990_000, 60, contendedLagMax + evictInterval},
		{"most of 30 MB", produceKey, 30_000_000, 29_000_000, 4, 2 * (contendedLagMax + evictInterval)},
	} {
		core, seen := observer.New(zap.InfoLevel)
		inBubble(t, Options{Logger: zap.New(core)}, func(t *testing.T, h *harness) {
			id := h.topic("t")
			for range c.clients {
				h.stall(c.key, c.n, c.sent)
			}
			synctest.Wait()
			if held := h.server.Metrics().RequestMemoryBytes; held > int64(c.clients)*int64(bufferBytes(c.sent)) {
				t.Errorf("%s: %d bytes are charged", c.name, held)
			}
			if waited := h.victim(id); waited > c.waits {
				t.Errorf("%s: the victim waits %v", c.name, waited)
			}
			<-time.After(frameLagMax)
			synctest.Wait()
			if m := h.server.Metrics(); m.Connections != 0 || m.RequestMemoryBytes != 0 {
				t.Errorf("%s: %d connections hold %d bytes", c.name, m.Connections, m.RequestMemoryBytes)
			}
		})
		closed := seen.FilterMessage("connection closed").AllUntimed()
		if len(closed) == 0 {
			t.Errorf("%s: no closed connection was logged", c.name)
			continue
		}
		if cause, _ := closed[0].ContextMap()["cause"].(string); !strings.Contains(cause, "behind 256 KiB/s") {
			t.Errorf("%s: the log says %q", c.name, cause)
		}
	}
}

// A large frame is aborted if it arrives below the minimum rate, and is served if it arrives
// slightly faster, however long that takes. An ordinary 1 MB request is served even at the rate of
// a mobile link.
func TestSlowSender(t *testing.T) {
	for _, c := range []struct {
		bytesPerSecond, bytes int
		served                bool
	}{{100 << 10, 30_000_000, false}, {300 << 10, 30_000_000, true}, {40 << 10, 1_000_000, true}} {
		inBubble(t, Options{}, func(t *testing.T, h *harness) {
			id := h.topic("t")
			p := h.dial()
			raw := encode(1, produceTo(id, -1, oneBatch(t, c.bytes)))
			began, err := time.Now(), error(nil)
			for sent := 0; sent < len(raw) && err == nil; sent += c.bytesPerSecond {
				_, err = p.Write(raw[sent:min(len(raw), sent+c.bytesPerSecond)])
				<-time.After(time.Second)
			}
			if took := time.Since(began); (err == nil) != c.served || !c.served && took > time.Minute {
				t.Errorf("at %d bytes a second: %v after %v", c.bytesPerSecond, err, took)
			}
			if c.served {
				p.expect(1)
			}
		})
	}
}

// Clients that request large responses and never read them stay within the response budget, and do
// not delay other clients for long.
func TestUnreadResponses(t *testing.T) {
	const memory = 64 << 20
	for name, request := range map[string]func(large [16]byte) kmsg.Request{
		"groups": func([16]byte) kmsg.Request { return describeGroup("large") },
		"records": func(large [16]byte) kmsg.Request {
			r := fetchFrom(large, 0, 0)
			r.MaxBytes, r.Topics[0].Partitions[0].PartitionMaxBytes = 50<<20, 50<<20
			return r
		},
	} {
		inBubble(t, Options{ResponseMemoryBytes: memory}, func(t *testing.T, h *harness) {
			id, large := h.topic("t"), h.topic("large")
			megabyte := batch.Batch(oneBatch(t, 1_000_000))
			for range 12 {
				h.replicas.Of("large", 0).Put(megabyte)
			}
			for range 100 {
				h.dial().send(1, request(large))
			}
			synctest.Wait()
			if held := h.server.Metrics().ResponseMemoryBytes; held < memory/8 || held > memory {
				t.Errorf("%s: %d bytes are charged for unread responses", name, held)
			}
			waited := h.victim(id)
			if waited > 15*time.Second {
				t.Errorf("%s: the victim waits %v", name, waited)
			}
			m := h.server.Metrics()
			if waited > 0 && m.PeersTooSlow == 0 || m.ResponseMemoryBytes > memory {
				t.Errorf("%s: %d clients were evicted; %d bytes are charged", name, m.PeersTooSlow, m.ResponseMemoryBytes)
			}
		})
	}
}

// roundTrip sends a request, discards the response and returns its size.
func roundTrip(t *testing.T, client net.Conn, request []byte) (bytes int) {
	t.Helper()
	if _, err := client.Write(request); err != nil {
		t.Fatal(err)
	}
	length := make([]byte, lengthBytes)
	if _, err := io.ReadFull(client, length); err != nil {
		t.Fatal(err)
	}
	n, err := io.CopyN(io.Discard, client, int64(binary.BigEndian.Uint32(length)))
	if err != nil {
		t.Fatal(err)
	}
	return int(n)
}

// dialSmallBuffer connects with a fixed receive buffer. Linux would grow a fast reader's buffer to
// 32 MiB, which holds an entire response, so the server would not notice that the client stopped
// reading.
func dialSmallBuffer(t *testing.T, addr net.Addr) net.Conn {
	t.Helper()
	client, err := net.DialTCP("tcp", nil, addr.(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	if err := client.SetReadBuffer(256 << 10); err != nil {
		t.Fatal(err)
	}
	return client
}

// Responses grow as the client reads them, and the kernel accepts a large one in bursts of
// megabytes, seconds apart. Under memory pressure, a client that reads at four times the minimum
// rate must not be evicted for those pauses. A client that stops reading must be.
func TestMeasuredSteadyReader(t *testing.T) {
	seeds.Long(t)
	h := newHarness(t, Options{})
	defer func() { _ = h.server.Close() }()
	h.topic("large")
	for range 30 {
		h.replicas.Of("large", 0).Put(oneBatch(t, 1_000_000))
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	client := dialSmallBuffer(t, listener.Addr())
	served, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	h.listener.conns <- served
	image := h.replicas.Image().Topic("large")
	r := fetchFrom(image.ID, 0, 0)
	r.MaxBytes, r.Topics[0].Partitions[0].PartitionMaxBytes = 50<<20, 50<<20
	const stuckMax = time.Minute
	if err := client.SetDeadline(time.Now().Add(stuckMax)); err != nil {
		t.Fatal(err)
	}
	request := encode(1, r)
	for size, before := 0, 1<<20; size < 10<<20; before = size {
		size = roundTrip(t, client, request)
		if size <= before/2 || size > 2*before+1024 {
			t.Fatalf("a response of %d bytes follows one of %d", size, before)
		}
	}
	if _, err := client.Write(request); err != nil {
		t.Fatal(err)
	}
	const pause = 50 * time.Millisecond
	buf := make([]byte, 4*peerBytesPerSecondMin*pause/time.Second)
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for began := time.Now(); time.Since(began) < 4*time.Second; <-tick.C {
		if _, err := io.ReadFull(client, buf); err != nil {
			t.Fatal(err)
		}
		h.server.evictSlow(h.server.responses.shared, 1)
		if h.server.Metrics().PeersTooSlow > 0 {
			t.Fatalf("evicted after %v", time.Since(began))
		}
	}
	for began := time.Now(); h.server.Metrics().PeersTooSlow == 0; <-tick.C {
		if time.Since(began) > 10*contendedLagMax {
			t.Fatal("the client stopped reading but was not evicted")
		}
		h.server.evictSlow(h.server.responses.shared, 1)
	}
}

// Many consumers, each above the minimum rate, hold all fetch memory and wait for more. A request
// of another API must still be served immediately.
func TestSmallResponsesDoNotWaitForFetches(t *testing.T) {
	inBubble(t, Options{ResponseMemoryBytes: 64 << 20}, func(t *testing.T, h *harness) {
		large := h.topic("large")
		for range 12 {
			h.replicas.Of("large", 0).Put(oneBatch(t, 1_000_000))
		}
		request := kmsg.NewPtrMetadataRequest()
		request.Version = 12
		for i := range 200 {
			name := fmt.Sprint("topic-", i)
			h.topic(name)
			topic := kmsg.NewMetadataRequestTopic()
			topic.Topic = &name
			request.Topics = append(request.Topics, topic)
		}
		r := fetchFrom(large, 0, 0)
		r.MaxBytes, r.Topics[0].Partitions[0].PartitionMaxBytes = 50<<20, 50<<20
		for range 60 {
			p := h.dial()
			defer func() {
				_ = p.Close()
				<-time.After(100 * time.Millisecond) // let the reading goroutine exit
			}()
			p.send(1, r)
			// The goroutine exits when the test closes the connection.
			go func() {
				buf := make([]byte, 2*peerBytesPerSecondMin/10)
				for {
					if _, err := io.ReadFull(p, buf); err != nil {
						return
					}
					<-time.After(100 * time.Millisecond)
				}
			}()
		}
		<-time.After(time.Second)
		began := time.Now()
		p := h.dial()
		p.send(1, request)
		if body := p.expect(1); len(body) < 8<<10 {
			t.Errorf("the response has only %d bytes", len(body))
		}
		if waited := time.Since(began); waited > 0 {
			t.Errorf("Metadata waited %v for the consumers; %d of them were evicted", waited, h.server.Metrics().PeersTooSlow)
		}
	})
}
