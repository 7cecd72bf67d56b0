package deadletter

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// The headers of a dead letter. All values are text.
const (
	headerPrefix    = "__dlq.errors."
	HeaderTopic     = headerPrefix + "topic"
	HeaderPartition = headerPrefix + "partition"
	HeaderOffset    = headerPrefix + "offset"
	HeaderGroup     = headerPrefix + "group"
	HeaderCount     = headerPrefix + "delivery.count"
	HeaderMessage   = headerPrefix + "message"
	// HeaderOmitted explains why a dead letter does not contain the original record. HeaderTopicID
	// then identifies the source topic, whose name may be reused. Kafka has neither header.
	HeaderTopicID = headerPrefix + "topic.id"
	HeaderOmitted = headerPrefix + "record.omitted"
	// HeaderReason is the worker's explanation of the last failure. Kafka does not have it either.
	HeaderReason = headerPrefix + "reason"
	// HeaderBaseline holds Letter.Baseline, unless that is zero. A redriven job that is older than
	// the baseline keeps it. Kafka does not have it either.
	HeaderBaseline = headerPrefix + "baseline"
)

// Kafka's values for HeaderMessage.
const (
	// These texts are part of the protocol and must not be reworded.
	Rejected  = "Offset rejected by client."
	Exhausted = "Offset delivery count exceeded the threshold."
)

// idPrefix starts every message ID that this package generates.
const idPrefix = "chronos-dlq-"

// ID derives the message ID of a dead letter or a redriven record from the values that identify it.
func ID(parts ...any) string {
	digest := sha256.New()
	for _, part := range parts {
		text := fmt.Sprint(part)
		fmt.Fprintf(digest, "%d:%s", len(text), text)
	}
	return fmt.Sprintf("%s%x", idPrefix, digest.Sum(nil)[:16])
}

// TopicID formats a topic ID as Kafka's tools do.
func TopicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// Letter is the metadata of a dead letter: the record's origin, its delivery count and the cause of
// the failure.
type Letter struct {
	Group, Topic string
	Partition    int32
	Offset       batch.Offset
	Count        int16
	Message      string
	Reason       string // empty if it is unknown
	// Omitted explains why the original record is not included. It is empty if the record is included.
	Omitted string
	TopicID string // used only if Omitted is set
	// Baseline is the position up to which the group ignored cutoffs when the job died. The dead job
	// keeps it through later resets, which replay only the original record.
	Baseline entry.Position
}

// Fields builds the dead-letter record for a job. It ignores j if Omitted is set.
func (l *Letter) Fields(j *Job, id string, now batch.UnixMs) batch.RecordFields {
	if l.Omitted != "" {
		j = &Job{}
	}
	f := Copy(j, id, now)
	add := func(name, value string) {
		f.Headers = append(f.Headers, batch.Header{Key: name, Value: append([]byte{}, value...)})
	}
	add(HeaderTopic, l.Topic)
	add(HeaderPartition, strconv.Itoa(int(l.Partition)))
	add(HeaderOffset, strconv.FormatInt(int64(l.Offset), 10))
	add(HeaderGroup, l.Group)
	add(HeaderCount, strconv.Itoa(int(l.Count)))
	add(HeaderMessage, l.Message)
	if l.Reason != "" {
		add(HeaderReason, l.Reason)
	}
	if baseline := entry.Later(l.Baseline, j.Baseline); baseline != (entry.Position{}) {
		add(HeaderBaseline, baseline.String())
	}
	if l.Omitted != "" {
		add(HeaderOmitted, l.Omitted)
		add(HeaderTopicID, l.TopicID)
	}
	return f
}

// Copy prepares j, an original record or a dead letter, for another topic and gives it the message
// ID id. The result aliases j, and has the same options. Copy removes the dead-letter headers, and
// the control headers that the destination would act on. It keeps the producer's message ID only if
// j is marked as already accepted, because the destination then ignores that ID.
func Copy(j *Job, id string, now batch.UnixMs) batch.RecordFields {
	r, isAccepted := j.Record, false
	_ = r.EachHeader(func(name, _ []byte) bool { // The headers of a stored record are valid.
		isAccepted = batch.IsAcceptedHeader(name)
		return !isAccepted
	})
	controls := batch.ControlNames{NoMessageIDs: isAccepted}
	f := batch.RecordFields{TimestampMs: now, Key: r.Key, Value: r.Value}
	_ = r.EachHeader(func(name, value []byte) bool {
		isOurs := bytes.HasPrefix(name, []byte(headerPrefix)) ||
			string(name) == batch.HeaderMessageID && bytes.HasPrefix(value, []byte(idPrefix))
		if !isOurs && !controls.Match(name) {
			f.Headers = append(f.Headers, batch.Header{Key: string(name), Value: value})
		}
		return true
	})
	if j.isPlain {
		f.Headers = append(f.Headers, batch.Header{Key: HeaderPlain, Value: []byte("true")})
	}
	f.Headers = append(f.Headers, batch.Header{Key: batch.HeaderMessageID, Value: []byte(id)})
	return f
}

// uncompressedBytesMax is a little more than a topic accepts by default.
const uncompressedBytesMax = 1<<20 + 64<<10

// Pack builds a batch of dead letters or of redriven records. It compresses a large one, because a
// record may have been accepted with a hundredth of its size. Every consumer can read gzip.
func Pack(builder *batch.Builder) (batch.Batch, error) {
	b, err := builder.Build(nil)
	if err != nil || len(b) <= uncompressedBytesMax {
		return b, err
	}
	return batch.Recompress(b, compression.Gzip, 0, len(b))
}

// Read decodes the dead-letter headers of r. It returns false if r is not a dead letter.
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
	count, _ := strconv.ParseUint(values[HeaderCount], 10, 15) // The count is only displayed.
	l = Letter{
		Group: values[HeaderGroup], Topic: values[HeaderTopic], Partition: int32(partition),
		Offset: batch.Offset(offset), Count: int16(count), Message: values[HeaderMessage],
		Omitted: values[HeaderOmitted], TopicID: values[HeaderTopicID], Reason: values[HeaderReason],
	}
	if text, ok := values[HeaderBaseline]; ok {
		l.Baseline, _ = entry.ParsePosition([]byte(text)) // Without one, all cutoffs apply.
	}
	return l, badPartition == nil && badOffset == nil && l.Topic != ""
}
