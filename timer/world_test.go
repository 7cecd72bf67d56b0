package timer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// world is one partition over a file system in memory: two real logs, a real index, a schedule
// without a loop, and a clock that the test owns. It is its own sink.
type world struct {
	t     testing.TB
	fs    *vfs.Crash
	disk  *vfs.Faulty // over fs: what logs and index use
	clock *clock.Manual
	opts  Options
	epoch batch.LeaderEpoch

	staging, visible *log.Log
	index            *index.Pebble
	found            index.Applied           // what the last start has found in the index
	placed           map[entry.Position]bool // see placeSpy
	s                *Schedule

	deliverErr error // what the next Deliver returns, if not nil
	commandErr error // what the next Command returns, if not nil
	beforeSend func()
	onDeliver  func(d staging.Delivered, value string) // instead of the check by due
	latestMs   UnixMs
	idsFrom    Offset // of the staging log: no message ids are below
	done       []Offset
	nextValue  int
	due        map[string]UnixMs // by value: everything staged
}

func newWorld(t testing.TB, opts Options) *world {
	t.Helper()
	w := &world{
		t: t, fs: vfs.NewCrash(1), clock: clock.NewManual(testNow.Time()), opts: opts,
		due: make(map[string]UnixMs), idsFrom: math.MaxInt64, placed: make(map[entry.Position]bool),
	}
	w.open()
	t.Cleanup(func() { w.close() })
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// open opens everything, as a new leader.
func (w *world) open() {
	w.t.Helper()
	w.epoch++
	for _, dir := range []string{"/p", "/p/staging"} {
		w.must(w.fs.MkdirAll(dir, 0o755))
		w.must(w.fs.SyncDir(w.fs.PathDir(dir)))
	}
	var err error
	w.disk = vfs.NewFaulty(w.fs)
	o := log.Options{FS: w.disk, Clock: w.clock, SegmentBytes: 64 << 10}
	w.visible, err = log.Open("/p", o)
	w.must(err)
	w.staging, err = log.Open("/p/staging", o)
	w.must(err)
	w.index, err = index.Open(w.disk, "/index", nil)
	w.must(err)
	w.openSchedule()
}

func (w *world) openSchedule() {
	w.t.Helper()
	o := w.opts
	o.Partition, o.Staging, o.Visible, o.Index = 5, w.staging, w.visible, placeSpy{w.index, w.placed}
	o.Clock, o.Sink, o.Manual = w.clock, w, true
	o.OnNowDone = func(done, _ Offset) { w.done = append(w.done, done) }
	if w.s != nil {
		o.LastDeliveryMs = w.s.LastDeliveryMs()
	}
	var err error
	w.found, _, err = w.index.Load(5)
	w.must(err)
	s, err := Open(o)
	w.must(err)
	w.s = s
}

func (w *world) close() {
	if w.s == nil {
		return
	}
	_ = w.s.Close()
	_ = w.index.Close()
	_ = w.staging.Close()
	_ = w.visible.Close()
}

// restart closes everything cleanly and opens it again.
func (w *world) restart() {
	w.t.Helper()
	w.must(w.s.Close())
	w.must(w.index.Close())
	w.must(w.staging.Close())
	w.must(w.visible.Close())
	w.open()
}

// crash cuts the power, keeping unsynced operations with the given probability, and opens again.
func (w *world) crash(keep float64, rng *rand.Rand) {
	w.t.Helper()
	w.fs = w.fs.Crash(keep, rng)
	w.open()
}

// Command appends a command.
func (w *world) Command(b batch.Batch) (Offset, error) {
	if err := w.commandErr; err != nil {
		w.commandErr = nil
		return 0, err
	}
	_, end, err := w.staging.Append(b, w.epoch)
	return end, err
}

// Deliver appends a delivery. None may be early, by the clock at this moment.
func (w *world) Deliver(b batch.Batch, allowed func() bool) (Offset, error) {
	if w.beforeSend != nil {
		w.beforeSend()
	}
	if !allowed() {
		return 0, ErrFenced
	}
	if err := w.deliverErr; err != nil {
		w.deliverErr = nil
		return 0, err
	}
	now := clock.ToMs(w.clock.Now())
	records := readAll(w.t, b)
	if w.onDeliver != nil {
		i := 0
		w.must(staging.EachDelivered(b, func(d staging.Delivered) error {
			w.onDeliver(d, records[i].Value)
			i++
			return nil
		}))
	}
	for _, r := range records {
		if w.due[r.Value] > now {
			w.t.Fatalf("record %s due %d is appended at %d", r.Value, w.due[r.Value], now)
		}
	}
	_, end, err := w.visible.Append(b, w.epoch)
	return end, err
}

// waiting is one record to be staged: how long it waits from now, in ms; none is a plain record.
const plainRecord UnixMs = -1 << 60

// stage appends one staged batch with a record for each wait, without making it durable.
func (w *world) stage(waits ...UnixMs) {
	w.t.Helper()
	w.stageIn(compression.None, waits...)
}

func (w *world) stageIn(c compression.Codec, waits ...UnixMs) {
	w.t.Helper()
	now := clock.ToMs(w.clock.Now())
	var records []clientRecord
	for _, wait := range waits {
		r := clientRecord{Value: valueOf(w.nextValue)}
		w.nextValue++
		w.due[r.Value] = now
		if wait != plainRecord {
			r.Headers = []batch.Header{tsHeader(now + wait)}
			w.due[r.Value] = now + wait
		}
		records = append(records, r)
	}
	p := plan()
	p.Now = now
	b, _, err := staging.Stage(nil, clientBatch(w.t, c, records...), p)
	w.must(err)
	_, _, err = w.staging.Append(b, w.epoch)
	w.must(err)
}

func valueOf(n int) string { return strconv.Itoa(n) }

// plain appends a batch of a client to the partition log.
func (w *world) plain() {
	w.t.Helper()
	b := clientBatch(w.t, compression.None, clientRecord{Value: "plain"})
	_, _, err := w.visible.Append(b, w.epoch)
	w.must(err)
}

// commit makes both logs durable and tells the schedule.
func (w *world) commit() {
	w.t.Helper()
	stagingLog, err := w.staging.Flush()
	w.must(err)
	visible, err := w.visible.Flush()
	w.must(err)
	w.s.Advance(stagingLog, visible)
}

// runOnce makes one step.
func (w *world) runOnce() bool {
	w.t.Helper()
	worked, err := w.s.Step()
	w.must(err)
	return worked
}

// idle commits and steps until nothing is left to do.
func (w *world) idle() {
	w.t.Helper()
	for i := 0; ; i++ {
		w.commit()
		if !w.runOnce() {
			return
		}
		if i > 10_000 {
			w.t.Fatal("the schedule never comes to rest")
		}
	}
}

// shown is a delivered record, as a consumer reads it.
type shown struct {
	value    string
	offset   Offset
	at       UnixMs // timestamp
	position entry.Position
}

// delivered reads all deliveries of the partition log.
func (w *world) delivered() (out []shown) {
	w.t.Helper()
	err := eachMarked(w.visible, w.visible.Start(), w.visible.End(), func(b batch.Batch) error {
		records := readAll(w.t, b)
		i := 0
		return staging.EachDelivered(b, func(d staging.Delivered) error {
			out = append(out, shown{
				records[i].Value, b.BaseOffset() + Offset(i), records[i].Timestamp, d.Position,
			})
			i++
			return nil
		})
	})
	w.must(err)
	return out
}

// check demands that exactly what is due was delivered, each once, and nothing early.
func (w *world) check() {
	w.t.Helper()
	now := clock.ToMs(w.clock.Now())
	seen := make(map[string]int)
	for _, r := range w.delivered() {
		seen[r.value]++
		if seen[r.value] > 1 {
			w.t.Fatalf("record %s was delivered twice", r.value)
		}
		if w.due[r.value] > now {
			w.t.Fatalf("record %s due %d was delivered at %d", r.value, w.due[r.value], now)
		}
	}
	pending := 0
	for value, due := range w.due {
		if due > now {
			pending++
		} else if seen[value] == 0 {
			w.t.Fatalf("record %s due %d is not delivered at %d", value, due, now)
		}
	}
	if got := w.s.Pending(); got != int64(pending) {
		w.t.Fatalf("pending = %d, want %d", got, pending)
	}
}

// dump returns the schedule's index.
func (w *world) dump() (entries []entry.Entry) {
	w.t.Helper()
	w.must(w.s.Dump(func(e entry.Entry) bool { entries = append(entries, e); return true }))
	return entries
}

// checkIndex demands that the index is what a rebuild makes of the logs.
func (w *world) checkIndex() {
	w.t.Helper()
	got := w.dump()
	if n := w.s.Applied().Pending; n != int64(len(got)) {
		w.t.Fatalf("the index says %d are pending, it has %d entries", n, len(got))
	}
	bytes := int64(0)
	for i := range got {
		bytes += int64(got[i].Length)
	}
	if n := w.s.Applied().PendingBytes; n != bytes {
		w.t.Fatalf("the index says that %d bytes are pending, its entries have %d", n, bytes)
	}
	low := w.s.Applied().Low
	if len(got) > 0 && got[0].Key.Less(low) {
		w.t.Fatalf("low bound %v is above the first entry %v", low, got[0].Key)
	}
	other := &world{
		t: w.t, fs: w.fs, clock: w.clock, opts: w.opts,
		staging: w.staging, visible: w.visible, index: w.index,
	}
	o := w.s.o
	o.Partition, o.Sink = 6, other
	w.must(w.index.Drop(6))
	s, err := Open(o)
	w.must(err)
	other.s = s
	if want := other.dump(); !slices.Equal(got, want) {
		w.t.Fatalf("index has %d entries, a rebuilt one %d: %v", len(got), len(want),
			firstDifference(got, want))
	}
	if got, want := w.namesAndPlaces(5), w.namesAndPlaces(6); !maps.Equal(got, want) {
		w.t.Fatalf("the index has %q, a rebuilt one %q", got, want)
	}
	if got, want := w.s.Applied().Paused, s.Applied().Paused; got != want {
		w.t.Fatalf("paused is %v, a rebuild says %v", got, want)
	}
	w.must(w.index.Drop(6))
	_, known, err := w.index.Load(6)
	w.must(err)
	if left := w.namesAndPlaces(6); known || len(left) > 0 {
		w.t.Fatalf("a dropped partition has left %q; it is known: %v", left, known)
	}
}

// placeSpy notes every record that an index was ever given a place for.
type placeSpy struct {
	index.Index
	placed map[entry.Position]bool
}

func (s placeSpy) Apply(p index.PartitionNumber, c *index.Change) error {
	for _, pl := range c.Places {
		s.placed[pl.Key.First()] = true
	}
	return s.Index.Apply(p, c)
}

// namesAndPlaces returns what the index has of a partition beside its entries.
func (w *world) namesAndPlaces(p index.PartitionNumber) map[string]string {
	w.t.Helper()
	out := map[string]string{}
	ids, err := w.index.Names(p, "", "", math.MaxInt)
	w.must(err)
	for _, id := range ids {
		k, ok, err := w.index.Named(p, id)
		w.must(err)
		out["id "+id] = fmt.Sprint(k, k.Due, ok)
	}
	for first := range w.placed {
		pl, ok, err := w.index.Place(p, first)
		w.must(err)
		if ok {
			out["place "+first.String()] = fmt.Sprint(pl.Key, pl.Key.Due, pl.Scheduled)
		}
	}
	return out
}

// operate appends a batch of an operator's commands.
func (w *world) operate(commands ...staging.Command) (*CommandFuture, Offset) {
	w.t.Helper()
	b := staging.BuildCommands(clock.ToMs(w.clock.Now()), commands)
	base, end, err := w.staging.Append(b, w.epoch)
	w.must(err)
	return w.s.CommandsAppended(base, end, commands), base
}

// outcomes returns what commands came to; nil if there is no answer yet.
func (w *world) outcomes(st *CommandFuture) []Outcome {
	w.t.Helper()
	select {
	case <-st.Done():
	default:
		return nil
	}
	out, err := st.Wait(context.Background())
	w.must(err)
	return out
}

// allOf returns an entry with all its fields.
func allOf(e entry.Entry) string {
	return fmt.Sprintf("%s due %d, %d bytes at %d, delta %d, flags %b", e.Position, e.Due, e.Length, e.At,
		e.Delta, e.Flags)
}

func firstDifference(got, want []entry.Entry) string {
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			return fmt.Sprintf("entry %d is %s, want %s", i, allOf(got[i]), allOf(want[i]))
		}
	}
	return "one is a prefix of the other"
}

// advance moves the clock.
func (w *world) advance(ms UnixMs) { w.clock.Advance(ms.Sub(0)) }

var errDiskFull = fmt.Errorf("append: %w", log.ErrNoSpace)

var errBroken = errors.New("broken")
