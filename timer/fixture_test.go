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
	"github.com/chronosdb/chronosdb/timer/dues"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// fixture is one partition on an in-memory file system, with real logs, a real index, a manually
// stepped schedule and a manual clock. It implements Sink.
type fixture struct {
	t      testing.TB
	fs     *vfs.Crash
	disk   *vfs.Faulty // wraps fs; used by the logs and the index
	clock  *clock.Manual
	opts   Options
	limits Limits
	epoch  batch.LeaderEpoch

	staging, partitionLog *log.Log
	index                 *index.Pebble
	found                 index.Applied           // index progress found by the last open
	overridden            map[entry.Position]bool // see overrideSpy
	s                     *Schedule

	deliverErr error // if set, the next Deliver returns it
	commandErr error // if set, the next Command that is no archive returns it
	beforeSend func()
	onDeliver  func(d staging.Delivered, value string) // called for each delivered record
	onBatch    func(b batch.Batch)                     // called for each delivery batch
	onCommand  func(b batch.Batch)                     // called after the schedule has appended commands
	latestMs   UnixMs
	idsFrom    Offset // CleanRequest.IDsFrom
	done       []Offset
	nextValue  int
	reached    reached
	due        map[string]UnixMs // due times of all staged records, by value

	beforeCommandIf func()
}

// smallLimits makes a history of a few hundred records reach every limit.
var smallLimits = Limits{Entries: 64, AheadBytes: 4096, FlightBytes: 4096, Unapplied: 16, SortBytes: 4096, LeadMs: 120}

// resourcesFor gives every other seed the small limits.
func resourcesFor(seed uint64) *Resources { return NewResources([]Limits{{}, smallLimits}[seed%2]) }

// reached counts the deliveries that were made with records loaded ahead, after a read of sorted
// copies, and with the window too full for a load.
type reached struct{ loaded, sorted, limited int }

func (r *reached) note(w *fixture) {
	r.loaded += min(w.s.shares.ahead.Held(), 1)
	r.sorted += int(min(w.disk.BytesReadUnder(sortedDir), 1))
	r.limited += min(2*w.s.step.window.Len()/w.s.shares.entries.Limit(), 1)
}

func (r *reached) add(o reached) {
	*r = reached{r.loaded + o.loaded, r.sorted + o.sorted, r.limited + o.limited}
}

func (r *reached) check(t *testing.T) {
	t.Helper()
	t.Logf("%+v", *r)
	if min(r.loaded, r.sorted, r.limited) == 0 {
		t.Error("the histories did not reach all limits")
	}
}

func newFixture(t testing.TB, opts Options) *fixture {
	t.Helper()
	w := &fixture{
		t: t, fs: vfs.NewCrash(1), clock: clock.NewManual(testNow.Time()), opts: opts,
		due: make(map[string]UnixMs), idsFrom: math.MaxInt64, overridden: make(map[entry.Position]bool),
	}
	if opts.Resources != nil {
		w.limits = opts.Resources.limits
	}
	w.open()
	t.Cleanup(func() { w.close() })
	return w
}

func (w *fixture) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// open opens everything, as a new leader.
func (w *fixture) open() {
	w.t.Helper()
	w.epoch++
	for _, dir := range []string{"/p", "/p/staging"} {
		w.must(w.fs.MkdirAll(dir, 0o755))
		w.must(w.fs.SyncDir(w.fs.PathDir(dir)))
	}
	var err error
	w.disk = vfs.NewFaulty(w.fs)
	o := log.Options{FS: w.disk, Clock: w.clock, SegmentBytes: 64 << 10}
	w.partitionLog, err = log.Open("/p", o)
	w.must(err)
	w.staging, err = log.Open("/p/staging", o)
	w.must(err)
	w.index, err = index.Open(w.disk, "/index", nil)
	w.must(err)
	w.openSchedule()
}

