package dispatch

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// This file writes the events of jobs to their partitions in the background. No response waits for
// that. An event stays in memory until its partition can serve it.

const (
	// journalBytesMax limits the memory of the unwritten events. eventOverhead is what each needs in
	// addition to ledger.Event.Bytes.
	journalBytesMax, eventOverhead = 16 << 20, 64
	// noteInterval is the shortest time between two writes to a partition. noteBackoffMax bounds the
	// delay before a failed write is retried.
	noteInterval, noteBackoffMax = 100 * time.Millisecond, 10 * time.Second
	// closeWaitMax is how long Close waits for the last writes.
	closeWaitMax = time.Second
	// A broker writes reasonRate bytes of reasons per second, after a burst of reasonBurst. Beyond
	// that, it cuts each reason to shortReasonBytes.
	reasonRate, reasonBurst, shortReasonBytes = 128 << 10, 16 << 20, 120
)

// journal holds the unwritten events of all queues of the broker.
type journal struct {
	ctx    context.Context // of the writes; outlasts Dispatcher.ctx by closeWaitMax
	cancel context.CancelFunc

	mu       lockorder.Mutex[lockorder.Leaf]
	backlogs map[share.Partition]*backlog
	bytes    int64
	// reasonsPaidAt is the time at which reasonRate has made up for the reasons written so far.
	reasonsPaidAt time.Duration
}

// backlog holds the unwritten events of a partition. older is being written, and does not change.
// Either may be nil.
type backlog struct {
	older, recent        *eventSet
	isWriting, isFailing bool
}

type eventSet struct {
	byKey map[int64][]event
	bytes int64
}

func (s *eventSet) size() int64 {
	if s == nil {
		return 0
	}
	return s.bytes
}

// record takes events that the coordinator has confirmed. It does not block.
func (d *Dispatcher) record(p share.Partition, log Log, by author, events []ledger.Event) {
	storesNotes := log.StoresNotes()
	if !storesNotes || !log.HasSchedule() { // No job has a history, so only the reasons are of use.
		events = slices.DeleteFunc(events,
			func(e ledger.Event) bool { return e.Text == "" || !e.Kind.IsOfAttempt() })
	}
	if len(events) > 0 && d.journal.add(p, by, events, storesNotes) {
		d.spawn(func() { d.noteLoop(p) })
	}
}

// add reports whether the caller has to start noteLoop.
func (j *journal) add(p share.Partition, by author, events []ledger.Event, writes bool) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	b := j.backlogs[p]
	if b == nil {
		b = &backlog{}
		j.backlogs[p] = b
	}
	if b.recent == nil {
		b.recent = &eventSet{byKey: map[int64][]event{}}
	}
	for _, e := range events {
		for last := e.Last; e.First <= last; e.First = e.Last + 1 {
			key, blockLast := keyOfEvent(&e)
			e.Last = min(last, blockLast)
			b.recent.byKey[key] = append(b.recent.byKey[key], event{by, e})
			b.recent.bytes += e.Bytes() + eventOverhead
			j.bytes += e.Bytes() + eventOverhead
		}
	}
	starts := writes && !b.isWriting
	if b.isWriting = b.isWriting || writes; b.older == nil && b.recent.bytes > journalBytesMax/2 {
		j.shiftLocked(b) // The limit must not cost the latest events.
	}
	for j.bytes > journalBytesMax {
		j.forgetLocked()
	}
	return starts
}

// shiftLocked removes b.older, and puts b.recent in its place.
func (j *journal) shiftLocked(b *backlog) {
	j.bytes -= b.older.size()
	b.older, b.recent = b.recent, nil
}

// forgetLocked loses the older events of the partition that has the most.
func (j *journal) forgetLocked() {
	largest, bytes := share.Partition{}, int64(0)
	for p, b := range j.backlogs {
		if n := b.older.size() + b.recent.size(); n > bytes {
			largest, bytes = p, n
		}
	}
	b := j.backlogs[largest]
	if j.shiftLocked(b); b.older == nil && !b.isWriting {
		delete(j.backlogs, largest)
	}
}

