package kafkaproto

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// hold sets a quota for all clients, or all addresses.
func (h *harness) hold(kind, quota string, value float64) {
	h.t.Helper()
	change := metadata.SetQuotas{Owner: map[string]*string{kind: nil}, Set: map[string]*float64{quota: &value}}
	if err := h.replicas.ChangeQuotas(change, false); err != nil {
		h.t.Fatal(err)
	}
}

// readAnswer decodes an answer whose header ends with tags.
func readAnswer[R kmsg.Response](t *testing.T, body []byte, r R) R {
	t.Helper()
	r.SetVersion(13)
	if err := r.ReadFrom(body[1:]); err != nil {
		t.Fatal(err)
	}
	return r
}

// TestProducersAreHeldToTheirRate: a producer that is beyond its quota is told so with its answer,
// and not read for that long. What it has sent is stored all the same.
func TestProducersAreHeldToTheirRate(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		id := h.topic("t")
		h.hold(metadata.QuotaClientID, metadata.QuotaProduced, 1000)
		p := h.dial()
		began := time.Now()
		request := produceTo(id, -1, oneBatch(t, 20_000))
		size := len(encode(1, request)) - lengthBytes
		p.send(1, request)
		told := readAnswer(t, p.expect(1), kmsg.NewPtrProduceResponse()).ThrottleMillis
		want := time.Duration(size-10_000) * time.Millisecond
		if got := time.Duration(told) * time.Millisecond; got != want {
			t.Errorf("told to keep silent for %v, want %v", got, want)
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("the answer took %v", took)
		}
		p.send(2, apiVersions())
		p.expect(2)
		if took := time.Since(began); took != want {
			t.Errorf("the next request was answered after %v, want %v", took, want)
		}
		if m := h.server.Metrics(); m.Throttled != 1 || m.ThrottledTime != want {
			t.Errorf("throttled %d times for %v", m.Throttled, m.ThrottledTime)
		}
		if stored := h.replicas.Of("t", 0).HighWatermark(); stored != 1 {
			t.Errorf("%d records are stored", stored)
		}
	})
}

// TestConsumersAreHeldToTheirRate: an answer has no more than ten seconds' worth, and one batch.
func TestConsumersAreHeldToTheirRate(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		id := h.topic("t")
		for range 10 {
			h.replicas.Of("t", 0).Put(oneBatch(t, 4000))
		}
		h.hold(metadata.QuotaClientID, metadata.QuotaFetched, 1000)
		p := h.dial()
		began, offset := time.Now(), int64(0)
		for number := int32(1); offset < 10; number++ {
			p.send(number, fetchFrom(id, offset, 1000))
			r := readAnswer(t, p.expect(number), kmsg.NewPtrFetchResponse())
			records := len(r.Topics[0].Partitions[0].RecordBatches)
			if records > 10_000 {
				t.Errorf("an answer has %d bytes of records", records)
			}
			offset += int64(records / 4000)
		}
		p.send(100, apiVersions())
		p.expect(100)
		if took := time.Since(began); took < 30*time.Second || took > 32*time.Second {
			t.Errorf("40 kB came in %v, want 30 s beyond what comes at once", took)
		}
	})
}

