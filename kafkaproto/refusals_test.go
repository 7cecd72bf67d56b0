package kafkaproto

import (
	"encoding/binary"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// When the server closes a connection instead of responding, it logs the cause.
func TestClosedConnectionsAreLogged(t *testing.T) {
	unserved := kmsg.NewPtrMetadataRequest()
	unserved.Version = 99
	silent := kmsg.NewPtrProduceRequest()
	silent.Version, silent.Acks = 9, 0
	silent.Topics = []kmsg.ProduceRequestTopic{{
		Topic: "no", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: []byte{1}}},
	}}
	format := kmsg.NewRequestFormatter(kmsg.FormatterClientID("shop"))
	for _, c := range []struct {
		name   string
		bytes  []byte
		client any
		cause  string
	}{
		{"no frame", []byte("GET / HTTP/1.1\r\n\r\n"), nil, "invalid request frame"},
		{"version", format.AppendRequest(nil, unserved, 1), "shop", "Metadata version 99"},
		{"acks 0", format.AppendRequest(nil, silent, 1), "shop", "acks is 0"},
		{"API", unknownAPI("shop"), "shop", "API key 4000"},
	} {
		core, seen := observer.New(zap.InfoLevel)
		inBubble(t, Options{Logger: zap.New(core)}, func(t *testing.T, h *harness) {
			p := h.dial()
			// The goroutine exits when the write completes or the server closes the connection.
			go func() { _, _ = p.Write(c.bytes) }()
			p.expectClosed(c.name)
			synctest.Wait()
		})
		closed := seen.FilterMessage("connection closed").AllUntimed()
		if len(closed) != 1 {
			t.Errorf("%s: the log has %v", c.name, seen.AllUntimed())
			continue
		}
		f := closed[0].ContextMap()
		if cause, _ := f["cause"].(string); f["client"] != c.client || !strings.Contains(cause, c.cause) {
			t.Errorf("%s: the log has %v", c.name, f)
		}
	}
}

// unknownAPI returns a request frame with an unknown API key.
func unknownAPI(client string) []byte {
	body := []byte{0x0f, 0xa0, 0, 0, 0, 0, 0, 1}
	body = binary.BigEndian.AppendUint16(body, uint16(len(client)))
	body = append(body, client...)
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}
