package txn

import (
	"fmt"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// epochMax is the last epoch that a producer may get. The one above it is left for fencing it
// (TransactionMetadata, isEpochExhausted).
const epochMax batch.ProducerEpoch = math.MaxInt16 - 1

func (p Producer) isExhausted() bool { return p.Epoch >= epochMax }

// versionBump is the transaction version (KIP-890) in which the epoch rises with every end.
const versionBump = 2

// notStarted is the start of a transaction that there is not.
const notStarted clock.UnixMs = -1

// metadata is what is known of one transactional id. It is a value: each transition returns the
// next one, and whether that differs, or the error. The rules are those of Kafka's
// TransactionMetadata and TransactionCoordinator, in the version in which the epoch rises with
// every end.
type metadata struct {
	state State
	// producer is who may speak. Once a transaction is decided it is the one that markers name.
	producer Producer
	// nextID takes the place of the producer's id when all markers are written, because its epochs
	// are used up; else it is NoProducerID.
	nextID batch.ProducerID
	// previousID is the producer id of the transaction before; it is only stored.
	previousID batch.ProducerID
	// before is the producer whose own request led to the present one. Its answer may be lost, so
	// it may repeat that request. It is not stored, but restored as far as Kafka's records allow.
	before     Producer
	timeout    time.Duration
	partitions partitionSet
	startedAt  clock.UnixMs
	updatedAt  clock.UnixMs
	// version is the transaction version in which the last transaction ended.
	version int16
}

// unborn is a transactional id that has no producer yet.
var unborn = metadata{
	producer: NoProducer, nextID: batch.NoProducerID, previousID: batch.NoProducerID,
	before: NoProducer, startedAt: notStarted,
}

// told is what the producer was told to be in its next transaction.
func (m *metadata) told() Producer {
	if m.nextID != batch.NoProducerID {
		return Producer{ID: m.nextID}
	}
	return m.producer
}

// repeats says that a request comes again because its answer got lost.
func (m *metadata) repeats(p Producer) bool { return p != NoProducer && p == m.before }

// check says whether a producer may speak for the transactional id.
func (m *metadata) check(p Producer) error {
	switch told := m.told(); {
	case told == NoProducer:
		return ErrInvalidProducerIDMapping
	case p.ID != told.ID:
		return fmt.Errorf("producer id %d, want %d: %w", p.ID, told.ID, ErrInvalidProducerIDMapping)
	case p.Epoch != told.Epoch:
		return fmt.Errorf("epoch %d of producer id %d, want %d: %w",
			p.Epoch, p.ID, told.Epoch, ErrProducerFenced)
	default:
		return nil
	}
}

// claim is a producer that begins to work.
type claim struct {
	// expected is who the producer was, or NoProducer (KIP-360).
	expected Producer
	timeout  time.Duration
	// newID is an id that nobody has had.
	newID batch.ProducerID
}

// init gives the transactional id a producer of a new epoch, which fences all others. A transaction
// that is open is aborted first: then the next value is PrepareAbort, and the claim has to be made
// again.
func (m metadata) init(c claim, now clock.UnixMs) (metadata, bool, error) {
	isKnown := c.expected != NoProducer
	if m.producer == NoProducer {
		m.producer, m.before = Producer{ID: c.newID}, c.expected
		return m.cleared(c.timeout, now), true, nil
	}
	if isKnown && c.expected != m.told() {
		switch {
		case m.repeats(c.expected) && m.state.Prepared():
			return m, false, errBusy
		case m.repeats(c.expected):
			return m, false, nil
		}
		// Kafka looks at the epoch only after it has aborted the transaction, so that somebody who
		// is fenced can still do harm.
		return m, false, fmt.Errorf("producer is no more %d in epoch %d: %w",
			c.expected.ID, c.expected.Epoch, ErrProducerFenced)
	}
	switch {
	case m.state.Prepared():
		return m, false, errBusy
	case m.state == Ongoing && isKnown:
		return m.decided(ending{bump: true, newID: c.newID}, now), true, nil
	case m.state == Ongoing:
		return m.fenced(now), true, nil
	}
	m.before = c.expected
	if m.producer.isExhausted() {
		m.previousID, m.producer = m.producer.ID, Producer{ID: c.newID}
	} else {
		m.producer.Epoch++
	}
	return m.cleared(c.timeout, now), true, nil
}

func (m metadata) cleared(timeout time.Duration, now clock.UnixMs) metadata {
	m.state, m.timeout, m.partitions = Empty, timeout, nil
	m.startedAt, m.updatedAt = notStarted, now
	return m
}

// add puts partitions into the transaction, and begins one if there is none.
func (m metadata) add(p Producer, all []TopicPartition, now clock.UnixMs) (metadata, bool, error) {
	if err := m.check(p); err != nil {
		return m, false, err
	}
	switch {
	case m.state.Prepared():
		return m, false, errBusy
	case m.state != Ongoing:
		m.startedAt = now
	case m.partitions.hasAll(all):
		return m, false, nil
	}
	// Who begins a transaction has got its answer.
	m.state, m.updatedAt, m.before = Ongoing, now, NoProducer
	m.partitions = m.partitions.with(all)
	return m, true, nil
}

// verify says whether partitions are in the transaction.
func (m *metadata) verify(p Producer, all []TopicPartition) error {
	if err := m.check(p); err != nil {
		return err
	}
	if m.state.Prepared() {
		return errBusy
	}
	for _, tp := range all {
		if !m.partitions.has(tp) {
			return fmt.Errorf("%s-%d: %w", tp.Topic, tp.Partition, ErrNotInTransaction)
		}
	}
	return nil
}

// ending is how a producer ends its transaction.
type ending struct {
	producer Producer
	commit   bool
	// bump raises the epoch: the client knows that it does.
	bump bool
	// newID is an id that nobody has had, if the epoch is used up.
	newID batch.ProducerID
}

// end decides the transaction. A repeated request has succeeded if it says the same: the decision
// is durable, even where markers are still to be written.
func (m metadata) end(e ending, now clock.UnixMs) (metadata, bool, error) {
	isRepeated := e.bump && m.repeats(e.producer) && m.state.ended()
	if !isRepeated {
		if err := m.check(e.producer); err != nil {
			return m, false, err
		}
		// The epoch is the same before and after, so this cannot be told from a second end.
		isRepeated = !e.bump && m.state.ended()
	}
	switch {
	case isRepeated && e.commit == m.state.isCommit():
		return m, false, nil
	case m.state == Ongoing:
		return m.decided(e, now), true, nil
	case isRepeated || e.commit || !e.bump:
		return m, false, fmt.Errorf("%v, asked for %s: %w", m.state, verb(e.commit), ErrInvalidState)
	case m.state.Prepared():
		return m, false, errBusy
	default:
		// An abort without a transaction: whatever the client lost on the way has the old epoch.
		return m.decided(e, now), true, nil
	}
}

func verb(commit bool) string {
	if commit {
		return "commit"
	}
	return "abort"
}

// decided is the transaction with its end decided.
func (m metadata) decided(e ending, now clock.UnixMs) metadata {
	if m.state != Ongoing {
		m.startedAt = now
	}
	m.state, m.updatedAt, m.version, m.before = PrepareAbort, now, 0, NoProducer
	if e.commit {
		m.state = PrepareCommit
	}
	if !e.bump {
		return m
	}
	if m.producer.isExhausted() {
		m.nextID = e.newID
	}
	m.version, m.before = versionBump, m.producer
	m.producer.Epoch++
	return m
}

// timedOut is the transaction aborted because it has been open for too long. Its producer is
// refused whatever it wants to add or to commit, but may go on: when it aborts the transaction as
// well, it is told its next epoch.
func (m metadata) timedOut(now clock.UnixMs) metadata {
	if m.producer.isExhausted() {
		return m.fenced(now) // with the next claim it gets another id
	}
	return m.decided(ending{bump: true}, now)
}

// fenced is the transaction aborted for another producer, which takes the place of its own. The
// epoch rises by two: after a restart the producer of the epoch before counts as one that may
// repeat its end, and nobody must have that epoch.
func (m metadata) fenced(now clock.UnixMs) metadata {
	m.state, m.updatedAt, m.version, m.before = PrepareAbort, now, versionBump, NoProducer
	m.producer.Epoch = min(m.producer.Epoch, math.MaxInt16-2) + 2
	return m
}

// completed is the transaction with all its markers written.
func (m metadata) completed(now clock.UnixMs) metadata {
	if m.state == PrepareCommit {
		m.state = CompleteCommit
	} else {
		m.state = CompleteAbort
	}
	m.previousID, m.producer = m.producer.ID, m.told()
	m.nextID, m.partitions, m.updatedAt = batch.NoProducerID, nil, now
	return m
}

// isTimedOut says that the transaction has been open for longer than its producer asked for.
func (m *metadata) isTimedOut(now clock.UnixMs) bool {
	return m.state == Ongoing && now.Sub(m.startedAt) > m.timeout
}

// isExpired says that nobody has used the transactional id for so long.
func (m *metadata) isExpired(now clock.UnixMs, unused time.Duration) bool {
	return m.state.mayExpire() && now.Sub(m.updatedAt) >= unused
}
