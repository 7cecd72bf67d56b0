package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/oracle"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// inFlightMax bounds a client's unacknowledged batches.
	inFlightMax = 5
	// recentMax is the number of recent batches that a client may retry, which matches the server's
	// producer state.
	recentMax = 5
)

// producer is an idempotent producer, or a connection without a producer ID.
type producer struct {
	id      batch.ProducerID // -1: none
	session *oracle.Session
	origin  *partition.Origin
	boxes   [partitionCount]outbox
}

// outbox holds a producer's batches for one partition.
type outbox struct {
	seq    batch.Sequence // sequence number of the next new batch
	queue  []*sent        // unacknowledged, oldest first
	recent []*sent        // taken by the server, oldest first, at most recentMax
}

// sent is a batch with the state of its latest attempt.
type sent struct {
	b     *oracle.Batch
	raw   batch.Batch
	seq   batch.Sequence
	tries int
	ack   *progress.Ack // nil: to be sent, or sent again
}

// collect gathers the completed acknowledgements in order, as a connection would. Otherwise a
// client could effectively have more than five batches in flight.
func (o *outbox) collect(tr *traffic, partition int32) {
	for len(o.queue) > 0 && o.queue[0].ack != nil && isDone(o.queue[0].ack) {
		s := o.queue[0]
		r, err := s.ack.Result()
		if err != nil {
			s.ack = nil // The node is stopping, so the outcome is unknown.
			return
		}
		hw := int64(math.MaxInt64)
		if p, err := tr.m.Partition(tr.topic, partition); err == nil && !tr.isDeposed() {
			hw = int64(p.HighWatermark())
		}
		tr.responses = append(tr.responses, response{s: s, a: oracle.Response{
			Base: int64(r.BaseOffset), HighWatermark: hw, Step: tr.step,
		}})
		o.queue = o.queue[1:]
	}
}

// newProducer creates a producer, with or without a producer ID.
func (tr *traffic) newProducer(withID bool) *producer {
	p := &producer{id: -1, origin: partition.NewOrigin()}
	if withID {
		survived := tr.do(func() (err error) {
			p.id, err = tr.nextProducerID()
			return err
		})
		if !survived {
			return tr.newProducer(withID)
		}
		if tr.ids[p.id] {
			tr.fail(fmt.Errorf("producer id %d was handed out twice", p.id))
		}
		tr.ids[p.id] = true
	}
	p.session = tr.oracle.NewSession(fmt.Sprintf("producer %d (%d)", p.id, tr.step))
	for i := range p.boxes {
		if withID && tr.rng.IntN(4) == 0 {
			p.boxes[i].seq = batch.Sequence(math.MaxInt32 - tr.rng.IntN(40)) // sequences wrap around
		}
	}
	return p
}

// forgetOutcomes marks the unacknowledged batches as unknown after a stop or crash. Idempotent
// producers retry or disappear. Other producers always disappear with their connections.
func (tr *traffic) forgetOutcomes(crash bool) {
	for i, p := range tr.producers {
		if p == nil {
			continue
		}
		for j := range p.boxes {
			for _, s := range p.boxes[j].queue {
				s.ack = nil
				tr.totals[unacknowledged]++
			}
		}
		if p.id < 0 || crash && !tr.quiet && tr.rng.IntN(4) == 0 {
			tr.producers[i] = nil
		}
	}
}

// alive returns the producers that are not gone.
func (tr *traffic) alive() []*producer {
	return slices.DeleteFunc(slices.Clone(tr.producers[:]), func(p *producer) bool { return p == nil })
}

// refill replaces the producers that have disappeared. A crash while it creates one may remove
// others.
func (tr *traffic) refill() {
	for i := 0; i < len(tr.producers); {
		if tr.producers[i] != nil {
			i++
			continue
		}
		tr.producers[i] = tr.newProducer(i < 3)
		i = 0
	}
}

// produce makes a random producer retry a batch or send a new one.
func (tr *traffic) produce() {
	p := tr.producers[tr.rng.IntN(len(tr.producers))]
	i := int32(tr.rng.IntN(partitionCount))
	box := &p.boxes[i]
	for _, s := range box.queue {
		if s.ack == nil {
			tr.offer(p, i, s)
			return
		}
	}
	if len(box.queue) < inFlightMax {
		tr.offer(p, i, tr.newBatch(p, i))
	}
}

