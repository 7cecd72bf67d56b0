package dispatch

import (
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// readsMax bounds the reads of one partition for one answer. Records that come again may each lie
// in another batch.
const readsMax = 256

// readSlack is the part of a batch, one in so many, by which the next may be larger than the last.
const readSlack = 16

// A batch of largeBatchBytes or more is not read again for a few records, if their member was given
// others within portionWait. Its acknowledgements are then about to make room for more.
const largeBatchBytes, portionWait = 64 << 10, 20 * time.Millisecond

// patienceMin and patienceMax bound Prospect.Patience.
const patienceMin, patienceMax = time.Millisecond, 500 * time.Millisecond

// Limits are what a fetch asks for.
type Limits struct {
	Records int
	// IsExact says that no more records may come; else the batch of the last one is finished.
	IsExact bool
	// MinBytes is what is waited for. MaxBytes bounds the batches, but for the first one.
	MinBytes, MaxBytes int
}

func (c *Call) want(l Limits) ledger.Want {
	return ledger.Want{
		Holder: c.session.holder, Records: l.Records, IsExact: l.IsExact,
		NoNew: c.g.d.hasNoRoom(),
	}
}

func (c *Call) supply(q *queue, w *ledger.Want, end batch.Offset, at ledger.Moment) ledger.Supply {
	if c.g.d.isQuiesced(q.partition) {
		return ledger.Supply{}
	}
	w.Sharers, w.Portion = q.sharers, 0
	isServed := w.HasSome || at.Running-c.session.sentAt < portionWait
	if isServed && !w.IsExact && q.batchBytes >= largeBatchBytes {
		w.Portion = q.batchBytes / q.recordBytes
	}
	return q.ledger.Supply(w, end)
}

// Prospect is what Poll has found.
type Prospect struct {
	// HasSome says that Take would find records, and HasEnough that more are not waited for.
	HasSome, HasEnough bool
	// IsUrgent says that the call is to be answered now, with what there is.
	IsUrgent bool
	// Patience, unless it is 0, is how long the call may wait at most. A member that holds records has
	// fetched ahead, and its client sends their acknowledgements only after this answer: perhaps the
	// very ones that would give it credit. So it is let go soon, and the later the longer its work
	// takes.
	Patience time.Duration
	// Woken receives when another Poll may find more.
	Woken <-chan struct{}
}

// Poll looks at all partitions of the session, without reading any.
func (c *Call) Poll(l Limits) (found Prospect) {
	g, s := c.g, c.session
	g.mu.Lock()
	defer g.unlock()
	if c.watcher == nil {
		c.watcher, c.watched = progress.NewWatcher(), map[Log]struct{}{}
		if c.isCommitted = g.d.o.Host.Settings(g.id).ReadsCommitted; c.isCommitted {
			c.watcher = progress.NewCommittedWatcher()
		}
		s.wake()
		s.parked = c.watcher
	}
	// A later request of the session has taken this one's place.
	if c.isUrgent = c.isUrgent || s.isOver || s.parked != c.watcher; s.isOver {
		return Prospect{IsUrgent: true}
	}
	w, at, bytes, records := c.want(l), g.d.now(), 0, 0
	for _, p := range s.order {
		if p.holds() {
			found.Patience = min(max((at.Running-s.sentAt)/2, patienceMin), patienceMax)
		}
		if !p.isFetched {
			continue
		}
		if err := g.attachLocked(p, at); err != nil {
			c.outcome(p.partition).Err, c.isUrgent = err, true
			continue
		}
		q := p.queue
		if q.ledger == nil {
			continue
		}
		end := q.log.End(q.settings.ReadsCommitted)
		c.isUrgent = c.isUrgent || q.settings.ReadsCommitted != c.isCommitted // It was just changed.
		supply := c.supply(q, &w, end, at)
		bytes, records = bytes+supply.Records*q.recordBytes, records+supply.Records
		if supply.Records > 0 {
			found.HasSome = true
			found.HasEnough = found.HasEnough || supply.IsAll || q.recordBytes == 0
		}
		if !found.HasEnough && !c.isUrgent {
			c.watch(q.log, max(end, supply.Next), supply.TakesNew)
		}
	}
	found.HasEnough = found.HasEnough || found.HasSome && (bytes >= l.MinBytes || records >= l.Records)
	found.IsUrgent, found.Woken = c.isUrgent, c.watcher.C()
	return found
}

// watch has the call woken by what comes above an offset, if the member could take that, and in any
// case when the leader epoch ends.
func (c *Call) watch(log Log, above batch.Offset, takesNew bool) {
	if !takesNew {
		above = math.MaxInt64
	}
	c.watched[log] = struct{}{}
	log.Watch(c.watcher, above)
}

// Grow returns a buffer with the content of p and room for n more bytes.
type Grow func(p []byte, n int) []byte

// Take reads records into an empty buffer and locks them for the member. If the buffer stays empty,
// others were quicker, and the call may poll again.
func (c *Call) Take(buffer []byte, grow Grow, l Limits) []byte {
	c.g.mu.Lock()
	s := c.session
	s.turn = (s.turn + 1) % max(len(s.order), 1)
	places := slices.Concat(s.order[s.turn:], s.order[:s.turn])
	queues := make([]*queue, 0, len(places))
	for _, p := range places {
		if p.isFetched && p.queue != nil && p.queue.ledger != nil {
			queues = append(queues, p.queue)
		}
	}
	c.g.unlock()
	t := taking{c: c, want: c.want(l), buffer: buffer, grow: grow, maxBytes: l.MaxBytes}
	for _, q := range queues {
		if t.want.Records > 0 && (len(t.buffer) < t.maxBytes || len(t.buffer) == 0) {
			t.from(q)
		}
	}
	return t.buffer
}

// taking is one Take.
type taking struct {
	c        *Call
	want     ledger.Want
	buffer   []byte
	grow     Grow
	maxBytes int
}

// from takes of one queue.
func (t *taking) from(q *queue) {
	q.turn.Lock()
	defer q.turn.Unlock()
	start := len(t.buffer)
	var acquired []ledger.Range
	var taken receipt
	for range readsMax {
		r, ok := t.plan(q)
		if !ok {
			break
		}
		before := len(t.buffer)
		offer, err := t.read(q, r)
		if err != nil && r.from < q.log.Start() {
			continue // Retention was quicker.
		}
		if err != nil && len(acquired) == 0 { // Else the next fetch hears of it.
			t.c.outcome(q.partition).Err, t.c.isUrgent = err, true
		}
		if err != nil || len(t.buffer) > t.maxBytes && before > 0 {
			t.buffer = t.buffer[:before]
			break
		}
		got, serial := t.lock(q, offer, len(t.buffer)-before)
		if t.buffer = keepAcquired(t.buffer, before, got); len(got) > 0 {
			acquired, taken = append(acquired, got...), receipt{q, serial}
			t.want.From = batchEnd(t.buffer[before:])
		}
	}
	if t.want.From = 0; len(acquired) > 0 {
		o := t.c.outcome(q.partition)
		o.Acquired, o.From, o.To, o.taken, o.Err = acquired, start, len(t.buffer), taken, nil
	}
}

// read is one of the log.
type read struct {
	from, end        batch.Offset
	bytes, roomBytes int
	isCommitted      bool
}

// plan says what is to be read next, if anything.
func (t *taking) plan(q *queue) (r read, ok bool) {
	g := t.c.g
	g.mu.Lock()
	defer g.unlock()
	left, at := t.maxBytes-len(t.buffer), g.d.now()
	if g.refreshLocked(q, at) != nil || !t.c.session.fetches(q) ||
		len(t.buffer) > 0 && left < q.batchBytes {
		return r, false
	}
	r.isCommitted = q.settings.ReadsCommitted
	r.end = q.log.End(r.isCommitted)
	supply := t.c.supply(q, &t.want, r.end, at)
	// A log reads all that it is asked for, also a part of a batch. Asked for a byte, it reads one
	// batch.
	r.from, r.bytes = supply.From, 1
	if batches := min(left, supply.InRow*q.recordBytes) / max(q.batchBytes, 1); batches > 1 {
		r.bytes = min(left, batches*q.batchBytes+q.batchBytes/readSlack)
	}
	r.roomBytes = max(r.bytes, q.batchBytes+q.batchBytes/readSlack)
	return r, supply.Records > 0 && r.from >= t.want.From
}

// read appends batches to the buffer, and says which records they have for the group.
func (t *taking) read(q *queue, r read) (o ledger.Offer, err error) {
	before := len(t.buffer)
	t.buffer = t.grow(t.buffer, r.roomBytes)
	var aborted []Aborted
	if t.buffer, aborted, err = q.log.Read(t.buffer, r.from, r.bytes, r.isCommitted); err != nil {
		t.buffer = t.buffer[:before]
		return o, err
	}
	if len(t.buffer) == before { // Compaction has left nothing there.
		return ledger.Offer{From: r.from, End: r.end}, nil
	}
	if mutant.On(mutant.ShareAbortedSent) {
		aborted = nil
	}
	return offerOf(t.buffer[before:], r.from, aborted, t.c.g.id)
}

// lock takes of an offer that was read in so many bytes.
func (t *taking) lock(q *queue, o ledger.Offer, bytes int) (got []ledger.Range, serial uint64) {
	g := t.c.g
	g.mu.Lock()
	defer g.unlock()
	if !t.c.session.fetches(q) || g.d.isQuiesced(q.partition) {
		return nil, 0
	}
	records, batches := 0, 0
	for _, run := range o.Runs {
		if records += int(run.Last-run.First) + 1; run.EndsBatch {
			batches++
		}
	}
	if records > 0 {
		q.recordBytes, q.batchBytes = bytes/records+1, bytes/batches
	}
	at := g.d.now()
	if got = q.ledger.Take(nil, &t.want, o, at); len(got) == 0 {
		g.tendLocked(q, at)
	}
	return got, q.ticket()
}
