package push

import (
	"bytes"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
)

// traceContext returns the values of traceparent and tracestate that continue the record's trace,
// or empty strings. The worker records no span, so the producer's span stays the parent.
func traceContext(headers []kgo.RecordHeader) (parent, state string) {
	var lastParent, lastState []byte
	for _, h := range headers {
		if strings.EqualFold(h.Key, "traceparent") {
			lastParent = bytes.TrimSpace(h.Value)
		} else if strings.EqualFold(h.Key, "tracestate") {
			lastState = h.Value
		}
	}
	return record.TraceContext(lastParent, lastState)
}
