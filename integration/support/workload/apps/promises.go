package apps

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// requestTimeout is librdkafka's default. No request has timed out if its report took less.
const requestTimeout = 30 * time.Second

// entry is a committed record of the final log.
type entry struct {
	history.Read
	epoch   int32
	value   string
	session session
}

// session is what a broker knows an idempotent producer by.
type session struct {
	id    int64
	epoch int16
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
	if o.ends.outcome != stored || l.mayHaveTimedOut(o.ends.sent, o.ends.reported) {
		return false
	}
	if o.ends.reported.Before(o.sent) {
		return true
	}
	last := slices.MaxFunc([]time.Time{o.reported, o.ends.reported}, time.Time.Compare)
	if l.mayHaveTimedOut(o.ends.sent, last) {
		return false
	}
	for id, t := range e.terms {
		if id.partition == o.Partition && t.from.Before(o.ends.informed) && t.to.After(last) {
			return true
		}
	}
	return false
}

// mayHaveTimedOut reports whether a timeout may have ended a connection in a period.
func (l *ledger) mayHaveTimedOut(from, to time.Time) bool {
	failsMeanwhile := func(o *operation) bool {
		return o.outcome == uncertain && !o.reported.Before(from) && !o.reported.After(to)
	}
	return to.Sub(from) >= requestTimeout || slices.ContainsFunc(l.operations, failsMeanwhile)
}

// settleCommits counts a transaction whose commit has failed as stored if the log has any of its
// records, and otherwise as aborted. Each transaction has a plain record, which nothing removes.
func (l *ledger) settleCommits(found map[history.Key][]history.Read) {
	isCommitted := map[*operation]bool{}
	for _, o := range l.operations {
		isCommitted[o.begins] = isCommitted[o.begins] || len(found[o.Key]) > 0
	}
	for _, o := range l.operations {
		if o.begins == nil || o.outcome != uncertain {
			continue
		}
		o.outcome = discarded
		if isCommitted[o.begins] {
			o.outcome = stored
		}
	}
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
		l.settleCommits(found)
		err := errors.Join(e.judgeContents(l, found, e.reads[producer]), e.judgeEach(l, found),
			e.judgeSessions(producer, l))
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
		isSequenced := l.isIdempotent && (!l.renumbers || !l.mayHaveTimedOut(o.sent, o.reported))
		if isSequenced && o.kind == plain {
			ordered = append(ordered, r)
		}
		if o.ends != nil {
			r.Key = o.ends.Key // They share a schedule ID.
		}
		if isSequenced || o.kind == message || o.kind == reminder {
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

// judgeSessions checks the plain records of a producer that renumbers, within each of its epochs.
func (e *evidence) judgeSessions(producer int, l *ledger) (err error) {
	if !l.renumbers {
		return nil
	}
	sessions := map[session][]history.Read{}
	for _, log := range e.partitions {
		for _, r := range log {
			isSent := r.Producer == producer && r.Number < len(l.operations)
			if isSent && l.operations[r.Number].kind == plain {
				sessions[r.session] = append(sessions[r.session], r.Read)
			}
		}
	}
	for s, reads := range sessions {
		if broken := errors.Join(history.Duplicate(reads), history.OutOfOrder(reads)); broken != nil {
			err = errors.Join(err, violationf("D", "within %+v: %v", s, broken))
		}
	}
	return err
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

// judgeConsumer checks that a consumer has read a part of each partition without a gap. A member of
// a group begins at the start, and may go back after a rebalance. Any other reads each record once.
func (e *evidence) judgeConsumer(c *consumer) error {
	next := map[int32]int{}
	for _, r := range c.records {
		log := e.partitions[r.Partition]
		at, exists := slices.BinarySearchFunc(log, r.Offset, func(e entry, offset int64) int {
			return int(e.Offset - offset)
		})
		if !exists || log[at].value != r.Value {
			return violationf("P", "the consumer has read %+v, which the log does not have", r)
		}
		want, hasBegun := next[r.Partition]
		switch {
		case at > want && (hasBegun || c.isMember):
			return violationf("L", "the consumer has skipped %+v", log[want].Read)
		case at < want && !c.isMember:
			return violationf("D", "the consumer has gone back to %+v", log[at].Read)
		case r.atMs < log[at].DueMs:
			return violationf("S", "the consumer has read %+v at %d", log[at].Read, r.atMs)
		}
		next[r.Partition] = max(next[r.Partition], at+1)
	}
	return nil
}

// violationf returns an error that starts with the letter of its oracle.
func violationf(oracle, format string, args ...any) error {
	return fmt.Errorf("%s: %s", oracle, fmt.Sprintf(format, args...))
}
