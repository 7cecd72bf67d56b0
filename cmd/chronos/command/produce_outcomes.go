package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

// outcome is what has become of a record that was passed to a client.
type outcome int

const (
	outcomeUnknown outcome = iota
	outcomeStored
	outcomeRefused
)

// refusals are the errors that a broker returns before it appends a batch. After any other error,
// such as a change of the leader, the batch may still be committed.
var refusals = []*kerr.Error{
	kerr.InvalidRecord, kerr.InvalidTimestamp, kerr.MessageTooLarge, kerr.RecordListTooLarge,
	kerr.PolicyViolation, kerr.UnsupportedCompressionType, kerr.InvalidTopicException,
	kerr.UnknownTopicOrPartition, kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed,
}

// attempt is one record of the input.
type attempt struct {
	where   origin
	record  *kgo.Record // nil once it is stored
	outcome outcome
	err     error
	number  int64 // its position among the records, from 1
}

// lineSpan is a sequence of records of one file that have the same outcome.
type lineSpan struct {
	origin
	last    int
	outcome outcome
}

// partitionContext lets a failure withdraw the records of one partition.
type partitionContext struct {
	context.Context
	cancel context.CancelCauseFunc
	// Up to this record number, a refusal may be that of a retry, after the record was stored.
	retriedUpTo int64
	isRefused   bool // the next rewind follows a refusal, and repeats nothing that may be stored
}

// outcomes tracks which lines of chronos produce are stored.
//
// A failure withdraws the later records of its own partition, which would overtake the failed ones.
// The other partitions finish, because kgo does not say whether it has sent a withdrawn record.
type outcomes struct {
	giveUp func(error) // ends the command

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		stored      []lineSpan // the start of the input, so that an endless input takes no memory
		rest        []*attempt // from the first record that is not stored
		partitions  map[int32]partitionContext
		added, acks int64
		lastAck     clock.UnixMs
	}
}

func (o *outcomes) add(r *kgo.Record, where origin) *attempt {
	a := &attempt{where: where, record: r}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.added++
	a.number, o.mu.rest = o.mu.added, append(o.mu.rest, a)
	return a
}

// OnProduceRecordPartitioned gives a record the context of its partition. kgo calls this hook with
// the partition locked, before it can send the record.
func (o *outcomes) OnProduceRecordPartitioned(r *kgo.Record, _ int32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.partitions == nil {
		o.mu.partitions = map[int32]partitionContext{}
	}
	p, ok := o.mu.partitions[r.Partition]
	if !ok {
		p.Context, p.cancel = context.WithCancelCause(r.Context)
		o.mu.partitions[r.Partition] = p
	}
	r.Context = p.Context
}

// Level implements kgo.Logger.
func (*outcomes) Level() kgo.LogLevel { return kgo.LogLevelDebug }

// Log notes that kgo retries a batch, after a lost response or a retriable error. No hook of kgo
// reports a retry. TestRefusedRetryHasAnUnknownOutcome checks that its log still does. Only
// the log shows either that records wait for a leader whose advertised address is wrong.
func (o *outcomes) Log(_ kgo.LogLevel, message string, pairs ...any) {
	if strings.HasPrefix(message, "produce request failed") {
		if wrong, ok := errors.AsType[*remote.AddressError](logged[error](pairs, "err")); ok {
			o.giveUp(wrong)
		}
	}
	isRefusal := message == "batch in a produce request failed" ||
		strings.HasPrefix(message, "batch errored with OUT_OF_ORDER_SEQUENCE_NUMBER")
	if !isRefusal && !strings.HasPrefix(message, "rewinding produce sequence") {
		return
	}
	index := logged[int32](pairs, "partition")
	o.mu.Lock()
	defer o.mu.Unlock()
	p, ok := o.mu.partitions[index]
	if !ok {
		return
	}
	if !p.isRefused && logged[int32](pairs, "rewind_from") != logged[int32](pairs, "rewind_to") {
		p.retriedUpTo = o.mu.added
	}
	p.isRefused = isRefusal
	o.mu.partitions[index] = p
}

// logged returns the value of a key in a log line of kgo, or the zero value.
func logged[T any](pairs []any, key string) (value T) {
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i] == key {
			value, _ = pairs[i+1].(T)
		}
	}
	return value
}

// settle records the client's result for a record.
func (o *outcomes) settle(a *attempt, err error, now clock.UnixMs) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil {
		a.outcome, a.record = outcomeStored, nil
		o.mu.acks, o.mu.lastAck = o.mu.acks+1, now
		for len(o.mu.rest) > 0 && o.mu.rest[0].outcome == outcomeStored {
			o.mu.stored, o.mu.rest = extend(o.mu.stored, o.mu.rest[0]), o.mu.rest[1:]
		}
		return
	}
	a.err = err
	if errors.Is(err, context.Canceled) {
		a.err = cmp.Or(context.Cause(a.record.Context), err)
	}
	code, _ := errors.AsType[*kerr.Error](a.err)
	p := o.mu.partitions[a.record.Partition]
	if slices.Contains(refusals, code) && a.number > p.retriedUpTo {
		a.outcome = outcomeRefused
	}
	if p.Context == a.record.Context {
		p.cancel(err)
	}
}

// extend adds the next record of the input to spans.
func extend(spans []lineSpan, a *attempt) []lineSpan {
	if len(spans) > 0 {
		s := &spans[len(spans)-1]
		if s.outcome == a.outcome && s.file == a.where.file && s.last < a.where.line {
			s.last = a.where.line
			return spans
		}
	}
	return append(spans, lineSpan{a.where, a.where.line, a.outcome})
}

func (o *outcomes) lastAck() clock.UnixMs {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.lastAck
}

// failures returns the failed records in the order of the input.
func (o *outcomes) failures() []*attempt {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(o.mu.rest), func(a *attempt) bool { return a.err == nil })
}

// summary counts the stored records, and lists their lines and those whose outcome is unknown.
func (o *outcomes) summary() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	spans := slices.Clone(o.mu.stored)
	for _, a := range o.mu.rest {
		spans = extend(spans, a)
	}
	lists := listSpans("; stored: ", spans, outcomeStored) +
		listSpans("; outcome unknown: ", spans, outcomeUnknown)
	if lists != "" {
		lists += "; nothing else is stored"
	}
	return output.CountOf(o.mu.acks, "record") + lists
}

// listSpans returns a heading and a text such as "a.json, lines 1-7, 9 and b.json, line 1", or "".
func listSpans(heading string, spans []lineSpan, want outcome) string {
	spans = slices.DeleteFunc(slices.Clone(spans), func(s lineSpan) bool { return s.outcome != want })
	continues := func(i int) bool {
		return 0 < i && i < len(spans) && spans[i].file == spans[i-1].file && spans[i].line > 0
	}
	var text strings.Builder
	for i, s := range spans {
		switch {
		case continues(i):
			fmt.Fprintf(&text, ", %d", s.line)
		case s.last > s.line || continues(i+1):
			fmt.Fprint(&text, heading, strings.TrimPrefix(s.file+", lines ", ", "), s.line)
		default:
			fmt.Fprint(&text, heading, s.origin)
		}
		if heading = " and "; s.last > s.line {
			fmt.Fprintf(&text, "-%d", s.last)
		}
	}
	return text.String()
}
