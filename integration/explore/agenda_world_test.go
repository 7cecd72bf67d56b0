package explore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/agenda"
	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// planner is the workload of schedules that are put, replaced, cancelled, steered and lost. Its books
// are of package agenda, one for each partition.
type planner struct {
	*world

	values     int
	next       [partitionCount]batch.Offset // where the consumer goes on
	books      []*agenda.Book
	writers    [partitionCount][]*writer
	unacked    [partitionCount][]*put // of staged batches, in the order of the log
	plain      [partitionCount]map[string]int64
	reads      [partitionCount]map[int64]string // what was read at each offset
	keepBytes  int                              // the topic's retention.bytes
	sent       [partitionCount][]string         // message ids of plain records that were acknowledged
	once       *agenda.OneShots
	clerks     [partitionCount]*clerk // send one-shots
	copiers    [partitionCount]*clerk // pass records on within the topic
	exporter   *clerk                 // and into another one
	exports    metadata.TopicID
	passable   []passable // records that were read, the last few
	paused     bool
	held       bool          // the clock has jumped ahead, and is distrusted
	off        time.Duration // how far the clock is ahead of the right time; behind it if negative
	accepted   time.Duration // how far ahead the jumps went that were accepted
	accepting  bool          // an operator is about to accept the clock
	ahead      int64         // how far the server's time was ahead of the elapsed time, in ms
	trusted    int64         // the greatest that ahead was since a clock was accepted
	backMs     int64         // by how much the clock was set back, a little each time
	fullTill   time.Duration
	errorsSeen int64 // when the book last asked whether a delivery may wait for space
}

// writer is a producer with an id, or a connection without.
type writer struct {
	id     batch.ProducerID
	seq    batch.Sequence
	origin *partition.Origin
}

// put is a staged batch that was not acknowledged yet.
type put struct {
	b      *agenda.Batch
	raw    batch.Batch
	ack    *progress.Ack
	writer *writer
	proof  string // id of the record by which one without a producer id is found after a crash
	// halfTaken is when the part for later may have been taken by a try that found no space for the
	// plain part. Its delays count from then, not from the retry.
	halfTaken []agenda.Moment
}

const (
	agendaTopic = "t"
	clockJump   = time.Minute
	inFlight    = 4
)

func newPlanner(seed uint64) *planner {
	p := &planner{}
	p.world = newWorld(seed, p, hazards{lostIndex: 12, flippedByte: 11, kill: 4, outage: 2, cutAfterKill: true})
	p.options.MaxClockJump, p.options.BootID = clockJump, "the same"
	return p
}

// begin makes the topics.
func (p *planner) begin() {
	p.stepped()
	p.must(p.createTopic())
	exports, err := p.addTopic(replication.TopicSpec{
		Name: "exports", Partitions: 1, ReplicationFactor: -1,
	})
	p.judge(err)
	p.exports, p.exporter = exports.ID, p.newClerk()
}

// createTopic makes the topic and its books. It returns the error of a partition that has met the
// flipped byte of the index: the topic is there then, and served after the next start.
func (p *planner) createTopic() (spoiled error) {
	policy := []string{"delete", "delete", "compact,delete"}[p.rng.IntN(3)]
	p.keepBytes = []int{40_000, -1}[p.rng.IntN(2)]
	topic, err := p.addTopic(replication.TopicSpec{
		Name: agendaTopic, Partitions: partitionCount, ReplicationFactor: -1,
		Configs: map[string]string{
			metadata.ConfigInternalSegmentBytes: "16384", metadata.ConfigRetentionBytes: strconv.Itoa(p.keepBytes),
			metadata.ConfigCleanupPolicy: policy, "min.cleanable.dirty.ratio": "0.01",
			"message.timestamp.after.max.ms": "9223372036854775807",
		},
	})
	if p.isSpoiled(err) {
		spoiled, err = err, nil
	}
	p.judge(err)
	p.topic, p.paused = topic.ID, false
	p.books, p.once = nil, agenda.NewOneShots()
	for i := range partitionCount {
		p.clerks[i], p.copiers[i] = p.newClerk(), p.newClerk()
		p.books = append(p.books, agenda.NewBook())
		p.books[i].CatchesUp, p.books[i].Parts = true, true
		p.unacked[i], p.next[i] = nil, 0
		p.plain[i], p.reads[i] = map[string]int64{}, map[int64]string{}
		p.writers[i], p.sent[i] = nil, nil
		for n := range 3 {
			w := &writer{id: -1, origin: partition.NewOrigin()}
			if n > 0 {
				w.id, err = p.nextProducerID()
				p.judge(err)
			}
			p.writers[i] = append(p.writers[i], w)
		}
	}
	return spoiled
}

// now is the time by which the server goes.
func (p *planner) now() int64 {
	if p.m == nil {
		return p.wallMs()
	}
	return int64(p.m.ClockState().Server)
}

func (p *planner) moment() agenda.Moment {
	return agenda.Moment{
		Step: p.step, NowMs: p.now(), PassedMs: p.clock.Elapsed().Milliseconds(), BackMs: p.backMs,
		Paused: p.paused, Held: p.held, Wrong: p.isDoubted(),
	}
}

