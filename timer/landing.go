package timer

import (
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// landing is what the partition log says of a delivery. The next time of a recurring record follows
// from when it was delivered, and not from when that is computed: a crash may lie in between, and
// the run that falls into the outage is one to catch up with.
type landing struct {
	known bool
	due   UnixMs            // as of which it was delivered
	at    UnixMs            // by the wall clock: the base timestamp of the delivered batch
	base  Offset            // of that batch
	epoch batch.LeaderEpoch // of the leader that has made it
}

// thisLeader is above the epochs of all deliveries that a start has found.
const thisLeader batch.LeaderEpoch = math.MaxInt32

// life is what one earlier leader has delivered: from when to when.
type life struct {
	epoch    batch.LeaderEpoch
	from, to UnixMs
}

// lives are those of the earlier leaders that have delivered something since a time.
type lives struct {
	known bool
	since UnixMs
	list  []life // in the order of their epochs
}

// countsAs returns the time from which the next one of a recurring record is computed. That is when
// it was delivered, but for one that was due while an earlier leader made its deliveries, and died
// over them: it is treated as those which that leader came to. So of many that are due together all
// have the same times, wherever a crash cuts in, and however often.
func (s *Schedule) countsAs(l landing) (UnixMs, error) {
	if l.due > s.o.LastDeliveryMs {
		return l.at, nil
	}
	if known := &s.step.lives; !known.known || l.due < known.since {
		if err := s.findLives(l.due); err != nil {
			return 0, err
		}
	}
	for _, before := range s.step.lives.list {
		if before.epoch < l.epoch && before.to >= l.due {
			return min(l.at, max(l.due, before.from)), nil
		}
	}
	return l.at, nil
}

// findLives reads the headers of what the partition log had at the start, from a time on. Usually
// that is what an earlier leader has left of a burst.
func (s *Schedule) findLives(since UnixMs) error {
	found := lives{known: true, since: since}
	visible, end := s.partitionLog, s.step.found
	// No delivery has a timestamp before its time.
	from, _, ok, err := visible.OffsetForTime(since, end)
	if err != nil || !ok {
		s.step.lives = found
		return err
	}
	err = visible.Headers(from, end, func(h batch.Batch, _ int) error {
		if !h.IsMarked() || h.BaseTimestamp() < since {
			return nil
		}
		at, n := h.BaseTimestamp(), len(found.list)
		if n == 0 || found.list[n-1].epoch != h.LeaderEpoch() {
			found.list = append(found.list, life{h.LeaderEpoch(), at, at})
			return nil
		}
		last := &found.list[n-1]
		last.from, last.to = min(last.from, at), max(last.to, at)
		return nil
	})
	if err == nil {
		s.step.lives = found
	}
	return err
}

// landingOf returns what a delivered batch says of its deliveries.
func landingOf(b batch.Batch) landing {
	return landing{
		known: true, at: b.BaseTimestamp(), base: b.BaseOffset(), epoch: b.LeaderEpoch(),
	}
}

// landedBefore takes a recurring record that was delivered before the start. due is what its
// delivery says.
func (s *Schedule) landedBefore(e entry.Entry, r keptTerms, due UnixMs) {
	if r.landing.due = e.Due; e.Flags.Has(entry.Moved) {
		r.landing.due = due // It may have been moved since.
	}
	s.step.awaiting.put(awaitingEntry{Entry: e, keptTerms: r, verb: staging.VerbNext})
}

// replayed returns how far a start may take the index to follow the logs: deliveries of recurring
// records are read again until the index has what came of them.
func (l *awaiting) replayed(a index.Applied) index.Applied {
	a.Visible = min(a.Visible, l.unanswered.Low(a.Visible))
	return a
}

// landingsFirst is how much of the partition log's end is read first for deliveries whose next time
// is not known.
const landingsFirst = 4096

// findLandings finds the deliveries of that many recurring records, whose next times the staging
// log does not have: a rebuilt index knows that they were made, and not when. They are the last
// ones, or nearly so: a command follows each as soon as it is durable.
func (s *Schedule) findLandings(a *index.Applied, count int64) error {
	first := max(a.SettledTo, s.partitionLog.Start())
	for span := Offset(landingsFirst); count > 0; span *= 8 {
		from := max(a.Visible-span, first)
		s.step.awaiting = newAwaiting()
		f := landingFinder{s: s, applier: newApplier(s.index, s.partition)}
		if err := eachMarked(s.partitionLog, from, a.Visible, f.take); err != nil {
			return err
		}
		if from == first || int64(len(s.step.awaiting.entries)) >= count {
			return nil
		}
	}
	return nil
}

// landingFinder looks the records of delivered batches up in the index, and changes nothing there.
type landingFinder struct {
	s       *Schedule
	applier *applier
	finder  positionFinder
}

// take puts those records of a batch that wait for their next times into awaiting.
func (f *landingFinder) take(b batch.Batch) error {
	l := landingOf(b)
	return staging.EachDelivered(b, func(d staging.Delivered) error {
		e, ok, err := f.applier.find(entry.Key{Due: d.Due, Position: d.Position})
		if !ok && err == nil {
			// It was due before it was there, and is known by that time.
			var k entry.Key
			if k, ok, err = f.finder.find(f.s, d.Position); ok && err == nil {
				e, ok, err = f.applier.find(k)
			}
		}
		if ok && err == nil && e.Flags.Has(entry.Landed) {
			f.s.landedBefore(e, keptTerms{landing: l}, d.Due)
		}
		return err
	})
}
