package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/schedulemodel"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// planner is the workload that schedules, replaces, cancels and moves records. It keeps one model
// from package schedulemodel for each partition.
type planner struct {
	*world

	values     int
	next       [partitionCount]batch.Offset // the consumer's next offset
	models     []*schedulemodel.Model
	writers    [partitionCount][]*writer
	unacked    [partitionCount][]*put // staged batches, in log order
	plain      [partitionCount]map[string]int64
	reads      [partitionCount]map[int64]string // the value read at each offset
	keepBytes  int                              // the topic's retention.bytes
	sent       [partitionCount][]string         // message IDs of acknowledged plain records
	once       *schedulemodel.OneShots
	retriers   [partitionCount]*retrier // send one-shots
	forwarders [partitionCount]*retrier // forward records within the topic
	exporter   *retrier                 // forwards records to another topic
	exports    metadata.TopicID
	consumed   []consumed // the most recently read records
	paused     bool
	pausing    bool          // a pause or resume has no response yet
	held       bool          // the clock has jumped ahead, and is distrusted
	off        time.Duration // offset of the clock from the true time
	accepted   time.Duration // sum of the accepted jumps
	accepting  bool          // an operator is about to accept the clock
	ahead      int64         // how far the server's time was ahead of the elapsed time, in ms
	trusted    int64         // maximum of ahead since the clock was last accepted
	backMs     int64         // sum of the small backward steps
	fullTill   time.Duration
	errorsSeen int64 // number of injected disk errors at the last call of idle
}

// writer is an idempotent producer, or a connection without a producer ID.
type writer struct {
	id     batch.ProducerID
	seq    batch.Sequence
	origin *partition.Origin
}

// put is a staged batch that was not acknowledged yet.
type put struct {
	b        *schedulemodel.Batch
	raw      batch.Batch
	ack      *progress.Ack
	writer   *writer
	sentinel string // schedule ID that reveals a non-idempotent batch after a crash
	// partialTries holds the times of attempts that may have stored the staged part, but had no space
	// for the plain part. Delays count from that attempt, not from the retry.
	partialTries []schedulemodel.Moment
}

const (
	scheduleTopic = "t"
	clockJump     = time.Minute
	inFlight      = 4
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
	p.noError(err)
	p.exports, p.exporter = exports.ID, p.newRetrier()
}

// createTopic creates the topic and its models. It returns an error only if a partition hits the
// corrupted index. The topic then exists, and is served after the next start.
func (p *planner) createTopic() (indexErr error) {
	policy := []string{"delete", "delete", "compact,delete"}[p.rng.IntN(3)]
	p.keepBytes = []int{40_000, -1}[p.rng.IntN(2)]
	topic, err := p.addTopic(replication.TopicSpec{
		Name: scheduleTopic, Partitions: partitionCount, ReplicationFactor: -1,
		Configs: map[string]string{
			metadata.ConfigInternalSegmentBytes: "16384", metadata.ConfigRetentionBytes: strconv.Itoa(p.keepBytes),
			metadata.ConfigCleanupPolicy: policy, "min.cleanable.dirty.ratio": "0.01",
			"message.timestamp.after.max.ms": "9223372036854775807",
		},
	})
	if p.isIndexFailure(err) {
		indexErr, err = err, nil
	}
	p.noError(err)
	p.topic, p.paused = topic.ID, false
	p.models, p.once = nil, schedulemodel.NewOneShots()
	for i := range partitionCount {
		p.retriers[i], p.forwarders[i] = p.newRetrier(), p.newRetrier()
		p.models = append(p.models, schedulemodel.NewModel())
		p.models[i].CatchesUp, p.models[i].SplitsBatches = true, true
		p.unacked[i], p.next[i] = nil, 0
		p.plain[i], p.reads[i] = map[string]int64{}, map[int64]string{}
		p.writers[i], p.sent[i] = nil, nil
		for n := range 3 {
			w := &writer{id: -1, origin: partition.NewOrigin()}
			if n > 0 {
				w.id, err = p.nextProducerID()
				p.noError(err)
			}
			p.writers[i] = append(p.writers[i], w)
		}
	}
	return indexErr
}

// now returns the server's guarded time.
func (p *planner) now() int64 {
	if p.m == nil {
		return p.wallMs()
	}
	return int64(p.m.ClockState().Server)
}