// rightMs is the time of day as everybody else has it.
func (p *planner) rightMs() int64 { return p.wallMs() - p.off.Milliseconds() }

// isOff says whether the clock is wrong.
func (p *planner) isOff() bool { return p.off != 0 }

func (p *planner) nextStep() int64 { return p.step + 1 }

// ending hears the answers: what was answered was answered.
func (p *planner) ending(bool) { p.collectAcks() }

// look reads what there is to read, and hears the answers.
func (p *planner) look() {
	m := p.moment()
	for i, book := range p.books {
		book.Grow(int64(p.partition(int32(i)).LogEnd()), m)
		p.judge(book.Tick(m))
		p.readOn(int32(i))
	}
	p.collectAcks()
}

// readOn reads a partition up to its high watermark.
func (p *planner) readOn(i int32) {
	part := p.partition(i)
	p.next[i] = max(p.next[i], part.LogStart())
	for p.next[i] < part.HighWatermark() {
		next, err := eachRecord(p.fetch(part, p.next[i], 1<<16), func(b *kmsg.RecordBatch, r *kmsg.Record) {
			d := agenda.Delivery{
				Offset: b.FirstOffset + int64(r.OffsetDelta), StampMs: b.FirstTimestamp + r.TimestampDelta64,
				MadeMs: b.FirstTimestamp, Key: string(r.Key), Value: string(r.Value),
			}
			for _, h := range r.Headers {
				d.Headers = append(d.Headers, agenda.Header{Key: h.Key, Value: string(h.Value)})
			}
			p.sight(i, d, b.Attributes&harness.MarkBit != 0)
		})
		if err != nil {
			p.fail(fmt.Errorf("partition %d, offset %d: %w", i, p.next[i], err))
		}
		p.next[i] = next
	}
}

// sight judges one record.
func (p *planner) sight(i int32, d agenda.Delivery, marked bool) {
	if was, known := p.reads[i][d.Offset]; known {
		if was != d.Value {
			p.fail(fmt.Errorf("offset %d of partition %d was %.30q and is %.30q", d.Offset, i, was, d.Value))
		}
		return
	}
	p.reads[i][d.Offset] = d.Value
	p.keepPassable(d)
	if p.once.Has(d.Value) {
		if err := p.once.See(i, d, p.books[i].Written(d.Offset)); err != nil {
			p.fail(fmt.Errorf("partition %d, offset %d: %w", i, d.Offset, err))
		}
		return
	}
	if d.Among = !marked; marked || p.books[i].Has(d.Value) {
		if err := p.books[i].See(d, p.moment()); err != nil {
			p.fail(fmt.Errorf("partition %d, offset %d: %w", i, d.Offset, err))
		}
		return
	}
	if p.books[i].HasPlain(d.Value) {
		if err := p.books[i].SeePlain(d); err != nil {
			p.fail(fmt.Errorf("partition %d, offset %d: %w", i, d.Offset, err))
		}
		return
	}
	at, known := p.plain[i][d.Value]
	if !known || at >= 0 {
		p.fail(fmt.Errorf("plain record %q at offset %d of partition %d: at %d before", d.Value, d.Offset, i, at))
	}
	p.plain[i][d.Value] = d.Offset
}

// collectAcks hears which batches are acknowledged.
func (p *planner) collectAcks() {
	for i := range p.unacked {
		waits := map[*writer]bool{} // a connection answers in order
		p.unacked[i] = slices.DeleteFunc(p.unacked[i], func(u *put) bool {
			if waits[u.writer] || u.ack == nil || !isDone(u.ack) {
				waits[u.writer] = true
				return false
			}
			if _, err := u.ack.Result(); err != nil {
				u.ack, waits[u.writer] = nil, true
				return false
			}
			p.totals[acked]++
			return true
		})
	}
}

// started compares what there is with what must be, and sends again what has no answer.
func (p *planner) started() {
	p.errorsSeen = 0
	p.judgeClock()
	if p.m.Image().TopicByID(p.topic) == nil { // it was being deleted
		p.must(p.createTopic())
		return
	}
	for i, end := range p.logEnds() {
		p.books[i].Crashed(int64(end), p.moment())
		p.once.Crashed(int32(i), int64(end))
		if end < p.next[i] {
			p.fail(fmt.Errorf("partition %d ends at %d, up to %d was read", i, end, p.next[i]))
		}
		p.next[i] = p.partition(int32(i)).LogStart()
	}
	for i := range int32(partitionCount) {
		p.sendAgain(i)
	}
	p.mustLive(nil)
	p.look()
}

