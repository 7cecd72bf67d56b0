package batchorder

import (
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/producers"
)

const (
	// marksMax bounds the marked streams of a connection. At the bound, the connection ends. The
	// memory for requests bounds the other streams, each of which has an unanswered batch.
	marksMax = 4096
	// idleStreamsMax is the size above which a map of streams is freed once it is empty.
	idleStreamsMax = 8
)

// ErrOvertakes refuses a batch whose predecessor was not stored.
var ErrOvertakes = errors.New("an earlier batch for this partition may not be stored; send the batches again, in order")

// Client tells how a client library recovers from a refusal.
type Client uint8

const (
	// Other stands for any library. With idempotence, it resumes with its oldest batch.
	Other Client = iota
	// Librdkafka also does that without idempotence, on a new connection.
	Librdkafka
	// Java sends new batches to a new leader while older ones are in flight to the old leader. It
	// repeats a batch only when all older ones have ended.
	Java
)

// Order has the streams of one connection. It is safe for concurrent use.
type Order struct {
	isResent  func(error) bool
	now       func() time.Duration
	mustClose atomic.Bool
	mu        struct {
		lockorder.Mutex[lockorder.Leaf]
		streams map[streamKey]stream
		refused refusedIDs
		marks   int  // the marked streams
		isLarge bool // streams has exceeded idleStreamsMax
		isFull  bool // marksMax was reached: streams is gone, and every stream counts as marked
	}
}

type streamKey struct {
	partition uint64
	producer  batch.ProducerID // negative without idempotence
}

// stream describes the batches of one producer for one partition. It exists while one of them is
// unanswered, or while it is marked.
type stream struct {
	first, next batch.Sequence // of the latest batch, and of its successor
	unanswered  int32
	epoch       batch.ProducerEpoch
	// isMarked says that the latest response was a refusal. Without a producer ID, it says that any
	// batch was refused, because a retry looks like a successor.
	isMarked bool
	unsequenced
}

// precedes reports whether b comes after a batch that may not be stored. A batch that repeats the
// latest one, or goes back before it, is the oldest that its client still has.
func (s *stream) precedes(b batch.Batch) bool {
	if b.ProducerEpoch() != s.epoch {
		return false
	}
	if !s.isMarked {
		return s.unanswered > 0 && b.BaseSequence() == s.next
	}
	ahead := (b.BaseSequence() - s.first) & math.MaxInt32 // Sequences wrap around.
	return ahead > 0 && ahead <= math.MaxInt32/2
}

// New returns the order of a new connection. isResent reports whether a producer without
// idempotence sends a batch again after an error. now reads a monotonic clock.
func New(isResent func(error) bool, now func() time.Duration) *Order {
	return &Order{isResent: isResent, now: now}
}

// MustClose reports whether the connection must end instead of serving another produce request.
func (o *Order) MustClose() bool { return o.mustClose.Load() }

// Turn is the place of a batch in its stream. The zero value never refuses a batch.
type Turn struct {
	order *Order
	key   streamKey
	crc   uint32
	ids   *batchIDs // nil with a producer ID
	// follows says that an earlier batch of the stream was unanswered or refused at Begin. Without a
	// producer ID, it says that the batch looks newer than the one before it.
	follows bool
	// mayFollowElsewhere says that an earlier batch may be in flight to another broker.
	mayFollowElsewhere bool
}

// Begin returns the turn of a batch, which need not be valid. It must be called in the order of
// arrival. partition identifies what the request names, which this node may not know yet.
func (o *Order) Begin(client Client, partition uint64, b batch.Batch) Turn {
	if len(b) < batch.HeaderBytes || b.ProducerID() < 0 && client != Librdkafka {
		return Turn{}
	}
	t := Turn{order: o, key: streamKey{partition, b.ProducerID()}}
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.mu.streams[t.key]
	isMarked := s.isMarked
	if t.isUnsequenced() {
		isMarked = t.beginUnsequenced(&s, b)
	} else {
		isRefusedHere := s.isMarked && s.epoch == b.ProducerEpoch()
		t.mayFollowElsewhere = client == Java && b.BaseSequence() != 0 && !isRefusedHere
		t.follows = o.mu.isFull || s.precedes(b)
		s.epoch, s.first, s.next = b.ProducerEpoch(), b.BaseSequence(), (b.LastSequence()+1)&math.MaxInt32
	}
	s.unanswered++
	o.putLocked(t.key, s, isMarked)
	return t
}

// putLocked stores a stream with or without a mark, or forgets it if nothing depends on it.
func (o *Order) putLocked(key streamKey, s stream, isMarked bool) {
	mu := &o.mu
	if mu.isFull {
		return
	}
	switch {
	case isMarked && !s.isMarked:
		mu.marks++
	case !isMarked && s.isMarked:
		mu.marks--
	}
	s.isMarked = isMarked
	if mu.marks == 0 {
		mu.refused = refusedIDs{}
	}
	switch {
	case mu.marks >= marksMax:
		mu.streams, mu.isFull = nil, true
		o.mustClose.Store(true)
	case s.isMarked || s.unanswered > 0:
		if mu.streams == nil {
			mu.streams = map[streamKey]stream{}
		}
		mu.streams[key] = s
		mu.isLarge = mu.isLarge || len(mu.streams) > idleStreamsMax
	default:
		delete(mu.streams, key)
		if mu.isLarge && len(mu.streams) == 0 {
			mu.streams, mu.isLarge = nil, false
		}
	}
}

// CheckSequence returns the error of a batch that has a producer ID. isKnown says whether the
// partition knows that producer, and err comes from producers.State.Check. The connection's earlier
// appends to the partition must have ended.
//
// The producer state shows whether the predecessor is stored. The result is therefore right even if
// the predecessor was truncated, and the connection has not seen that failure yet.
func (t Turn) CheckSequence(isKnown bool, err error) error {
	lacksPredecessor := !isKnown || errors.Is(err, producers.ErrOutOfOrderSequence)
	if t.follows && lacksPredecessor || t.mayFollowElsewhere && !isKnown {
		return ErrOvertakes
	}
	return err
}

// End must be called once, in the order of Begin, before the batch's response is sent. isSettled
// says that the batch was stored or was out of sequence. In both cases, the producer state alone
// can judge the next batch.
func (t Turn) End(isSettled bool) {
	o := t.order
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.mu.streams[t.key]
	s.unanswered--
	isMarked := !isSettled
	if t.isUnsequenced() {
		isMarked = s.isMarked
	}
	o.putLocked(t.key, s, isMarked)
}