func (p *planner) moment() schedulemodel.Moment {
	return schedulemodel.Moment{
		Step: p.step, NowMs: p.now(), PassedMs: p.clock.Elapsed().Milliseconds(), BackMs: p.backMs,
		Paused: p.paused, Pausing: p.pausing, Held: p.held, ClockWrong: p.isUntrusted(),
	}
}

// trueMs returns the true time, which the clients use.
func (p *planner) trueMs() int64 { return p.wallMs() - p.off.Milliseconds() }

// isOff reports whether the clock is wrong.
func (p *planner) isOff() bool { return p.off != 0 }

func (p *planner) nextStep() int64 { return p.step + 1 }

// ending collects the acknowledgements that were sent before the process ended.
func (p *planner) ending(bool) { p.collectAcks() }

// afterStep reads the new records and collects acknowledgements.
func (p *planner) afterStep() {
	m := p.moment()
	for i, model := range p.models {
		model.Grow(int64(p.partition(int32(i)).LogEnd()), m)
		p.noError(model.Tick(m))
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
			d := schedulemodel.Delivery{
				Offset: b.FirstOffset + int64(r.OffsetDelta), StampMs: b.FirstTimestamp + r.TimestampDelta64,
				BatchTimeMs: b.FirstTimestamp, Key: string(r.Key), Value: string(r.Value),
			}
			for _, h := range r.Headers {
				d.Headers = append(d.Headers, schedulemodel.Header{Key: h.Key, Value: string(h.Value)})
			}
			p.checkRecord(i, d, b.Attributes&harness.DeliveryBit != 0)
		})
		if err != nil {
			p.fail(fmt.Errorf("partition %d, offset %d: %w", i, p.next[i], err))
		}
		p.next[i] = next
	}
}