// sendAgain gives the server what it has not answered: what has no producer id is looked for.
func (p *planner) sendAgain(i int32) {
	var lost []*agenda.Batch
	defer func() { p.books[i].Lose(lost...) }() // also if the node goes meanwhile
	for _, u := range slices.Clone(p.unacked[i]) {
		if u.writer.id >= 0 {
			if err := p.offerAgenda(i, u); err != nil {
				p.must(fmt.Errorf("a retry is refused: %w", err))
			}
			continue
		}
		found, _, err := pending.List(context.Background(), p.m, pending.Filter{
			Topic: agendaTopic, Partition: i, ID: u.proof, Limit: 1,
		})
		p.must(err)
		p.books[i].Halve(u.b)
		if len(found) == 0 {
			lost = append(lost, u.b)
			p.totals[lostBatches]++
		} else if len(lost) > 0 {
			p.fail(fmt.Errorf("the staging log of partition %d has %s, and not what came before it", i, u.proof))
		}
		p.unacked[i] = slices.DeleteFunc(p.unacked[i], func(o *put) bool { return o == u })
	}
}

// offerAgenda gives a staged batch to the server.
func (p *planner) offerAgenda(i int32, u *put) error {
	part, err := p.m.Partition(p.topic, i)
	if err != nil {
		return err
	}
	tried := []agenda.Moment{p.moment()} // at one of them it was taken
	try := func() {
		if m := p.moment(); m.NowMs != tried[len(tried)-1].NowMs {
			tried = append(tried, m)
		}
	}
	ack, err := p.appendBeside(part, u.raw, u.writer.origin, func() {
		p.grow() // What is delivered while the batch waits was not cancelled or replaced by it.
		try()
	})
	try()
	if err != nil && !p.isSpoiled(err) && !p.isDown() {
		if slices.ContainsFunc(u.b.Records, func(r *agenda.Record) bool { return r.Plain }) {
			u.halfTaken = append(u.halfTaken, tried...)
		}
		return err
	}
	u.ack = ack
	return errors.Join(err, p.book(i, u, tried...)) // If the process ends, it may be there.
}

// book tells the book that a batch was taken at one of these moments, or a part of it before.
func (p *planner) book(i int32, u *put, tried ...agenda.Moment) (err error) {
	for _, m := range slices.Concat(u.halfTaken, tried) {
		err = errors.Join(err, p.books[i].Append(u.b, m))
	}
	u.halfTaken = nil
	return err
}

// grow tells the books how far the partitions' logs have come.
func (p *planner) grow() {
	for i, book := range p.books {
		if part, err := p.m.Partition(p.topic, int32(i)); err == nil && !p.isDeposed() {
			book.Grow(int64(part.LogEnd()), p.moment())
		}
	}
}

// history runs one random history to its end.
func (p *planner) history(ops int) (totals, error) {
	return p.totals, p.run(func() {
		p.begin()
		for range ops {
			doOneOf(p.world, p, agendaOps)
		}
		p.finish()
	})
}

// finish lets everything come due, and demands that nothing is left then, now and after every kind of
// start.
func (p *planner) finish() {
	p.calm()
	if p.isOff() {
		p.clockReturns()
	}
	p.setPause(false)
	p.clock.Advance(20 * time.Second) // past every retry
	for i := range p.books {
		p.cancelEndless(int32(i))
	}
	p.drain()
	p.checkStartsAtRest(p.killNow)
	for _, book := range p.books {
		p.totals.add(totals{deliveries: book.Delivered, expiries: book.Expired, droppedRecords: book.Dropped})
	}
}

// cancelEndless cancels what recurs for ever.
func (p *planner) cancelEndless(i int32) {
	cursor := ""
	p.idle()
	for {
		found, next, err := pending.List(context.Background(), p.m, pending.Filter{
			Topic: agendaTopic, Partition: i, Limit: 1000, Cursor: cursor,
		})
		p.judge(err)
		for _, one := range found {
			if (one.Every > 0 || one.Cron != "") && one.Count == 0 && one.Until <= 0 {
				whole, err := pending.Get(p.m, agendaTopic, i, one.Position)
				p.judge(err)
				r, err := p.books[i].Find(string(whole.Value), int64(one.Due))
				p.judge(err)
				p.order(i, r, pending.Cancel, one.Position, int64(one.Due), 0)
			}
		}
		if cursor = next; cursor == "" {
			return
		}
	}
}

// drainRounds bounds how often time is moved to the next due time.
const drainRounds = 2000

func (p *planner) drain() {
	for range drainRounds {
		p.idle()
		m := p.m.Metrics()
		if m.Pending == 0 {
			break
		}
		if !m.HasNextDue {
			p.fail(fmt.Errorf("%d are pending and nothing is due next", m.Pending))
		}
		p.clock.Advance(time.Duration(max(int64(m.NextDue)-p.now(), 1)) * time.Millisecond)
	}
	p.judge(p.once.Finish())
	for i, book := range p.books {
		if least, _ := book.Pending(); least > 0 {
			p.fail(fmt.Errorf("partition %d: nothing is pending, and these are owed: %s", i, book.Unsettled()))
		}
		if n := len(p.unacked[i]); n > 0 {
			p.fail(fmt.Errorf("partition %d: %d batches are never acknowledged", i, n))
		}
	}
	if n := p.m.Metrics().Pending; n != 0 {
		p.fail(fmt.Errorf("%d are pending for ever", n))
	}
}
