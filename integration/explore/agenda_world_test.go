package explore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/agenda"
	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer"
)

// planner is one node whose schedules are put, replaced, cancelled, steered and lost, and a book of
// each partition that judges what a consumer reads. One goroutine owns it.
type planner struct {
	world // for its clock, file system, life and report; it has no oracle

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
	faulted    int64 // errors of the disk so far in this life
	killing    bool  // a kill is armed
	errorsSeen int64 // when the book last asked whether a delivery may wait for space
	spoiled    bool  // a byte of the index was flipped
	count      agendaTotals
}

// writer is a producer with an id, or a connection without.
type writer struct {
	id     batch.ProducerID
	seq    batch.Sequence
	origin *replication.Origin
}

// put is a staged batch that was not acknowledged yet.
type put struct {
	b      *agenda.Batch
	raw    batch.Batch
	ack    *replication.Ack
	writer *writer
	proof  string // id of the record by which one without a producer id is found after a crash
}

const (
	agendaTopic = "t"
	clockJump   = time.Minute
	inFlight    = 4
	startsMax   = 12 // tries, of which some are cut off and some find a damaged index
)

func newPlanner(seed uint64) *planner {
	p := &planner{world: world{
		seed: seed, rng: rand.New(rand.NewPCG(seed, 2)), clock: clock.NewManual(time.UnixMilli(startMs)),
	}}
	p.options = replication.Options{
		DataDir: dataDir, Clock: p.clock, Manual: true, SegmentBytes: 16 << 10, JournalBytes: 512 << 10,
		TickMs: []int{1, 1, 10}[p.rng.IntN(3)], WheelSize: []int{0, 256}[p.rng.IntN(2)],
		MaxClockJump: clockJump, BootID: "the same",
	}
	p.setFS(vfs.NewCrash(seed))
	return p
}

// begin opens the node for the first time and makes the topic.
func (p *planner) begin() {
	p.beginLife()
	m, err := p.openManager()
	p.sound(err)
	p.m = m
	p.stepped()
	p.createTopic()
	exports, err := p.m.CreateTopic(replication.TopicSpec{
		Name: "exports", Partitions: 1, ReplicationFactor: -1,
	}, false)
	p.sound(err)
	p.exports, p.exporter = exports.ID, p.newClerk()
}

// sound ends the history on an error that no crash explains.
func (p *planner) sound(err error) {
	if err != nil {
		p.fail(err)
	}
}

func (p *planner) createTopic() {
	policy := []string{"delete", "delete", "compact,delete"}[p.rng.IntN(3)]
	p.keepBytes = []int{40_000, -1}[p.rng.IntN(2)]
	topic, err := p.m.CreateTopic(replication.TopicSpec{
		Name: agendaTopic, Partitions: partitionCount, ReplicationFactor: -1,
		Configs: map[string]string{
			metadata.ConfigInternalSegmentBytes: "16384", metadata.ConfigRetentionBytes: strconv.Itoa(p.keepBytes),
			metadata.ConfigCleanupPolicy: policy, "min.cleanable.dirty.ratio": "0.01",
			"message.timestamp.after.max.ms": "9223372036854775807",
		},
	}, false)
	p.sound(err)
	p.topic, p.paused = topic.ID, false
	p.books, p.once = nil, agenda.NewOneShots()
	for i := range partitionCount {
		p.clerks[i], p.copiers[i] = p.newClerk(), p.newClerk()
		p.books = append(p.books, agenda.NewBook())
		p.books[i].CatchesUp, p.books[i].Parts = looksFor(byBurst), looksFor(byPause)
		p.unacked[i], p.next[i] = nil, 0
		p.plain[i], p.reads[i] = map[string]int64{}, map[int64]string{}
		p.writers[i], p.sent[i] = nil, nil
		for n := range 3 {
			w := &writer{id: -1, origin: replication.NewOrigin()}
			if n > 0 {
				w.id, err = p.m.NextProducerID()
				p.sound(err)
			}
			p.writers[i] = append(p.writers[i], w)
		}
	}
}

// now is the time by which the server goes.
func (p *planner) now() int64 {
	if p.m == nil {
		return p.world.now()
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
func (p *planner) rightMs() int64 { return p.world.now() - p.off.Milliseconds() }

// isOff says whether the clock is wrong.
func (p *planner) isOff() bool { return p.off != 0 }

// act makes one step. It reports whether the node lived through it.
func (p *planner) act(name string, f func() error) (lived bool) {
	p.step++
	p.note("%s", name)
	err := f()
	if p.killing && p.disk.Stats().Injected > p.faulted {
		p.note("the process is killed: %v", err)
		p.collectAcks() // what was answered was answered
		p.die()
		return false
	}
	if p.isSpoiled(err) {
		p.note("the process ends: %v", err)
		p.collectAcks()
		p.die()
		return false
	}
	p.sound(err)
	if !p.watch() {
		p.die()
		return false
	}
	return true
}

// watch looks, and reports whether the node lived through that.
func (p *planner) watch() (lived bool) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case nodeGone:
			p.dying = false // world's own way to say it
		case failure:
			if !p.killing || !strings.Contains(r.err.Error(), errKilled.Error()) && !p.isSpoiled(r.err) {
				panic(r)
			}
		default:
			panic(r)
		}
	}()
	p.look()
	return true
}

