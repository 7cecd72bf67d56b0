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
	"github.com/chronosdb/chronosdb/log/base/task"
)

// This file writes the events of jobs to their partitions in the background. No response waits for
// that. An event stays in memory until its partition can serve it.

const (
	// journalBytesMax limits the memory of the unwritten events. eventOverhead is what each needs in
	// addition to ledger.Event.Bytes.
	journalBytesMax, eventOverhead = 16 << 20, 64
	// noteInterval is the time between two writes to a partition, and how long a write may wait for a
	// commit to share. In a hurry, the time between two writes is noteBackoff.Min.
	noteInterval = time.Second
	// closeWaitMax is how long Close waits for the last writes.
	closeWaitMax = time.Second
	// A broker writes reasonRate bytes of reasons per second, after a burst of reasonBurst. Beyond
	// that, it cuts each reason to shortReasonBytes.
	reasonRate, reasonBurst, shortReasonBytes = 128 << 10, 16 << 20, 120
)

var noteBackoff = task.NewBackoff(100*time.Millisecond, 10*time.Second)

// journal holds the unwritten events of all queues of the broker.
type journal struct {
	ctx    context.Context // of the writes; outlasts Dispatcher.ctx by closeWaitMax
	cancel context.CancelFunc

	mu       lockorder.Mutex[lockorder.Leaf]
	backlogs map[share.Partition]*backlog
	bytes    int64
	losses   losses
	// reasonsPaidAt is the time at which reasonRate has made up for the reasons written so far.
	reasonsPaidAt time.Duration
}

// backlog holds the unwritten events of a partition. older is being written, and does not change.
// Either may be nil.
type backlog struct {
	older, recent        *eventSet
	isWriting, isFailing bool
	// keepsEvents means that the topic has no history, so that the events stay here. Its writes have
	// only the partition's completed jobs. hasCompleted asks for one, and isCompleting lasts for it.
	keepsEvents, hasCompleted, isCompleting bool
	// endWait, if not nil, ends the current noteInterval.
	endWait context.CancelFunc
	latest  source // of the last event
}

// source names a queue in the log.
type source struct{ group, topic string }

// hurry has the events written without the wait that saves commits. b may be nil.
func (b *backlog) hurry() {
	if b != nil && b.endWait != nil {
		b.endWait()
	}
}

type eventSet struct {
	byKey map[int64][]event
	bytes int64
	span  ledger.Loss // what losing the set would cost
}

func (s *eventSet) size() int64 {
	if s == nil {
		return 0
	}
	return s.bytes
}

// record takes events that the coordinator has confirmed. It does not block.
func (d *Dispatcher) record(
	groupID string, p share.Partition, log Log, by author, events []ledger.Event,
) {
	storesNotes, hasCompleted := log.StoresNotes(), false
	for i := range events {
		if e := &events[i]; e.Kind == ledger.EventAccepted {
			hasCompleted = log.Complete(e.First, e.Last)
		}
	}
	if !storesNotes || !log.HasSchedule() { // No job has a history, so only the reasons are of use.
		events = slices.DeleteFunc(events,
			func(e ledger.Event) bool { return e.Text == "" || !e.Kind.IsOfAttempt() })
	}
	if len(events) == 0 && !hasCompleted {
		return
	}
	from := source{groupID, log.Topic()}
	starts, lost := d.journal.add(p, from, by, events, storesNotes, hasCompleted)
	if starts {
		d.tasks.Go(func() { d.noteLoop(p) })
	}
	for _, l := range lost {
		d.lose(l)
	}
}

// add reports whether the caller has to start noteLoop, and what the memory limit has cost.
func (j *journal) add(
	p share.Partition, from source, by author, events []ledger.Event, writes, hasCompleted bool,
) (starts bool, lost []loss) {
	j.mu.Lock()
	defer j.mu.Unlock()
	b := j.backlogs[p]
	if b == nil {
		b = &backlog{}
		j.backlogs[p] = b
	}
	b.latest = from
	b.keepsEvents, b.hasCompleted = !writes, b.hasCompleted || hasCompleted
	if b.recent == nil && len(events) > 0 {
		b.recent = &eventSet{byKey: map[int64][]event{}}
	}
	for _, e := range events {
		b.recent.span.Add(ledger.Loss{Events: 1, First: e.First, Last: e.Last})
		for last := e.Last; e.First <= last; e.First = e.Last + 1 {
			key, blockLast := keyOfEvent(&e)
			e.Last = min(last, blockLast)
			b.recent.byKey[key] = append(b.recent.byKey[key], event{by, e})
			b.recent.bytes += e.Bytes() + eventOverhead
			j.bytes += e.Bytes() + eventOverhead
		}
	}
	if b.recent.size()*int64(len(j.backlogs)) > journalBytesMax/4 {
		b.hurry() // Waiting must not cost events.
	}
	starts = (writes || hasCompleted) && !b.isWriting
	b.isWriting = b.isWriting || starts
	if b.older == nil && b.recent.size() > journalBytesMax/2 {
		j.shiftLocked(b) // The limit must not cost the latest events.
	}
	for j.bytes > journalBytesMax {
		if l := j.forgetLocked(); l.Events > 0 {
			lost = append(lost, l)
		}
	}
	return starts, lost
}

// shiftLocked removes b.older, and puts b.recent in its place.
func (j *journal) shiftLocked(b *backlog) {
	j.bytes -= b.older.size()
	b.older, b.recent = b.recent, nil
}

