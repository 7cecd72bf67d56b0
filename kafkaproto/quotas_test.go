package kafkaproto

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// setDefaultQuota sets a quota for all client IDs or all addresses.
func (h *harness) setDefaultQuota(kind, quota string, value float64) {
	h.t.Helper()
	change := metadata.SetQuotas{Entity: map[string]*string{kind: nil}, Set: map[string]*float64{quota: &value}}
	if err := h.replicas.ChangeQuotas(change, false); err != nil {
		h.t.Fatal(err)
	}
}

// decodeResponse decodes a version 13 response, whose header ends with tagged fields.
func decodeResponse[R kmsg.Response](t *testing.T, body []byte, r R) R {
	t.Helper()
	r.SetVersion(13)
	if err := r.ReadFrom(body[1:]); err != nil {
		t.Fatal(err)
	}
	return r
}

// A producer that exceeds its quota gets a throttle time in its response, and is not read for that
// long. Its batch is still stored.
func TestProduceQuota(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		id := h.topic("t")
		h.setDefaultQuota(metadata.QuotaClientID, metadata.QuotaProduced, 1000)
		p := h.dial()
		began := time.Now()
		request := produceTo(id, -1, oneBatch(t, 20_000))
		size := len(encode(1, request)) - lengthBytes
		p.send(1, request)
		throttle := decodeResponse(t, p.expect(1), kmsg.NewPtrProduceResponse()).ThrottleMillis
		want := time.Duration(size-10_000) * time.Millisecond
		if got := time.Duration(throttle) * time.Millisecond; got != want {
			t.Errorf("throttle time is %v, want %v", got, want)
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("the response took %v", took)
		}
		p.send(2, apiVersions())
		p.expect(2)
		if took := time.Since(began); took != want {
			t.Errorf("the next request completed after %v, want %v", took, want)
		}
		if m := h.server.Metrics(); m.Throttled != 1 || m.ThrottledTime != want {
			t.Errorf("throttled %d times for %v", m.Throttled, m.ThrottledTime)
		}
		if stored := h.replicas.Of("t", 0).HighWatermark(); stored != 1 {
			t.Errorf("%d records are stored", stored)
		}
	})
}

// A fetch response holds at most ten seconds of quota, but at least one batch.
func TestFetchQuota(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		id := h.topic("t")
		for range 10 {
			h.replicas.Of("t", 0).Put(oneBatch(t, 4000))
		}
		h.setDefaultQuota(metadata.QuotaClientID, metadata.QuotaFetched, 1000)
		p := h.dial()
		began, offset := time.Now(), int64(0)
		for number := int32(1); offset < 10; number++ {
			p.send(number, fetchFrom(id, offset, 1000))
			r := decodeResponse(t, p.expect(number), kmsg.NewPtrFetchResponse())
			records := len(r.Topics[0].Partitions[0].RecordBatches)
			if records > 10_000 {
				t.Errorf("a response has %d bytes of records", records)
			}
			offset += int64(records / 4000)
		}
		p.send(100, apiVersions())
		p.expect(100)
		if took := time.Since(began); took < 30*time.Second || took > 32*time.Second {
			t.Errorf("40 kB took %v, want 30 s after the initial burst", took)
		}
	})
}

// Streamed records count against the quota just as buffered records do.
func TestFetchQuotaCountsStreamedRecords(t *testing.T) {
	const rate, burst = 200_000, 2_000_000 // the burst of ten seconds covers one response, but not two
	whileStreaming(t, [][]int{repeated(5, 300_000)}, func(t *testing.T, s *streaming) {
		p, limit := s.warmPeer(), float64(rate)
		if err := s.m.ChangeQuotas(metadata.SetQuotas{
			Entity: map[string]*string{metadata.QuotaClientID: nil},
			Set:    map[string]*float64{metadata.QuotaFetched: &limit},
		}, false); err != nil {
			t.Fatal(err)
		}
		first, second := p.fetch(s.request(13, 0)), p.fetch(s.request(13, 0))
		taken := len(first.AppendTo(nil)) + len(second.AppendTo(nil))
		if taken < 2*len(s.stored[0]) {
			t.Fatalf("two responses have %d bytes, the partition %d", taken, len(s.stored[0]))
		}
		want := time.Duration(taken-burst) * time.Second / rate
		throttle := time.Duration(second.ThrottleMillis) * time.Millisecond
		if first.ThrottleMillis != 0 || (throttle-want).Abs() > time.Millisecond {
			t.Errorf("throttle times are %d ms, then %v; want 0, then %v", first.ThrottleMillis, throttle, want)
		}
		began := time.Now()
		p.send(2, apiVersions())
		p.expect(2)
		if took := time.Since(began); (took - want).Abs() > time.Millisecond {
			t.Errorf("the next request completed after %v, want %v", took, want)
		}
	})
}

// A client that exceeds the mutation quota gets THROTTLING_QUOTA_EXCEEDED. Request versions that
// predate this code are only throttled.
func TestMutationQuota(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		h.setDefaultQuota(metadata.QuotaClientID, metadata.QuotaMutations, 1)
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
			{7, "a", 15, 36, 0}, // An existing topic uses no quota.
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

// A connection over the rate quota is closed, but only once the quota allows the next one.
func TestConnectionRateQuota(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		h.setDefaultQuota(metadata.QuotaIP, metadata.QuotaConnections, 1)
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

// Drain does not wait for throttle times to expire.
func TestStopDoesNotWaitForTheThrottled(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		id := h.topic("t")
		h.setDefaultQuota(metadata.QuotaClientID, metadata.QuotaProduced, 1)
		p := h.dial()
		p.send(1, produceTo(id, -1, oneBatch(t, 1000)))
		p.expect(1)
		p.sendAsync(encode(2, apiVersions()))
		synctest.Wait()
		began := time.Now()
		if err := h.server.Drain(t.Context()); err != nil || time.Since(began) != 0 {
			t.Errorf("drain: %v, after %v", err, time.Since(began))
		}
		p.expectClosed("the server is gone")
	})
}
