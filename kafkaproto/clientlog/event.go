package clientlog

import (
	"hash/maphash"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Length limits for logged text. nameBytesMax is the longest topic name that Kafka allows.
const (
	nameBytesMax  = 249
	causeBytesMax = 1000
)

// None is the Partition or Record of an event that does not concern a specific one.
const None = -1

// Client identifies the sender of a request.
type Client struct {
	ID      string // the client ID; may be empty
	Address string // the client's host
}

// Resource identifies the subject of an event. The zero value means record 0 of partition 0; use
// NoResource for no subject.
type Resource struct {
	// Kind is the resource type, such as "group". Empty means a topic.
	Kind string
	Name string
	// Partition and Record may be None. Record is an index within the batch.
	Partition int32
	Record    int
}

// NoResource is the Resource of an event about an entire request or connection.
var NoResource = Resource{Partition: None, Record: None}

// Event is an entry for the client log.
type Event struct {
	Level   zapcore.Level
	Message string // the log message; constant for similar events
	Client
	// Principal and Listener are set only in the events of the audit log.
	Principal, Listener string
	API                 string
	Resource
	Code  string // Kafka's name of the error
	Cause string // a human-readable explanation
}

// sanitized returns e with truncated and escaped copies of its client-supplied strings, so that it
// does not keep a request's memory alive.
func (e Event) sanitized() Event {
	e.ID, e.Address = Sanitize(e.ID, nameBytesMax), Sanitize(e.Address, nameBytesMax)
	e.Name, e.Cause = Sanitize(e.Name, nameBytesMax), Sanitize(e.Cause, causeBytesMax)
	e.Principal = Sanitize(e.Principal, nameBytesMax)
	return e
}

var seed = maphash.MakeSeed()

// kind returns a hash that is equal for events that are summarized together. It ignores digits in
// the cause, because records rejected for the same reason differ in their index or timestamp.
func (e *Event) kind() uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	for _, part := range [...]string{
		e.Message, e.ID, e.Address, e.Principal, e.Listener, e.API, e.Kind, e.Name, e.Code,
	} {
		_, _ = h.WriteString(part) // Writing to a hash cannot fail.
		_ = h.WriteByte(0)
	}
	for i := range len(e.Cause) {
		if c := e.Cause[i]; c < '0' || c > '9' {
			_ = h.WriteByte(c)
		}
	}
	return h.Sum64()
}

// fields returns the log fields of e, omitting unset values.
func (e *Event) fields(times int64) []zap.Field {
	var fields []zap.Field
	text := func(key, value string) {
		if value != "" {
			fields = append(fields, zap.String(key, value))
		}
	}
	text("api", e.API)
	if e.Kind == "" {
		text("topic", e.Name)
	} else {
		text(e.Kind, e.Name)
	}
	if e.Partition >= 0 {
		fields = append(fields, zap.Int32("partition", e.Partition))
	}
	if e.Record >= 0 {
		fields = append(fields, zap.Int("record", e.Record))
	}
	text("code", e.Code)
	text("cause", e.Cause)
	text("client", e.ID)
	text("address", e.Address)
	if times > 1 {
		fields = append(fields, zap.Int64("times", times))
	}
	return fields
}

// Sanitize truncates client-supplied text to bytesMax bytes and escapes unprintable characters. The
// log encoder adds the quotes.
func Sanitize(s string, bytesMax int) string {
	rest := ""
	if len(s) > bytesMax {
		cut := bytesMax
		for cut > bytesMax-utf8.UTFMax && !utf8.RuneStart(s[cut]) {
			cut--
		}
		s, rest = s[:cut], "..."
	}
	if isPrintable(s) {
		return strings.Clone(s) + rest
	}
	quoted := strconv.Quote(s)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`) + rest
}

func isPrintable(s string) bool {
	isOther := func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }
	return !strings.ContainsFunc(s, isOther)
}
