package kafkaproto

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
)

// syncOf returns a SyncGroup request with an assignment of the given size.
func syncOf(bytes int) kmsg.Request {
	return &kmsg.SyncGroupRequest{Version: 4, Group: "g", GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
		{MemberID: "m", MemberAssignment: make([]byte, bytes)},
	}}
}

// sendWhole writes raw with one write, so that the server finds the header behind the length.
func (p *peer) sendWhole(raw []byte) {
	// The goroutine exits when the write completes or the server closes the connection.
	go func() { _, _ = p.Write(raw) }()
}

// Group requests that are together larger than the budget are all served, a few at a time.
func TestLargeGroupRequestsShareTheBudget(t *testing.T) {
	const budget, size, clients = 16 << 20, 3 << 20, 12
	inBubble(t, Options{RequestMemoryBytes: budget}, func(t *testing.T, h *harness) {
		raw := encode(1, syncOf(size))
		var peers []*peer
		for range clients {
			p := h.dial()
			p.sendWhole(raw[:len(raw)-1])
			peers = append(peers, p)
		}
		synctest.Wait()
		if used := h.server.budget.inUse(); used < size || used > budget {
			t.Errorf("%d unfinished requests hold %d bytes; the budget is %d", clients, used, budget)
		}
		h.expectServing("beside large group requests")
		for _, p := range peers {
			p.sendWhole(raw[len(raw)-1:])
		}
		for _, p := range peers {
			p.expect(1)
		}
		synctest.Wait()
		if used := h.server.budget.inUse(); used != 0 {
			t.Errorf("%d bytes are still charged", used)
		}
	})
}

// A request above a limit closes the connection, and the log names the client and the limit.
func TestOversizedRequestsAreLogged(t *testing.T) {
	announce := func(r kmsg.Request, n uint32) []byte {
		raw := encode(1, r)
		binary.BigEndian.PutUint32(raw, n)
		return raw
	}
	manyOffsets := &kmsg.OffsetFetchRequest{Version: 6, Topics: []kmsg.OffsetFetchRequestTopic{
		{Topic: "t", Partitions: make([]int32, 800_000)},
	}}
	// kmsg refuses to encode this name, so the longest that it allows gets one more byte.
	longest := strings.Repeat("m", 32767)
	longName := bytes.Replace(encode(1, &kmsg.SyncGroupRequest{Version: 4, MemberID: longest}),
		[]byte("\x80\x80\x02m"), []byte("\x81\x80\x02mm"), 1)
	binary.BigEndian.PutUint32(longName, uint32(len(longName)-4))
	for cause, c := range map[string]struct {
		requestBytes int
		raw          []byte
	}{
		"key 0, the limit is 2097152 (--max-request-bytes)":  {2 << 20, announce(&kmsg.ProduceRequest{Version: 9}, 3<<20)},
		"key 14, the limit is 2097152 (--max-request-bytes)": {2 << 20, announce(syncOf(1), 2<<20+1)},
		"key 14, the limit is 33554432 (no flag":             {0, announce(syncOf(1), GroupRequestBytesMax+1)},
		"key 3, the limit is 1048576 (no flag":               {0, announce(metadataOf("t"), OtherRequestBytesMax+1)},
		"bytes of memory; the limit is 33554432":             {0, encode(1, manyOffsets)},
		"a string of more than 32767 bytes":                  {0, longName},
	} {
		core, seen := observer.New(zap.InfoLevel)
		inBubble(t, Options{Logger: zap.New(core), MaxRequestBytes: c.requestBytes}, func(t *testing.T, h *harness) {
			p := h.dial()
			p.sendWhole(c.raw)
			p.expectClosed(cause)
			synctest.Wait()
		})
		closed := seen.FilterMessage("connection closed").AllUntimed()
		if len(closed) != 1 {
			t.Fatalf("%s: the log has %v", cause, seen.AllUntimed())
		}
		f := closed[0].ContextMap()
		if got, _ := f["cause"].(string); f["client"] != "test" || !strings.Contains(got, cause) {
			t.Errorf("%s: the log has %v", cause, f)
		}
	}
}

// The larger limit of group requests applies only after the login.
func TestLargeGroupRequestNeedsALogin(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		p := s.connect(api.SASLPlaintext)
		p.sendWhole(encode(1, syncOf(loginFrameBytesMax)))
		p.expectClosed("before the login")
		s.expectFailures(api.SASLPlaintext, api.BadFrame, 1, "to 65536 bytes")
	})
}