// TestStreamedAnswersCountInFull: records that are read while they are sent are booked like those
// that were in the answer from the start.
func TestStreamedAnswersCountInFull(t *testing.T) {
	const rate, atOnce = 200_000, 2_000_000 // ten seconds' worth: one answer, and not two
	whileStreaming(t, [][]int{repeated(5, 300_000)}, func(t *testing.T, s *streaming) {
		p, limit := s.eager(), float64(rate)
		if err := s.m.ChangeQuotas(metadata.SetQuotas{
			Owner: map[string]*string{metadata.QuotaClientID: nil},
			Set:   map[string]*float64{metadata.QuotaFetched: &limit},
		}, false); err != nil {
			t.Fatal(err)
		}
		first, second := p.fetch(s.request(13, 0)), p.fetch(s.request(13, 0))
		taken := len(first.AppendTo(nil)) + len(second.AppendTo(nil))
		if taken < 2*len(s.stored[0]) {
			t.Fatalf("two answers have %d bytes, the partition %d", taken, len(s.stored[0]))
		}
		want := time.Duration(taken-atOnce) * time.Second / rate
		told := time.Duration(second.ThrottleMillis) * time.Millisecond
		if first.ThrottleMillis != 0 || (told-want).Abs() > time.Millisecond {
			t.Errorf("told to keep silent for %d ms, then %v; want 0, then %v", first.ThrottleMillis, told, want)
		}
		began := time.Now()
		p.send(2, apiVersions())
		p.expect(2)
		if took := time.Since(began); (took - want).Abs() > time.Millisecond {
			t.Errorf("the next request was answered after %v, want %v", took, want)
		}
	})
}

// TestTopicsAreMadeAtTheirRate: who is beyond it gets THROTTLING_QUOTA_EXCEEDED, or only waits if it
// is too old to know that.
func TestTopicsAreMadeAtTheirRate(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		h.hold(metadata.QuotaClientID, metadata.QuotaMutations, 1)
		create := func(version int16, name string, partitions int32) *kmsg.CreateTopicsResponse {
			t.Helper()
			p := h.dial()
			r := kmsg.NewPtrCreateTopicsRequest()
			r.Version = version
			topic := kmsg.NewCreateTopicsRequestTopic()
			topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, partitions, 1
			r.Topics = append(r.Topics, topic)
			p.send(1, r)
			out := kmsg.NewPtrCreateTopicsResponse()
			out.Version = version
			if err := out.ReadFrom(p.expect(1)[version/5:]); err != nil { // tagged from version 5 on
				t.Fatal(err)
			}
			_ = p.Close()
			return out
		}
		for _, c := range []struct {
			version    int16
			name       string
			partitions int32
			code       int16
			throttle   int32
		}{
			{7, "a", 15, 0, 5000},
			{7, "a", 15, 36, 0}, // What is there already costs nothing.
			{7, "b", 1, 89, 5000},
			{4, "b", 1, 0, 6000},
		} {
			got := create(c.version, c.name, c.partitions)
			if got.Topics[0].ErrorCode != c.code || got.ThrottleMillis != c.throttle {
				t.Errorf("%s in version %d: code %d, throttled for %d ms; want %d, %d", c.name, c.version,
					got.Topics[0].ErrorCode, got.ThrottleMillis, c.code, c.throttle)
			}
		}
	})
}

// TestConnectionsComeAtTheirRate: one too many is closed, once the next may come.
func TestConnectionsComeAtTheirRate(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		h.hold(metadata.QuotaIP, metadata.QuotaConnections, 1)
		one, other := net.IPv4(10, 0, 0, 1), net.IPv4(10, 0, 0, 2)
		for range 10 {
			p := h.dialFrom(one)
			p.send(1, apiVersions())
			p.expect(1)
		}
		began := time.Now()
		h.dialFrom(one).expectClosed("the eleventh in a second")
		if took := time.Since(began); took != time.Second {
			t.Errorf("it was closed after %v, want 1s", took)
		}
		p := h.dialFrom(other)
		p.send(1, apiVersions())
		p.expect(1)
	})
}

// TestStopDoesNotWaitForTheThrottled: a server goes down while clients keep silent.
func TestStopDoesNotWaitForTheThrottled(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		id := h.topic("t")
		h.hold(metadata.QuotaClientID, metadata.QuotaProduced, 1)
		p := h.dial()
		p.send(1, produceTo(id, -1, oneBatch(t, 1000)))
		p.expect(1)
		p.sendAside(encode(2, apiVersions()))
		synctest.Wait()
		began := time.Now()
		if err := h.server.Drain(t.Context()); err != nil || time.Since(began) != 0 {
			t.Errorf("drain: %v, after %v", err, time.Since(began))
		}
		p.expectClosed("the server is gone")
	})
}