// isSpoiled says whether an error is of the index in which a byte was flipped. The next start makes
// a new one.
func (p *planner) isSpoiled(err error) bool {
	return p.spoiled && errors.Is(err, timer.ErrIndex)
}

// look reads what there is to read, and hears the answers.
func (p *planner) look() {
	m := p.moment()
	for i, book := range p.books {
		book.Grow(int64(p.partition(int32(i)).LogEnd()), m)
		p.sound(book.Tick(m))
		p.readOn(int32(i))
	}
	p.collectAcks()
}

// readOn reads a partition up to its high watermark.
func (p *planner) readOn(i int32) {
	part := p.partition(i)
	p.next[i] = max(p.next[i], part.LogStart())
	for p.next[i] < part.HighWatermark() {
		out, _, err := part.Read(p.buf[:0], replication.FetchRead{
			From: p.next[i], MaxBytes: 1 << 16, MinOne: true, CurrentEpoch: part.LeaderEpoch(),
			LastFetchedEpoch: -1,
		})
		p.sound(err)
		p.buf = out
		batches, err := harness.SplitBatches(out)
		p.sound(err)
		if len(batches) == 0 {
			p.fail(fmt.Errorf("nothing to read at %d of partition %d below its high watermark", p.next[i], i))
		}
		for _, b := range batches {
			records, err := harness.Records(b)
			p.sound(err)
			for _, r := range records {
				d := agenda.Delivery{
					Offset: b.FirstOffset + int64(r.OffsetDelta), StampMs: b.FirstTimestamp + r.TimestampDelta64,
					MadeMs: b.FirstTimestamp, Key: string(r.Key), Value: string(r.Value),
				}
				for _, h := range r.Headers {
					d.Headers = append(d.Headers, agenda.Header{Key: h.Key, Value: string(h.Value)})
				}
				p.sight(i, d, b.Attributes&harness.MarkBit != 0)
			}
			p.next[i] = batch.Offset(b.FirstOffset + int64(b.LastOffsetDelta) + 1)
		}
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
			p.count.acked++
			return true
		})
	}
}

// die ends the process, and sometimes the power goes with it; then the node starts again.
func (p *planner) die() {
	p.endProcess()
	if keep := []float64{-1, 0, 0.5}[p.rng.IntN(3)]; keep >= 0 {
		p.note("what was not synced is lost, but for %v of it", keep)
		p.setFS(p.fs.Crash(keep, p.rng))
	}
	p.count.crashes++
	if p.rng.IntN(2) == 0 {
		outage := time.Duration(p.rng.IntN([]int{300, 30_000}[p.rng.IntN(2)])) * time.Millisecond
		p.note("it is down for %v", outage)
		p.clock.Advance(outage)
	}
	p.startAgain()
}

// startAgain opens the node until it stays open and has all that was sent.
func (p *planner) startAgain() {
	for tries := 0; ; tries++ {
		if !p.quiet && p.rng.IntN(6) == 0 {
			p.spoilIndex()
		}
		p.beginLife()
		p.killing, p.faulted, p.errorsSeen = false, 0, 0
		if !p.quiet && tries < crashesPerStart && p.rng.IntN(4) == 0 {
			p.armKill(1 + p.rng.IntN(200))
		}
		m, err := p.openManager()
		if err == nil {
			p.m = m
			p.judgeClock()
			err = p.ready()
		}
		if err == nil && p.recovered() {
			if !p.quiet && p.rng.IntN(2) == 0 {
				p.disk.Clear()
				p.killing = p.disk.Stats().Injected > 0 // the index's own goroutines met it
			}
			return
		}
		if tries > startsMax {
			p.fail(fmt.Errorf("it does not start in %d tries: %w", tries, err))
		}
		if p.isSpoiled(err) {
			p.note("the start ends: %v", err)
			p.endProcess()
			continue
		}
		if !p.killing || p.disk.Stats().Injected == 0 {
			p.sound(err)
		}
		p.note("the process is killed during its start: %v", err)
		p.count.startCrashes++
		p.endProcess()
		if p.rng.IntN(2) == 0 {
			p.setFS(p.fs.Crash(0.5, p.rng))
		}
	}
}

// ready says why a partition is not in service.
func (p *planner) ready() error {
	if p.m.Image().TopicByID(p.topic) == nil {
		return nil // it was being deleted
	}
	return p.offline()
}