// offer hands a batch to the server without waiting at the gate.
func (tr *traffic) offer(p *producer, i int32, s *sent) {
	before := s.b.Offers()
	withdraw := func() {
		if !s.b.MayBeSplit() { // One part of a split batch may have been stored.
			tr.oracle.Withdraw(s.b, before)
		}
	}
	tr.oracle.Offer(s.b, tr.wallMs(), tr.schedules)
	s.tries++
	box := &p.boxes[i]
	var refusal *batch.RecordError
	tr.do(func() error {
		ack, err := tr.append(p, i, s)
		tr.logf("%s: %v", s.b, err)
		switch {
		case err == nil:
			s.ack = ack
			box.taken(s)
		case errors.Is(err, context.Canceled):
			tr.totals[gateWaits]++
			withdraw()
			return nil
		case tr.isFull(err):
			tr.totals[fullDisks]++
			withdraw()
			if i := slices.Index(tr.producers[:], p); p.id < 0 && s.b.MayBeSplit() {
				tr.producers[i] = nil // Its retry would duplicate the part that was stored.
			}
			return nil
		case errors.As(err, &refusal):
			return tr.refused(box, s, err)
		}
		return err
	})
}

// append calls the server.
func (tr *traffic) append(p *producer, i int32, s *sent) (*progress.Ack, error) {
	part, err := tr.m.Partition(tr.topic, i)
	if err != nil {
		return nil, err
	}
	return tryAppend(part, s.raw, p.origin)
}

// taken adds an accepted batch to the recent batches, which may be retried.
func (o *outbox) taken(s *sent) {
	if slices.Contains(o.recent, s) {
		return
	}
	o.recent = append(o.recent, s)
	if len(o.recent) > recentMax {
		o.recent = o.recent[1:]
	}
}

// refused handles a permanent rejection. The producer also abandons its later batches, and reuses
// the rejected batch's sequence number.
func (tr *traffic) refused(o *outbox, s *sent, refusal error) error {
	if tr.maxDelayMs == 0 || !tr.schedules {
		return refusal
	}
	tr.totals[refusals]++
	for at, other := range o.queue {
		if other != s {
			continue
		}
		for _, later := range o.queue[at:] {
			if err := tr.oracle.Refuse(later.b); err != nil {
				return err
			}
			for k, known := range o.recent {
				if known == later {
					o.recent = o.recent[:k]
					break
				}
			}
		}
		o.seq, o.queue = s.seq, o.queue[:at]
		return nil
	}
	return fmt.Errorf("an acknowledged batch was refused: %w", refusal)
}

// retry sends a batch again that the server has.
func (tr *traffic) retry() {
	p := tr.producers[tr.rng.IntN(len(tr.producers))]
	i := int32(tr.rng.IntN(partitionCount))
	box := &p.boxes[i]
	if p.id < 0 || len(box.recent) == 0 {
		return
	}
	for _, s := range box.queue {
		if s.ack == nil {
			return // a client sends again in order
		}
	}
	s := box.recent[tr.rng.IntN(len(box.recent))]
	tr.totals[duplicates]++
	tr.do(func() error {
		ack, err := tr.append(p, i, s)
		tr.logf("again %s: %v", s.b, err)
		if err != nil {
			return err
		}
		if isDone(ack) {
			r, err := ack.Result()
			if err != nil {
				return err
			}
			tr.responses = append(tr.responses, response{s: s, a: oracle.Response{
				Base: int64(r.BaseOffset), HighWatermark: int64(tr.partition(i).HighWatermark()), Step: tr.step,
			}})
		}
		return nil
	})
}

// newBatch makes a batch of random records and puts it into the outbox.
func (tr *traffic) newBatch(p *producer, i int32) *sent {
	count := 1 + tr.rng.IntN(5)
	if tr.rng.IntN(20) == 0 {
		count = 10 + tr.rng.IntN(40)
	}
	scheduled := [3]int{0, 100, 50}[tr.rng.IntN(3)] // percent
	records := make([]*oracle.Record, 0, count)
	for range count {
		records = append(records, tr.newRecord(tr.rng.IntN(100) < scheduled))
	}
	b, err := tr.oracle.Send(p.session, i, records)
	tr.noError(err)
	box := &p.boxes[i]
	s := &sent{b: b, seq: box.seq, raw: tr.encode(p.id, box.seq, records)}
	box.seq = max(s.raw.LastSequence()+1, 0)
	box.queue = append(box.queue, s)
	return s
}