// forgetLocked loses the older events of the partition that has the most. It reports no loss for a
// topic without history, whose events are never written.
func (j *journal) forgetLocked() (l loss) {
	largest, bytes := share.Partition{}, int64(0)
	for p, b := range j.backlogs {
		if n := b.older.size() + b.recent.size(); n > bytes {
			largest, bytes = p, n
		}
	}
	b := j.backlogs[largest]
	if b.older != nil && !b.keepsEvents {
		l = loss{largest, b.latest, b.older.span}
	}
	j.shiftLocked(b)
	if b.older == nil && !b.isWriting {
		delete(j.backlogs, largest)
	}
	return l
}

// next returns the events to write. If there are none, it returns nil, and noteLoop must exit.
func (j *journal) next(p share.Partition, endWait context.CancelFunc) *eventSet {
	j.mu.Lock()
	defer j.mu.Unlock()
	b := j.backlogs[p]
	b.endWait, b.isCompleting, b.hasCompleted = endWait, b.hasCompleted, false
	if b.older == nil {
		j.shiftLocked(b)
	}
	switch {
	case b.older != nil && !b.keepsEvents:
		return b.older
	case b.isCompleting:
		return &eventSet{}
	case b.older == nil:
		delete(j.backlogs, p)
	}
	b.isWriting = false
	return nil
}

// finish removes the result of next, unless it has to be written again.
func (j *journal) finish(p share.Partition, s *eventSet, hasFailed bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	b := j.backlogs[p]
	b.hasCompleted = b.hasCompleted || b.isCompleting && hasFailed
	b.isFailing, b.isCompleting = hasFailed, false
	if !hasFailed && b.older == s {
		j.bytes, b.older = j.bytes-s.bytes, nil
	}
}

// noteLoop writes the events of a partition. It runs on its own goroutine, and exits when there are
// no more. When the dispatcher closes, it writes the rest without a pause.
func (d *Dispatcher) noteLoop(p share.Partition) {
	for pause, goesOn := noteBackoff.Min, true; goesOn; {
		interval, endWait := context.WithCancel(d.ctx)
		timer := d.o.Clock.AfterFunc(noteInterval, endWait)
		if s := d.journal.next(p, endWait); s == nil {
			goesOn = false
		} else if pause, goesOn = d.writeNotes(p, s, interval.Done(), pause); goesOn {
			d.sleep(pause)
			<-interval.Done()
		}
		timer.Stop()
		endWait()
	}
}

// writeNotes makes one attempt. Given the pause before it, it returns the pause after it.
func (d *Dispatcher) writeNotes(
	p share.Partition, s *eventSet, due <-chan struct{}, pause time.Duration,
) (_ time.Duration, goesOn bool) {
	log, err := d.o.Host.Open(p)
	if err != nil { // Only the leader can write, so the events are lost.
		d.journal.finish(p, s, false)
		return pause, true
	}
	err = log.AppendNotes(d.journal.ctx, d.encode(s), due)
	d.journal.finish(p, s, err != nil)
	switch {
	case err == nil:
		return noteBackoff.Min, true
	case d.ctx.Err() != nil:
		return pause, false
	case pause < noteBackoff.Max && noteBackoff.Next(pause) == noteBackoff.Max:
		d.o.Logger.Warn("cannot store the failures and outcomes of jobs; will retry",
			zap.String("topic", log.Topic()), zap.Int32("partition", p.Index), zap.Error(err))
	}
	return noteBackoff.Next(pause), true
}

func (d *Dispatcher) encode(s *eventSet) (notes []Note) {
	now := d.now().Running
	fit := func(e *ledger.Event) string {
		if len(e.Text) <= shortReasonBytes || !e.Kind.IsOfAttempt() || e.IsForLetter ||
			d.journal.spend(len(e.Text), now) {
			return e.Text
		}
		const startBytes = shortReasonBytes / 2 // The cause may stand at either end.
		start, end := e.Text[:startBytes], e.Text[len(e.Text)-(shortReasonBytes-startBytes):]
		return strings.ToValidUTF8(start, "") + "…" + strings.ToValidUTF8(end, "")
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

// hurry ends the waits of a partition's events.
func (j *journal) hurry(p share.Partition) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.backlogs[p].hurry()
}

// isWriting reports whether a picked partition has events that will soon be written, and hurries
// those.
func (j *journal) isWriting(pick func(share.Partition) bool) bool {
	var busy []share.Partition
	j.mu.Lock()
	for p, b := range j.backlogs {
		hasNotes := !b.keepsEvents && b.older.size()+b.recent.size() > 0
		if b.isWriting && !b.isFailing && (hasNotes || b.hasCompleted || b.isCompleting) {
			busy = append(busy, p)
		}
	}
	j.mu.Unlock()
	busy = slices.DeleteFunc(busy, func(p share.Partition) bool { return !pick(p) })
	for _, p := range busy {
		j.hurry(p)
	}
	return len(busy) > 0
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
// written, or whose write was repeated, may appear twice. After an error, or if isCut is set, some
// are missing.
func (d *Dispatcher) events(
	ctx context.Context, p share.Partition, log Log, key int64,
) (events []event, isCut bool, _ error) {
	unwritten := d.journal.unwritten(p, key) // A later look would miss what is written meanwhile.
	stored, isCut, err := log.Notes(ctx, key)
	for i := 0; i < len(stored) && err == nil; i++ {
		events, err = readNote(events, key, stored[i])
	}
	return append(events, unwritten...), isCut, err
}