// next returns the events to write. If there are none, it returns nil, and noteLoop must exit.
func (j *journal) next(p share.Partition) *eventSet {
	j.mu.Lock()
	defer j.mu.Unlock()
	b := j.backlogs[p]
	if b.older == nil {
		j.shiftLocked(b)
	}
	if b.older == nil {
		delete(j.backlogs, p)
	}
	return b.older
}

// finish removes the result of next, unless it has to be written again.
func (j *journal) finish(p share.Partition, s *eventSet, hasFailed bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	b := j.backlogs[p]
	if b.isFailing = hasFailed; !hasFailed && b.older == s {
		j.bytes, b.older = j.bytes-s.bytes, nil
	}
}

// noteLoop writes the events of a partition. It runs on its own goroutine, and exits when there are
// no more. When the dispatcher closes, it writes the rest without a pause.
func (d *Dispatcher) noteLoop(p share.Partition) {
	for pause := noteInterval; ; d.sleep(pause) {
		s := d.journal.next(p)
		if s == nil {
			return
		}
		log, err := d.o.Host.Open(p)
		if err != nil { // Only the leader can write, so the events are lost.
			d.journal.finish(p, s, false)
			continue
		}
		err = log.AppendNotes(d.journal.ctx, d.encode(s))
		switch d.journal.finish(p, s, err != nil); {
		case err == nil:
			pause = noteInterval
		case d.ctx.Err() != nil:
			return
		case pause < noteBackoffMax && 2*pause >= noteBackoffMax:
			d.o.Logger.Warn("cannot store the failures and outcomes of jobs; will retry",
				zap.String("topic", log.Topic()), zap.Int32("partition", p.Index), zap.Error(err))
			fallthrough
		default:
			pause = min(2*pause, noteBackoffMax)
		}
	}
}

func (d *Dispatcher) encode(s *eventSet) (notes []Note) {
	now := d.now().Running
	fit := func(e *ledger.Event) string {
		if len(e.Text) <= shortReasonBytes || !e.Kind.IsOfAttempt() || e.IsForLetter ||
			d.journal.spend(len(e.Text), now) {
			return e.Text
		}
		return strings.ToValidUTF8(e.Text[:shortReasonBytes], "") + "…"
	}
	for _, key := range slices.Sorted(maps.Keys(s.byKey)) {
		notes = appendNotes(notes, key, s.byKey[key], fit)
	}
	return notes
}

// spend reports whether a reason of this size may be written in full.
func (j *journal) spend(bytes int, now time.Duration) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	paidAt := max(j.reasonsPaidAt, now) + time.Duration(bytes)*time.Second/reasonRate
	if paidAt > now+reasonBurst/reasonRate*time.Second {
		return false
	}
	j.reasonsPaidAt = paidAt
	return true
}

// isWriting reports whether a picked partition has events that will soon be written.
func (j *journal) isWriting(pick func(share.Partition) bool) bool {
	var busy []share.Partition
	j.mu.Lock()
	for p, b := range j.backlogs {
		if b.isWriting && !b.isFailing && b.older.size()+b.recent.size() > 0 {
			busy = append(busy, p)
		}
	}
	j.mu.Unlock()
	return slices.ContainsFunc(busy, pick)
}

// unwritten returns a copy of the events in memory that have a key.
func (j *journal) unwritten(p share.Partition, key int64) (events []event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if b := j.backlogs[p]; b != nil {
		for _, s := range [...]*eventSet{b.older, b.recent} {
			if s != nil {
				events = append(events, s.byKey[key]...)
			}
		}
	}
	return events
}

// events returns the stored and the unwritten events of a key, oldest first. An event that is being
// written, or whose write was repeated, may appear twice. After an error, some are missing.
func (d *Dispatcher) events(
	ctx context.Context, p share.Partition, log Log, key int64,
) (events []event, _ error) {
	unwritten := d.journal.unwritten(p, key) // A later look would miss what is written meanwhile.
	stored, err := log.Notes(ctx, key)
	for i := 0; i < len(stored) && err == nil; i++ {
		events, err = readNote(events, key, stored[i])
	}
	return append(events, unwritten...), err
}
