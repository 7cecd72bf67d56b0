package apps

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/integration/history"
	"github.com/chronosdb/chronosdb/integration/workload"
	"github.com/chronosdb/chronosdb/integration/workload/drivers"
)

// requestTimeout is librdkafka's default. No request has timed out if its report took less.
const requestTimeout = 30 * time.Second

// entry is a committed record of the final log.
type entry struct {
	history.Read
	epoch int32
	value string
}

type termID struct{ partition, epoch int32 }

// term is a period in which a partition certainly had one leader epoch.
type term struct{ from, to time.Time }

// evidence is what the oracles know about one topic.
type evidence struct {
	ledgers    map[int]*ledger // by history.Key.Producer
	releasedMs int64           // when the test began to deliver the reminders
	reads      map[int][]history.Read
	partitions map[int32][]entry
	terms      map[termID]term
}

// newEvidence needs each partition's entries in the order of their offsets.
func newEvidence(ledgers map[int]*ledger, log []entry, releasedMs int64) *evidence {
	e := &evidence{
		ledgers: ledgers, releasedMs: releasedMs, reads: map[int][]history.Read{},
		partitions: map[int32][]entry{}, terms: map[termID]term{},
	}
	storedIn := map[history.Key]termID{}
	for _, r := range log {
		e.reads[r.Producer] = append(e.reads[r.Producer], r.Read)
		e.partitions[r.Partition] = append(e.partitions[r.Partition], r)
		storedIn[r.Key] = termID{r.Partition, r.epoch}
	}
	for _, l := range ledgers {
		for _, o := range l.operations {
			id, isInLog := storedIn[o.Key]
			if isInLog && l.isIdempotent && o.kind == plain && o.outcome == stored {
				e.terms[id] = e.terms[id].with(o)
			}
		}
	}
	return e
}

// with extends a term by a record of its epoch. The epoch had begun by the record's report, and had
// not ended when the record was sent.
func (t term) with(o *operation) term {
	if t.from.IsZero() || o.reported.Before(t.from) {
		t.from = o.reported
	}
	if o.sent.After(t.to) {
		t.to = o.sent
	}
	return t
}

// mustEnd reports whether o is promised to have cancelled or replaced a reminder.
func (e *evidence) mustEnd(l *ledger, o *operation) bool {
	if o.ends == nil || o.outcome != stored {
		return false
	}
	if l.isIdempotent {
		return true
	}
	last := slices.MaxFunc([]time.Time{o.reported, o.ends.reported}, time.Time.Compare)
	if o.ends.outcome == uncertain || last.Sub(o.ends.sent) >= requestTimeout {
		return false
	}
	if o.ends.reported.Before(o.sent) {
		return true
	}
	for id, t := range e.terms {
		if id.partition == o.Partition && t.from.Before(o.ends.informed) && t.to.After(last) {
			return true
		}
	}
	return false
}

// judgeProducers returns one error for each producer with a broken promise.
func (e *evidence) judgeProducers() (broken []error) {
	for producer, reads := range e.reads {
		if e.ledgers[producer] == nil {
			broken = append(broken, workload.OracleError("P", history.Phantom(nil, reads)))
		}
	}
	for producer, l := range e.ledgers {
		found := map[history.Key][]history.Read{}
		for _, r := range e.reads[producer] {
			found[r.Key] = append(found[r.Key], r)
		}
		err := errors.Join(e.judgeContents(l, found, e.reads[producer]), e.judgeEach(l, found))
		if err != nil {
			broken = append(broken, fmt.Errorf("%s:\n%w", l.name, err))
		}
	}
	return broken
}