// recovered compares what there is after a start with what must be, and sends again what has no
// answer. It reports whether the node lived through that.
func (p *planner) recovered() bool {
	if p.m.Image().TopicByID(p.topic) == nil {
		p.createTopic()
		return true
	}
	p.step++
	for i := range int32(partitionCount) {
		part, err := p.m.Partition(p.topic, i)
		if err != nil {
			return false
		}
		p.books[i].Crashed(int64(part.LogEnd()), p.moment())
		p.once.Crashed(i, int64(part.LogEnd()))
		if part.LogEnd() < p.next[i] {
			p.fail(fmt.Errorf("partition %d ends at %d, up to %d was read", i, part.LogEnd(), p.next[i]))
		}
		p.next[i] = part.LogStart()
	}
	for i := range int32(partitionCount) {
		if !p.sendAgain(i) {
			return false
		}
	}
	if p.disk.Stats().Injected > 0 {
		return false
	}
	return p.watch()
}

// sendAgain gives the server what it has not answered: what has no producer id is looked for.
func (p *planner) sendAgain(i int32) bool {
	var lost []*agenda.Batch
	for _, u := range slices.Clone(p.unacked[i]) {
		if u.writer.id < 0 {
			found, _, err := p.m.ListPending(context.Background(), replication.PendingFilter{
				Topic: agendaTopic, Partition: i, ID: u.proof, Limit: 1,
			})
			if err != nil {
				return false
			}
			p.books[i].Halve(u.b)
			if len(found) == 0 {
				lost = append(lost, u.b)
				p.count.lost++
			} else if len(lost) > 0 {
				p.fail(fmt.Errorf("the staging log of partition %d has %s, and not what came before it", i, u.proof))
			}
			p.unacked[i] = slices.DeleteFunc(p.unacked[i], func(o *put) bool { return o == u })
			continue
		}
		if err := p.offerAgenda(i, u); err != nil {
			if p.disk.Stats().Injected > 0 || p.isSpoiled(err) {
				p.books[i].Lose(lost...)
				return false
			}
			p.fail(fmt.Errorf("a retry is refused: %w", err))
		}
	}
	p.books[i].Lose(lost...)
	return true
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
	if err != nil && !p.isSpoiled(err) && !(p.killing && p.disk.Stats().Injected > p.faulted) {
		return err
	}
	for _, m := range tried { // If the process ends, it may be there.
		err = errors.Join(err, p.books[i].Append(u.b, m))
	}
	u.ack = ack
	return err
}

// grow tells the books how far the partitions' logs have come.
func (p *planner) grow() {
	for i, book := range p.books {
		if part, err := p.m.Partition(p.topic, int32(i)); err == nil {
			book.Grow(int64(part.LogEnd()), p.moment())
		}
	}
}

// spoilIndex deletes the index, or flips a byte in one of its files.
func (p *planner) spoilIndex() {
	p.count.spoiled++
	names, err := p.fs.List(indexDir)
	if err != nil || len(names) == 0 || p.rng.IntN(2) == 0 {
		p.note("the index is deleted")
		p.sound(p.fs.RemoveAll(indexDir))
		return
	}
	slices.Sort(names)
	name := p.fs.PathJoin(indexDir, names[p.rng.IntN(len(names))])
	info, err := p.fs.Stat(name)
	// Damage at the end of a MANIFEST looks like a torn tail to Pebble, which goes on with what came
	// before it.
	if err != nil || info.Size() == 0 || strings.HasSuffix(name, "LOCK") || strings.Contains(name, "MANIFEST") {
		return
	}
	p.note("a byte of %s is flipped", name)
	p.spoiled = true
	f, err := p.fs.OpenReadWrite(name, "")
	p.sound(err)
	at, one := p.rng.Int64N(info.Size()), []byte{0}
	_, err = f.ReadAt(one, at)
	p.sound(err)
	one[0] ^= 1 << p.rng.IntN(8)
	_, err = f.WriteAt(one, at)
	p.sound(errors.Join(err, f.Sync(), f.Close()))
}

func (p *planner) armKill(within int) {
	p.killing, p.faulted = true, p.disk.Stats().Injected
	p.disk.Add(vfs.Fault{Nth: within, Err: errKilled})
	p.note("a kill at file operation %d from now", within)
}

// history runs one history to its end and makes one error of whatever goes wrong.
func (p *planner) history(ops int) (err error) {
	defer func() {
		var cause error
		switch r := recover().(type) {
		case nil:
			return
		case failure:
			cause = r.err
		default:
			cause = fmt.Errorf("panic: %v\n%s", r, debug.Stack())
		}
		err = fmt.Errorf("seed %d: %w\nthe last operations:\n%s\nagain: go test ./integration/explore"+
			" -run 'TestAgenda$' -agenda.seed=%d -agenda.ops=%d -agenda.also=%s", p.seed, cause, strings.Join(p.ops, "\n"),
			p.seed, ops, *alsoFlag)
	}()
	defer func() {
		if p.m != nil {
			_ = p.m.Close()
		}
	}()
	p.begin()
	for range ops {
		p.randomAct()
	}
	p.end()
	for _, book := range p.books {
		p.count.take(book)
	}
	return nil
}
