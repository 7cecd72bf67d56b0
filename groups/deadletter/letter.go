package deadletter

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
)

// The headers of a letter. All values are text.
const (
	headerPrefix    = "__dlq.errors."
	HeaderTopic     = headerPrefix + "topic"
	HeaderPartition = headerPrefix + "partition"
	HeaderOffset    = headerPrefix + "offset"
	HeaderGroup     = headerPrefix + "group"
	HeaderCount     = headerPrefix + "delivery.count"
	HeaderMessage   = headerPrefix + "message"
	// HeaderOmitted says why a letter does not have its record, and HeaderTopicID then in which topic
	// of that name it is. Kafka has no such headers.
	HeaderTopicID = headerPrefix + "topic.id"
	HeaderOmitted = headerPrefix + "record.omitted"
)

// Kafka's words for why a record has died.
const (
	// These texts are part of the protocol and must not be reworded.
	Rejected  = "Offset rejected by client."
	Exhausted = "Offset delivery count exceeded the threshold."
)

// idPrefix begins the message ids that this package makes.
const idPrefix = "chronos-dlq-"

// ID returns the message id of a letter, or of a record that is sent back, from all that makes it
// the one that it is.
func ID(parts ...any) string {
	digest := sha256.New()
	for _, part := range parts {
		text := fmt.Sprint(part)
		fmt.Fprintf(digest, "%d:%s", len(text), text)
	}
	return fmt.Sprintf("%s%x", idPrefix, digest.Sum(nil)[:16])
}

// TopicID writes one as Kafka's tools do.
func TopicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// Letter says from where a record is, and how often and why it has failed.
type Letter struct {
	Group, Topic string
	Partition    int32
	Offset       batch.Offset
	Count        int16
	Message      string
	// Omitted is why the record itself is not in it; empty if it is.
	Omitted string
	TopicID string // counts only then
}

// Fields returns the letter as a record. r is not looked at if it is omitted.
func (l *Letter) Fields(r batch.Record, id string, now batch.UnixMs) batch.RecordFields {
	if l.Omitted != "" {
		r = batch.Record{}
	}
	f := Copy(r, id, now)
	add := func(name, value string) {
		f.Headers = append(f.Headers, batch.Header{Key: name, Value: append([]byte{}, value...)})
	}
	add(HeaderTopic, l.Topic)
	add(HeaderPartition, strconv.Itoa(int(l.Partition)))
	add(HeaderOffset, strconv.FormatInt(int64(l.Offset), 10))
	add(HeaderGroup, l.Group)
	add(HeaderCount, strconv.Itoa(int(l.Count)))
	add(HeaderMessage, l.Message)
	if l.Omitted != "" {
		add(HeaderOmitted, l.Omitted)
		add(HeaderTopicID, l.TopicID)
	}
	return f
}

// Copy returns a record, or the one in a letter, for another topic, under a message id. It aliases
// r. Headers that would be orders there are left out; the producer's own message id stays where it
// is known as a copy's.
func Copy(r batch.Record, id string, now batch.UnixMs) batch.RecordFields {
	hasCounted := false
	_ = r.EachHeader(func(name, _ []byte) bool { // Those of a stored record are sound.
		hasCounted = batch.IsAcceptedHeader(name)
		return !hasCounted
	})
	orders := batch.ControlNames{NoMessageIDs: hasCounted}
	f := batch.RecordFields{TimestampMs: now, Key: r.Key, Value: r.Value}
	_ = r.EachHeader(func(name, value []byte) bool {
		isOurs := bytes.HasPrefix(name, []byte(headerPrefix)) ||
			string(name) == batch.HeaderMessageID && bytes.HasPrefix(value, []byte(idPrefix))
		if !isOurs && !orders.Match(name) {
			f.Headers = append(f.Headers, batch.Header{Key: string(name), Value: value})
		}
		return true
	})
	f.Headers = append(f.Headers, batch.Header{Key: batch.HeaderMessageID, Value: []byte(id)})
	return f
}

// Read returns the letter that a record is; false if it is none.
func Read(r batch.Record) (l Letter, ok bool) {
	values := map[string]string{}
	_ = r.EachHeader(func(name, value []byte) bool {
		if strings.HasPrefix(string(name), headerPrefix) {
			values[string(name)] = string(value)
		}
		return true
	})
	partition, badPartition := strconv.ParseUint(values[HeaderPartition], 10, 31)
	offset, badOffset := strconv.ParseUint(values[HeaderOffset], 10, 63)
	count, _ := strconv.ParseUint(values[HeaderCount], 10, 15) // It is only shown.
	l = Letter{
		Group: values[HeaderGroup], Topic: values[HeaderTopic], Partition: int32(partition),
		Offset: batch.Offset(offset), Count: int16(count), Message: values[HeaderMessage],
		Omitted: values[HeaderOmitted], TopicID: values[HeaderTopicID],
	}
	return l, badPartition == nil && badOffset == nil && l.Topic != ""
}