func (w *fixture) openSchedule() {
	w.t.Helper()
	o := w.opts
	o.Partition, o.Staging, o.PartitionLog, o.Index = 5, w.staging, w.partitionLog, overrideSpy{w.index, w.overridden}
	o.Clock, o.Sink, o.Manual = w.clock, w, true
	o.FS, o.SortedDir, o.Resources = w.disk, "/p/sorted", NewResources(w.limits)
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

func (w *fixture) close() {
	if w.s == nil {
		return
	}
	_ = w.s.Close()
	_ = w.index.Close()
	_ = w.staging.Close()
	_ = w.partitionLog.Close()
}

// restart closes everything cleanly and opens it again.
func (w *fixture) restart() {
	w.t.Helper()
	w.must(w.s.Close())
	w.must(w.index.Close())
	w.must(w.staging.Close())
	w.must(w.partitionLog.Close())
	w.open()
}

// crash cuts the power, keeping unsynced operations with the given probability, and opens again.
func (w *fixture) crash(keep float64, rng *rand.Rand) {
	w.t.Helper()
	w.fs = w.fs.Crash(keep, rng)
	w.open()
}

// Command appends a command.
func (w *fixture) Command(b batch.Batch) (Offset, error) {
	if err := w.commandErr; err != nil && !staging.IsArchive(b) {
		w.commandErr = nil
		return 0, err
	}
	_, end, err := w.staging.Append(b, w.epoch)
	if err == nil && w.onCommand != nil {
		w.onCommand(b)
	}
	return end, err
}

// CommandIf appends a command unless it is fenced.
func (w *fixture) CommandIf(b batch.Batch, allowed func() bool) (Offset, error) {
	if w.beforeCommandIf != nil {
		w.beforeCommandIf()
	}
	if !allowed() {
		return 0, ErrFenced
	}
	return w.Command(b)
}

// Deliver appends a delivery, and fails the test if a record is early.
func (w *fixture) Deliver(b batch.Batch, allowed func() bool) (Offset, error) {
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
	w.reached.note(w)
	records := readAll(w.t, b)
	if w.onBatch != nil {
		w.onBatch(b)
	}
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
	_, end, err := w.partitionLog.Append(b, w.epoch)
	return end, err
}

// plainRecord is a special delay that makes stage write a record without schedule headers.
const plainRecord UnixMs = -1 << 60

// stage appends a staged batch with one record for each delay in ms. It does not flush.
func (w *fixture) stage(waits ...UnixMs) {
	w.t.Helper()
	w.stageIn(compression.None, waits...)
}

func (w *fixture) stageIn(c compression.Codec, waits ...UnixMs) {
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

// plain appends an unscheduled batch to the partition log.
func (w *fixture) plain() {
	w.t.Helper()
	b := clientBatch(w.t, compression.None, clientRecord{Value: "plain"})
	_, _, err := w.partitionLog.Append(b, w.epoch)
	w.must(err)
}

// commit flushes both logs and advances the high watermarks.
func (w *fixture) commit() {
	w.t.Helper()
	stagingLog, err := w.staging.Flush()
	w.must(err)
	partitionLog, err := w.partitionLog.Flush()
	w.must(err)
	w.s.Advance(stagingLog, partitionLog)
}

// runOnce runs one step.
func (w *fixture) runOnce() bool {
	w.t.Helper()
	worked, err := w.s.Step()
	w.must(err)
	return worked
}

// idle commits and steps until nothing is left to do.
func (w *fixture) idle() {
	w.t.Helper()
	for i := 0; ; i++ {
		w.commit()
		if !w.runOnce() {
			return
		}
		if i > 10_000 {
			w.t.Fatal("the schedule never becomes idle")
		}
	}
}

// consumed is a delivered record as a consumer reads it.
type consumed struct {
	value    string
	offset   Offset
	at       UnixMs // timestamp
	position entry.Position
}

// delivered reads all deliveries of the partition log.
func (w *fixture) delivered() (out []consumed) {
	w.t.Helper()
	err := eachDeliveryBatch(w.partitionLog, w.partitionLog.Start(), w.partitionLog.End(), func(b batch.Batch) error {
		records := readAll(w.t, b)
		i := 0
		return staging.EachDelivered(b, func(d staging.Delivered) error {
			out = append(out, consumed{
				records[i].Value, b.BaseOffset() + Offset(i), records[i].Timestamp, d.Position,
			})
			i++
			return nil
		})
	})
	w.must(err)
	return out
}

// check verifies that each due record was delivered once, and that no other record was.
func (w *fixture) check() {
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
func (w *fixture) dump() (entries []entry.Entry) {
	w.t.Helper()
	w.must(w.s.Dump(func(e entry.Entry) bool { entries = append(entries, e); return true }))
	return entries
}

// checkSummary verifies that the summary has followed every change of the index entries.
func (w *fixture) checkSummary(entries []entry.Entry) {
	w.t.Helper()
	summary := w.s.Summary()
	w.must(summary.Complete(context.Background()))
	q := dues.Query{Edges: []UnixMs{w.s.wall(), w.s.wall() + 1000, entry.Never - 1}, From: dues.Earliest, Limit: 1 << 30}
	want, first, recurring := dues.NewTally(q.Edges), entry.MaxKey, []UnixMs(nil)
	for _, e := range entries {
		want.Counts[slices.IndexFunc(q.Edges, func(edge UnixMs) bool { return e.Due < edge })]++
		if dues.AwaitsDelivery(e.Flags) {
			first = entry.Min(first, e.Key)
		}
		if e.Flags.Has(entry.Recurs) {
			recurring = append(recurring, e.Due)
		}
	}
	got := dues.NewTally(q.Edges)
	w.must(summary.Tally(&q, 0, &got))
	gotFirst, err := summary.First(entry.MinKey)
	w.must(err)
	var gotRecurring []UnixMs
	for due := summary.Next(dues.Earliest, true); due != entry.Never; due = summary.Next(due+1, true) {
		gotRecurring = append(gotRecurring, due)
	}
	if recurring = slices.Compact(recurring); !slices.Equal(got.Counts, want.Counts) || gotFirst != first ||
		!slices.Equal(gotRecurring, recurring) {
		w.t.Fatalf("the summary has counts %v, first entry %v and recurring records at %v; want %v, %v, %v",
			got.Counts, gotFirst, gotRecurring, want.Counts, first, recurring)
	}
}

// checkIndex verifies that the index equals an index rebuilt from the logs.
func (w *fixture) checkIndex() {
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
	w.checkSummary(got)
	other := &fixture{
		t: w.t, fs: w.fs, clock: w.clock, opts: w.opts,
		staging: w.staging, partitionLog: w.partitionLog, index: w.index,
	}
	o := w.s.o
	o.Partition, o.Sink, o.FS, o.Resources = 6, other, nil, nil
	w.must(w.index.Drop(6))
	s, err := Open(o)
	w.must(err)
	other.s = s
	if want := other.dump(); !slices.Equal(got, want) {
		w.t.Fatalf("index has %d entries, a rebuilt one %d: %v", len(got), len(want),
			firstDifference(got, want))
	}
	if got, want := w.idsAndOverrides(5), w.idsAndOverrides(6); !maps.Equal(got, want) {
		w.t.Fatalf("the index has %q, a rebuilt one %q", got, want)
	}
	if got, want := w.s.Applied().Ended, s.Applied().Ended; got != want {
		w.t.Fatalf("the index counts %d ended records, a rebuilt one %d", got, want)
	}
	if got, want := w.s.Applied().Paused, s.Applied().Paused; got != want {
		w.t.Fatalf("paused is %v, a rebuild says %v", got, want)
	}
	w.must(w.index.Drop(6))
	_, known, err := w.index.Load(6)
	w.must(err)
	if left := w.idsAndOverrides(6); known || len(left) > 0 {
		w.t.Fatalf("a dropped partition has left %q; it is known: %v", left, known)
	}
}

// overrideSpy records every position for which a due-time override was written.
type overrideSpy struct {
	index.Index
	overridden map[entry.Position]bool
}

func (s overrideSpy) Apply(p index.PartitionNumber, c *index.Change) error {
	for _, ov := range c.Overrides {
		s.overridden[ov.Key.First()] = true
	}
	return s.Index.Apply(p, c)
}

// idsAndOverrides returns a partition's ID mappings and due-time overrides.
func (w *fixture) idsAndOverrides(p index.PartitionNumber) map[string]string {
	w.t.Helper()
	out := map[string]string{}
	ids, err := w.index.ListIDs(p, "", "", math.MaxInt)
	w.must(err)
	for _, id := range ids {
		k, ok, err := w.index.LookupID(p, id)
		w.must(err)
		out["id "+id] = fmt.Sprint(k, k.Due, ok)
	}
	w.must(w.index.ScanIDs(p, "", "", func(m index.IDMapping) bool {
		if m.Ended != "" {
			out["ended "+m.ID] = fmt.Sprint(m.Position, m.Ended)
		}
		return true
	}))
	for first := range w.overridden {
		ov, ok, err := w.index.Override(p, first)
		w.must(err)
		if ok {
			out["override "+first.String()] = fmt.Sprint(ov.Key, ov.Key.Due, ov.Scheduled)
		}
	}
	return out
}

// operate appends a batch of an operator's commands.
func (w *fixture) operate(commands ...staging.Command) (*CommandFuture, Offset) {
	w.t.Helper()
	b := staging.BuildCommands(clock.ToMs(w.clock.Now()), commands)
	base, end, err := w.staging.Append(b, w.epoch)
	w.must(err)
	return w.s.CommandsAppended(base, end, commands), base
}

// outcomes returns the outcomes of a future, or nil if it is unresolved.
func (w *fixture) outcomes(st *CommandFuture) []Outcome {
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

// formatEntry formats all fields of an entry.
func formatEntry(e entry.Entry) string {
	return fmt.Sprintf("%s due %d, %d bytes at %d, delta %d, flags %b", e.Position, e.Due, e.Length, e.At,
		e.Delta, e.Flags)
}

func firstDifference(got, want []entry.Entry) string {
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			return fmt.Sprintf("entry %d is %s, want %s", i, formatEntry(got[i]), formatEntry(want[i]))
		}
	}
	return "one is a prefix of the other"
}

// advance moves the clock.
func (w *fixture) advance(ms UnixMs) { w.clock.Advance(ms.Sub(0)) }

var errDiskFull = fmt.Errorf("append: %w", log.ErrNoSpace)

var errBroken = errors.New("broken")
