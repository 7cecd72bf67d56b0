package txn

import (
	"fmt"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// epochMax is the highest epoch that a producer may get. The next epoch is reserved for fencing it
// (isEpochExhausted in Kafka's TransactionMetadata).
const epochMax batch.ProducerEpoch = math.MaxInt16 - 1

func (p Producer) isExhausted() bool { return p.Epoch >= epochMax }

// versionBump is the transaction version (KIP-890) that raises the epoch at the end of every
// transaction.
const versionBump = 2

// notStarted is the start time when there is no transaction.
const notStarted clock.UnixMs = -1

// metadata is the state of one transactional ID. Its transitions do not modify the receiver: they
// return the next value and whether it differs, or an error. The rules follow Kafka's
// TransactionMetadata and TransactionCoordinator with KIP-890.
type metadata struct {
	state State
	// producer is the current producer. In a prepared transaction it is the producer that the markers
	// carry.
	producer Producer
	// nextID replaces a producer ID whose epochs are exhausted, once all markers are written. It is
	// NoProducerID otherwise.
	nextID batch.ProducerID
	// previousID is the producer ID of the previous transaction. It is used only in the stored record.
	previousID batch.ProducerID
	// lastProducer is the producer whose own request created the current epoch. That producer may
	// retry the request if the response was lost. The field is not stored; see inferLastProducer.
	lastProducer Producer
	timeout      time.Duration
	partitions   partitionSet
	startedAt    clock.UnixMs
	updatedAt    clock.UnixMs
	// version is the transaction version in which the last transaction ended.
	version int16
}

// uninitialized is the state of a transactional ID that has no producer yet.
var uninitialized = metadata{
	producer: NoProducer, nextID: batch.NoProducerID, previousID: batch.NoProducerID,
	lastProducer: NoProducer, startedAt: notStarted,
}

// clientProducer returns the producer ID and epoch that the client must use in its next request.
func (m *metadata) clientProducer() Producer {
	if m.nextID != batch.NoProducerID {
		return Producer{ID: m.nextID}
	}
	return m.producer
}

// isRetry reports whether p is retrying the request that created the current epoch.
func (m *metadata) isRetry(p Producer) bool { return p != NoProducer && p == m.lastProducer }

// check returns an error unless p is the current producer of the transactional ID.
func (m *metadata) check(p Producer) error {
	switch current := m.clientProducer(); {
	case current == NoProducer:
		return ErrInvalidProducerIDMapping
	case p.ID != current.ID:
		return fmt.Errorf("producer id %d, want %d: %w", p.ID, current.ID, ErrInvalidProducerIDMapping)
	case p.Epoch != current.Epoch:
		return fmt.Errorf("epoch %d of producer id %d, want %d: %w",
			p.Epoch, p.ID, current.Epoch, ErrProducerFenced)
	default:
		return nil
	}
}

// initArgs holds the arguments of InitProducerId.
type initArgs struct {
	// expected is the client's previous producer ID and epoch, or NoProducer (KIP-360).
	expected Producer
	timeout  time.Duration
	// newID is an unused producer ID.
	newID batch.ProducerID
}

// init starts a new producer epoch, which fences all earlier ones. If a transaction is open, it
// returns the PrepareAbort state instead, and must be called again when the abort is complete.
func (m metadata) init(c initArgs, now clock.UnixMs) (metadata, bool, error) {
	isKnown := c.expected != NoProducer
	if m.producer == NoProducer {
		m.producer, m.lastProducer = Producer{ID: c.newID}, c.expected
		return m.cleared(c.timeout, now), true, nil
	}
	if isKnown && c.expected != m.clientProducer() {
		switch {
		case m.isRetry(c.expected) && m.state.Prepared():
			return m, false, errBusy
		case m.isRetry(c.expected):
			return m, false, nil
		}
		// Check the epoch before aborting. Kafka checks it afterwards, which lets a fenced producer abort
		// its successor's transaction.
		return m, false, fmt.Errorf("producer ID %d with epoch %d is no longer current: %w",
			c.expected.ID, c.expected.Epoch, ErrProducerFenced)
	}
	switch {
	case m.state.Prepared():
		return m, false, errBusy
	case m.state == Ongoing && isKnown:
		return m.prepared(endArgs{bump: true, newID: c.newID}, now), true, nil
	case m.state == Ongoing:
		return m.fenced(now), true, nil
	}
	m.lastProducer = c.expected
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

// add adds partitions to the transaction, starting one if none is open.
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
	// The client uses the current epoch, so it has received the last response and will not retry.
	m.state, m.updatedAt, m.lastProducer = Ongoing, now, NoProducer
	m.partitions = m.partitions.with(all)
	return m, true, nil
}

// verify returns an error unless all the partitions are in p's open transaction.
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

// endArgs holds the arguments of EndTxn.
type endArgs struct {
	producer Producer
	commit   bool
	// bump raises the producer epoch, for clients that support KIP-890.
	bump bool
	// newID is an unused producer ID, needed if the epochs are exhausted.
	newID batch.ProducerID
}

// end prepares the commit or abort. A retry with the same outcome succeeds, because the decision is
// durable even if markers are still outstanding.
func (m metadata) end(e endArgs, now clock.UnixMs) (metadata, bool, error) {
	isRepeated := e.bump && m.isRetry(e.producer) && m.state.ended()
	if !isRepeated {
		if err := m.check(e.producer); err != nil {
			return m, false, err
		}
		// Without an epoch bump, a second EndTxn cannot be distinguished from a retry.
		isRepeated = !e.bump && m.state.ended()
	}
	switch {
	case isRepeated && e.commit == m.state.isCommit():
		return m, false, nil
	case m.state == Ongoing:
		return m.prepared(e, now), true, nil
	case isRepeated || e.commit || !e.bump:
		return m, false, fmt.Errorf("the transaction is in state %v and cannot %s: %w", m.state,
			outcomeName(e.commit), ErrInvalidState)
	case m.state.Prepared():
		return m, false, errBusy
	default:
		// An abort without an open transaction still raises the epoch, which fences the client's delayed
		// requests.
		return m.prepared(e, now), true, nil
	}
}

func outcomeName(commit bool) string {
	if commit {
		return "commit"
	}
	return "abort"
}

// prepared returns the PrepareCommit or PrepareAbort state.
func (m metadata) prepared(e endArgs, now clock.UnixMs) metadata {
	if m.state != Ongoing {
		m.startedAt = now
	}
	m.state, m.updatedAt, m.version, m.lastProducer = PrepareAbort, now, 0, NoProducer
	if e.commit {
		m.state = PrepareCommit
	}
	if !e.bump {
		return m
	}
	if m.producer.isExhausted() {
		m.nextID = e.newID
	}
	m.version, m.lastProducer = versionBump, m.producer
	m.producer.Epoch++
	return m
}

// timedOut returns the PrepareAbort state for a transaction that has timed out. The producer can no
// longer add partitions or commit. It can continue after it aborts the transaction too, because
// that response gives it the next epoch.
func (m metadata) timedOut(now clock.UnixMs) metadata {
	if m.producer.isExhausted() {
		return m.fenced(now) // the next Init assigns a new producer ID
	}
	return m.prepared(endArgs{bump: true}, now)
}

// fenced returns the PrepareAbort state for a transaction whose producer is being replaced. It
// raises the epoch by two. After a restart, the epoch just below the current one may retry its
// EndTxn, so no client must hold that epoch.
func (m metadata) fenced(now clock.UnixMs) metadata {
	m.state, m.updatedAt, m.version, m.lastProducer = PrepareAbort, now, versionBump, NoProducer
	m.producer.Epoch = min(m.producer.Epoch, math.MaxInt16-2) + 2
	return m
}

// completed returns the state after all markers are written.
func (m metadata) completed(now clock.UnixMs) metadata {
	if m.state == PrepareCommit {
		m.state = CompleteCommit
	} else {
		m.state = CompleteAbort
	}
	m.previousID, m.producer = m.producer.ID, m.clientProducer()
	m.nextID, m.partitions, m.updatedAt = batch.NoProducerID, nil, now
	return m
}

// isTimedOut reports whether the transaction has been open for longer than its timeout.
func (m *metadata) isTimedOut(now clock.UnixMs) bool {
	return m.state == Ongoing && now.Sub(m.startedAt) > m.timeout
}

// isExpired reports whether the ID has no transaction in progress and has been unused for the given
// time.
func (m *metadata) isExpired(now clock.UnixMs, unused time.Duration) bool {
	return m.state.mayExpire() && now.Sub(m.updatedAt) >= unused
}