// newRecord returns a random record with a unique value.
func (tr *traffic) newRecord(scheduled bool) *oracle.Record {
	tr.values++
	value := fmt.Appendf(nil, "v%d ", tr.values)
	pad := tr.rng.IntN(100)
	if tr.rng.IntN(20) == 0 {
		pad = 2000
	}
	value = append(value, padding[:pad]...)
	r := &oracle.Record{Value: value, TimestampMs: tr.wallMs() - int64(tr.rng.IntN(50))}
	if tr.rng.IntN(3) > 0 {
		r.Key = strconv.AppendInt(nil, int64(tr.rng.IntN(10)), 10)
	}
	if tr.rng.IntN(4) == 0 {
		r.Headers = append(r.Headers, oracle.Header{Key: "trace", Value: []byte("x")})
	}
	if tr.rng.IntN(20) == 0 { // A mirroring tool copies the headers that a server added.
		r.Headers = append(r.Headers, oracle.Header{Key: "chronos-position", Value: []byte("1.0.0")},
			oracle.Header{Key: "chronos-scheduled-for", Value: []byte("5")})
	}
	if scheduled {
		tr.schedule(r)
	}
	if tr.rng.IntN(8) == 0 {
		r.Headers = append(r.Headers, oracle.Header{Key: "null"})
	}
	return r
}

var padding = bytes.Repeat([]byte("."), 4096)

// schedule gives a record a due time: mostly soon, some past, some far ahead.
func (tr *traffic) schedule(r *oracle.Record) {
	var wait int64
	switch k := tr.rng.IntN(100); {
	case k < 15:
		wait = -int64(tr.rng.IntN(5000))
	case k < 20:
		wait = 0
	case k < 60:
		wait = int64(tr.rng.IntN(200))
	case k < 85:
		wait = int64(tr.rng.IntN(20_000))
	case k < 95:
		wait = int64(tr.rng.IntN(1_800_000))
	default:
		wait = int64(tr.rng.IntN(40 * 3600 * 1000))
	}
	if wait >= 0 && tr.rng.IntN(2) == 0 {
		r.Wait, r.WaitMs = oracle.After, wait
		text := strconv.FormatInt(wait, 10)
		if wait%1000 == 0 && wait > 0 {
			text = time.Duration(wait * int64(time.Millisecond)).String()
		}
		r.Headers = append(r.Headers, oracle.Header{Key: batch.HeaderScheduleDelay, Value: []byte(text)})
		return
	}
	r.Wait, r.WaitMs = oracle.Until, tr.wallMs()+wait
	r.Headers = append(r.Headers, oracle.Header{
		Key: batch.HeaderScheduleTs, Value: strconv.AppendInt(nil, r.WaitMs, 10),
	})
}

// encode makes a batch of records.
func (tr *traffic) encode(id batch.ProducerID, seq batch.Sequence, records []*oracle.Record) batch.Batch {
	fields := make([]batch.RecordFields, len(records))
	for i, r := range records {
		fields[i] = batch.RecordFields{TimestampMs: clock.UnixMs(r.TimestampMs), Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			fields[i].Headers = append(fields[i].Headers, batch.Header{Key: h.Key, Value: h.Value})
		}
	}
	return tr.build(id, seq, fields)
}

func (tr *traffic) unacknowledged() (n int) {
	for _, p := range tr.alive() {
		for i := range p.boxes {
			n += len(p.boxes[i].queue)
		}
	}
	return n
}

// resend makes every producer retry the batches that are not in flight.
func (tr *traffic) resend() {
	for _, p := range tr.alive() {
		for i := range p.boxes {
			for _, s := range slices.Clone(p.boxes[i].queue) {
				if s.ack != nil {
					continue
				}
				tr.offer(p, int32(i), s)
				if s.ack == nil {
					break // the gate is closed
				}
			}
		}
	}
}