// checkRecord checks one fetched record against the models.
func (p *planner) checkRecord(i int32, d schedulemodel.Delivery, marked bool) {
	if was, known := p.reads[i][d.Offset]; known {
		if was != d.Value {
			p.fail(fmt.Errorf("offset %d of partition %d was %.30q and is %.30q", d.Offset, i, was, d.Value))
		}
		return
	}
	p.reads[i][d.Offset] = d.Value
	p.keepConsumed(d)
	if p.once.Has(d.Value) {
		if err := p.once.Observe(i, d, p.models[i].Written(d.Offset)); err != nil {
			p.fail(fmt.Errorf("partition %d, offset %d: %w", i, d.Offset, err))
		}
		return
	}
	d.Inline = !marked
	if marked || p.models[i].Has(d.Value) {
		if err := p.models[i].Observe(d, p.moment()); err != nil {
			p.fail(fmt.Errorf("partition %d, offset %d: %w", i, d.Offset, err))
		}
		return
	}
	if p.models[i].HasPlain(d.Value) {
		if err := p.models[i].ObservePlain(d); err != nil {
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

// collectAcks removes the acknowledged batches from unacked.
func (p *planner) collectAcks() {
	for i := range p.unacked {
		waits := map[*writer]bool{} // A connection responds in order.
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

// started checks the recovered state, and retries the unacknowledged batches.
func (p *planner) started() {
	p.errorsSeen = 0
	p.checkClock()
	if p.m.Image().TopicByID(p.topic) == nil { // it was being deleted
		p.must(p.createTopic())
		return
	}
	for i, end := range p.logEnds() {
		p.models[i].Crashed(int64(end), p.moment())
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
	p.afterStep()
}

// sendAgain retries the unacknowledged batches of idempotent producers. For other batches, it looks
// up the sentinel record to learn whether they survived.
func (p *planner) sendAgain(i int32) {
	var lost []*schedulemodel.Batch
	defer func() { p.models[i].Lose(lost...) }() // even if the node crashes again
	for _, u := range slices.Clone(p.unacked[i]) {
		if u.writer.id >= 0 {
			if err := p.offerSchedule(i, u); err != nil {
				p.must(fmt.Errorf("a retry is refused: %w", err))
			}
			continue
		}
		found, _, err := pending.List(context.Background(), p.m, pending.Filter{
			Topic: scheduleTopic, Partition: i, ID: u.sentinel, Limit: 1,
		})
		p.must(err)
		p.models[i].MarkPartial(u.b)
		if len(found) == 0 {
			lost = append(lost, u.b)
			p.totals[lostBatches]++
		} else if len(lost) > 0 {
			p.fail(fmt.Errorf("the staging log of partition %d has %s, but lacks an earlier batch", i, u.sentinel))
		}
		p.unacked[i] = slices.DeleteFunc(p.unacked[i], func(o *put) bool { return o == u })
	}
}

// offerSchedule gives a staged batch to the server.
func (p *planner) offerSchedule(i int32, u *put) error {
	part, err := p.m.Partition(p.topic, i)
	if err != nil {
		return err
	}
	tried := []schedulemodel.Moment{p.moment()} // The batch is accepted at one of these moments.
	try := func() {
		if m := p.moment(); m.NowMs != tried[len(tried)-1].NowMs {
			tried = append(tried, m)
		}
	}
	isRepeated := false
	ack, err := p.appendStepping(part, u.raw, u.writer.origin, func() {
		isRepeated = true
		p.models[i].Repeated(u.b) // The abandoned attempt may have held the records that it edits.
		p.grow()                  // The batch cannot cancel or replace records that are delivered while it waits.
		try()
	})
	try()
	if err != nil && !p.isIndexFailure(err) && !p.isDown() {
		if slices.ContainsFunc(u.b.Records, func(r *schedulemodel.Record) bool { return r.Plain }) {
			u.partialTries = append(u.partialTries, tried...)
		}
		return err
	}
	u.ack = ack
	err = errors.Join(err, p.recordAppend(i, u, tried...)) // After a crash, the batch may still be stored.
	if isRepeated {
		p.models[i].Repeated(u.b)
	}
	return err
}

// recordAppend tells the model that a batch was accepted at one of the given moments, or partly by
// an earlier attempt.
func (p *planner) recordAppend(i int32, u *put, tried ...schedulemodel.Moment) (err error) {
	for _, m := range slices.Concat(u.partialTries, tried) {
		err = errors.Join(err, p.models[i].Append(u.b, m))
	}
	u.partialTries = nil
	return err
}

// grow reports the partitions' log end offsets to the models.
func (p *planner) grow() {
	for i, model := range p.models {
		if part, err := p.m.Partition(p.topic, int32(i)); err == nil && !p.isDeposed() {
			model.Grow(int64(part.LogEnd()), p.moment())
		}
	}
}

// history runs one random history to its end.
func (p *planner) history(ops int) (totals, error) {
	return p.totals, p.run(func() {
		p.begin()
		for range ops {
			doOneOf(p.world, p, scheduleOps)
		}
		p.finish()
	})
}

// finish delivers all pending records, and checks that none is left, even after each kind of
// restart.
func (p *planner) finish() {
	p.stopFaults()
	if p.isOff() {
		p.endJump()
	}
	p.setPause(false)
	p.clock.Advance(20 * time.Second) // past every retry
	for i := range p.models {
		p.cancelEndless(int32(i))
	}
	p.drain()
	p.checkIdleRestarts(p.killNow)
	for _, model := range p.models {
		p.totals.add(totals{deliveries: model.Delivered, expiries: model.Expired, droppedRecords: model.Dropped})
	}
}

// cancelEndless cancels the records that recur forever.
func (p *planner) cancelEndless(i int32) {
	cursor := ""
	p.idle()
	for {
		found, next, err := pending.List(context.Background(), p.m, pending.Filter{
			Topic: scheduleTopic, Partition: i, Limit: 1000, Cursor: cursor,
		})
		p.noError(err)
		for _, one := range found {
			if (one.Every > 0 || one.Cron != "") && one.Count == 0 && one.Until <= 0 {
				whole, err := pending.Get(p.m, scheduleTopic, i, one.Position)
				p.noError(err)
				r, err := p.models[i].Find(string(whole.Value), int64(one.Due))
				p.noError(err)
				p.sendCommand(i, r, pending.Cancel, one.Position, int64(one.Due), 0)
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
	if p.options.ScheduleLimits.BusySteps > 0 { // The metrics trail the logs during a rest.
		p.idle()
		p.clock.Advance(time.Second)
	}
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
	p.noError(p.once.Finish())
	for i, model := range p.models {
		if least, _ := model.Pending(); least > 0 {
			p.fail(fmt.Errorf("partition %d: nothing is pending, but the model still expects %s", i, model.Unsettled()))
		}
		if n := len(p.unacked[i]); n > 0 {
			p.fail(fmt.Errorf("partition %d: %d batches are never acknowledged", i, n))
		}
	}
	if n := p.m.Metrics().Pending; n != 0 {
		p.fail(fmt.Errorf("%d are pending for ever", n))
	}
}
