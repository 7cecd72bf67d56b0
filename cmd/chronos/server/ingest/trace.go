package ingest

import (
	"net/http"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/log/batch"
)

// Trace is the W3C trace context of a request, as record headers.
type Trace []batch.Header

// TraceOf returns a request's trace context. As the standard says, it ignores an invalid one.
func TraceOf(h http.Header) (t Trace) {
	if len(h["Traceparent"]) != 1 {
		return nil
	}
	parent, state := record.TraceContext([]byte(h["Traceparent"][0]),
		[]byte(strings.Join(h["Tracestate"], ",")))
	if parent != "" {
		t = append(t, batch.Header{Key: "traceparent", Value: []byte(parent)})
	}
	if state != "" {
		t = append(t, batch.Header{Key: "tracestate", Value: []byte(state)})
	}
	return t
}

// Bytes returns an upper bound of what t adds to each record.
func (t Trace) Bytes() int { return headersBytes(t) }

// These bound the lengths and other small fields of an encoded record, and of one of its headers.
const recordFramingBytes, headerFramingBytes = 32, 10

func headersBytes(headers []batch.Header) (n int) {
	for _, h := range headers {
		n += headerFramingBytes + len(h.Key) + len(h.Value)
	}
	return n
}

// addTo gives t to each record that has no trace context. A record without room for it stays as it
// is, because turning on tracing must not make a request fail.
func (t Trace) addTo(records []Record, bytesMax int64) {
	isOwn := func(h batch.Header) bool {
		return strings.EqualFold(h.Key, "traceparent") || strings.EqualFold(h.Key, "tracestate")
	}
	for i := 0; i < len(records) && len(t) > 0; i++ {
		r := &records[i]
		size := batch.HeaderBytes + recordFramingBytes + len(r.Key) + len(r.Value) +
			headersBytes(r.Headers) + t.Bytes()
		if int64(size) <= bytesMax && !slices.ContainsFunc(r.Headers, isOwn) {
			r.Headers = append(r.Headers, t...)
		}
	}
}