// expected returns the producer's records that must be in the log, and those that may be.
func (e *evidence) expected(
	l *ledger, found map[history.Key][]history.Read,
) (must, may []history.Write) {
	mayBeGone := map[*operation]bool{}
	for _, o := range l.operations {
		if o.ends == nil || o.outcome == discarded {
			continue
		}
		// A replacement leaves one of the two records. judgeEach decides whether it is the right one.
		mayBeGone[o.ends] = o.kind == cancellation || len(found[o.Key]) > 0
		mayBeGone[o] = len(found[o.ends.Key]) > 0
	}
	for _, o := range l.operations {
		if o.kind == cancellation || o.outcome == discarded {
			continue
		}
		write := o.Write
		may = append(may, write)
		if o.kind == message && len(found[o.Key]) > 0 {
			write.Partition = found[o.Key][0].Partition // Any record with the ID may be the first.
		}
		if o.outcome == stored && !mayBeGone[o] {
			must = append(must, write)
		}
	}
	return must, may
}

func (e *evidence) judgeContents(
	l *ledger, found map[history.Key][]history.Read, reads []history.Read,
) error {
	sent := map[history.Key]operation{}
	for _, o := range l.operations {
		sent[o.Key] = *o
	}
	var once, ordered, timed []history.Read
	for _, r := range reads {
		o := sent[r.Key]
		if o.kind == reminder {
			r.DueMs = e.releasedMs
		}
		timed = append(timed, r)
		if l.isIdempotent && o.kind == plain {
			ordered = append(ordered, r)
		}
		if o.ends != nil {
			r.Key = o.ends.Key // They share a schedule ID.
		}
		if l.isIdempotent || o.kind == message || o.kind == reminder {
			once = append(once, r)
		}
	}
	must, may := e.expected(l, found)
	return errors.Join(
		workload.OracleError("L", history.Lost(must, reads)),
		workload.OracleError("D", history.Duplicate(once)),
		workload.OracleError("P", history.Phantom(may, reads)),
		workload.OracleError("O", history.OutOfOrder(ordered)),
		workload.OracleError("S", history.Early(timed)),
	)
}

// judgeEach checks the effects of cancellations and replacements, and the reported offsets.
func (e *evidence) judgeEach(l *ledger, found map[history.Key][]history.Read) error {
	var overtaken, misplaced []string
	for _, o := range l.operations {
		if e.mustEnd(l, o) && len(found[o.ends.Key]) > 0 {
			overtaken = append(overtaken, fmt.Sprintf("%s, despite %s", o.ends, o))
		}
		isThere := slices.ContainsFunc(found[o.Key], func(r history.Read) bool {
			return r.Offset == o.offset
		})
		if o.kind == plain && o.outcome == stored && o.offset >= 0 && !isThere {
			misplaced = append(misplaced, fmt.Sprintf("%s with offset %d, found as %+v", o, o.offset,
				found[o.Key]))
		}
	}
	return errors.Join(summarize("P: pending after its cancellation or replacement", overtaken),
		summarize("O: not at the reported offset", misplaced))
}

func summarize(anomaly string, cases []string) error {
	if len(cases) == 0 {
		return nil
	}
	return fmt.Errorf("%s: %d times, such as: %s", anomaly, len(cases), cases[0])
}

// judgeConsumer checks that a consumer has read a part of each partition without a gap. It may have
// gone back, as a member of a group does after a rebalance.
func (e *evidence) judgeConsumer(records []drivers.Record) error {
	next := map[int32]int{}
	for _, r := range records {
		log := e.partitions[r.Partition]
		at, exists := slices.BinarySearchFunc(log, r.Offset, func(e entry, offset int64) int {
			return int(e.Offset - offset)
		})
		if !exists || log[at].value != r.Value {
			return violationf("P", "the consumer has read %+v, which the log does not have", r)
		}
		if want, hasBegun := next[r.Partition]; hasBegun && at > want {
			return violationf("L", "the consumer has skipped %+v", log[want].Read)
		}
		next[r.Partition] = max(next[r.Partition], at+1)
	}
	return nil
}

// violationf returns an error that starts with the letter of its oracle.
func violationf(oracle, format string, args ...any) error {
	return fmt.Errorf("%s: %s", oracle, fmt.Sprintf(format, args...))
}
