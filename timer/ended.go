package timer

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file writes, reads and cleans the memory of the recurring records that have had their last
// run. See "Ended records" in DESIGN.md.

const (
	// endedPerPage is the number of IDs that one scan for ended records visits.
	endedPerPage = 4096
	// annotationBytesMax ends a batch of annotations, because a cron expression can be very long.
	annotationBytesMax = 512 << 10
	// A cleaning pass is postponed if it has waited for the same ID that often, or once that long.
	fencedTriesMax, fencedWaitMax = 64, 5 * time.Second
)

// Ended returns the memory of the ended record with a schedule ID, or nil.
func (s *Schedule) Ended(id string) (*staging.Ended, error) {
	m, _, err := s.index.FindID(s.partition, id)
	if err != nil || m.Ended == "" {
		return nil, err
	}
	return s.unexpired(m.Ended)
}

// unexpired decodes a memory. It returns nil if that has expired, whether or not it was cleaned.
func (s *Schedule) unexpired(memory string) (*staging.Ended, error) {
	ended, err := staging.DecodeEnded([]byte(memory))
	if err != nil || ended.KeptUntil < s.wall() && s.o.ClockTrusted() {
		return nil, err
	}
	return ended, nil
}

// HasEnded reports whether the index had an ended record after the last step.
func (s *Schedule) HasEnded() bool { return s.stats.ended.Load() > 0 }

// EndedPage returns some of the ended records whose IDs have a prefix, in order, starting at from.
// The page may be empty. next is empty at the end.
func (s *Schedule) EndedPage(prefix, from string) (page []index.IDMapping, next string, _ error) {
	visited, bytes := 0, 0
	err := s.index.ScanIDs(s.partition, prefix, from, func(m index.IDMapping) bool {
		if visited == endedPerPage || bytes > annotationBytesMax {
			next = m.ID
			return false
		}
		visited++
		if m.Ended != "" {
			page, bytes = append(page, m), bytes+len(m.ID)+len(m.Ended)
		}
		return true
	})
	return page, next, err
}

// canBeRemembered reports whether the record has an ID, and a rule that can end it.
func (r *cachedOptions) canBeRemembered() bool {
	return r.id != "" && (r.recur.Count > 0 || r.recur.HasUntil())
}

// noteLastRun keeps the declaration of a due record that will probably end with this run. That
// saves its end a random read.
func (c *candidate) noteLastRun(e *entry.Entry, now UnixMs) {
	r := &c.options.cachedOptions
	if !r.canBeRemembered() {
		return
	}
	hasNext := int32(e.Occurrence) < r.recur.Count-1
	if r.recur.HasUntil() {
		_, hasNext, _ = r.recur.Next(e.Occurrence+1, r.scheduled, now) // commandFor logs an error.
	}
	if rec, _, err := batch.ParseRecord(c.record); !hasNext && err == nil {
		r.declared = declarationOf(&staging.Record{Decision: c.decision, Record: rec})
	}
}

// declarationOf returns nil for a record with headers that only an older version accepted.
func declarationOf(r *staging.Record) *staging.Declaration {
	options, err := r.Decision.Options()
	if err != nil {
		return nil
	}
	d, err := r.Declaration(&options)
	if err != nil {
		return nil
	}
	return &d
}

// endings collects the annotations for one batch of commands.
type endings struct {
	annotations []staging.Annotation
	hashes      []uint64 // of their IDs and positions
	bytes       int
}

func (all *endings) add(a staging.Annotation, hashes ...uint64) {
	all.annotations, all.hashes = append(all.annotations, a), append(all.hashes, hashes...)
	all.bytes += len(a.ID) + len(a.Memory)
}

func (s *Schedule) isAnyFenced(hashes ...uint64) bool {
	return slices.ContainsFunc(hashes, func(hash uint64) bool {
		_, isFenced := s.fence.blocked(hash)
		return isFenced
	})
}

// appendCommands appends b with the annotations. The error is ErrFenced if one of those would
// follow another operation on its ID, and so could undo a cancellation.
func (s *Schedule) appendCommands(b batch.Batch, with *endings) (end Offset, _ error) {
	if len(with.annotations) == 0 {
		return s.o.Sink.Command(b)
	}
	return s.o.Sink.CommandIf(staging.WithAnnotations(b, with.annotations),
		func() bool { return !s.isAnyFenced(with.hashes...) })
}

// AppendSkips appends an operator's commands that skip runs, with the memory of each recurring
// record that they leave no run. An OpCancel among them is such a skip. write must append the batch
// only if allowed holds, as Sink.CommandIf does. Its error is returned.
func (s *Schedule) AppendSkips(
	ctx context.Context, commands []staging.Command,
	write func(b batch.Batch, allowed func() bool) error,
) error {
	// The lock keeps the index from applying a cancellation, and so from lifting its fence.
	if !s.lockStep(ctx, math.MaxInt64) {
		return ErrIndexBehind
	}
	defer s.step.Unlock()
	var all endings
	now := s.wall()
	for i := range commands {
		if err := s.noteSkip(&all, &commands[i], now); err != nil {
			return err
		}
	}
	return write(staging.WithAnnotations(staging.BuildCommands(now, commands), all.annotations),
		func() bool { return !s.isAnyFenced(all.hashes...) })
}

// noteSkip is noteEnd for a command of AppendSkips.
func (s *Schedule) noteSkip(all *endings, c *staging.Command, now UnixMs) error {
	if len(c.ID) == 0 || !endsSeries(c) {
		return nil
	}
	e, ok, err := s.LookupID(string(c.ID))
	if err != nil || !ok || e.Key != c.Key || !e.Flags.Has(entry.Recurs) {
		return err
	}
	skipped, isFenced := deferredEntry{Entry: e}, false
	if err = s.loadOptions(&skipped); err == nil {
		isFenced, err = s.noteEnd(all, &skipped, c, now)
	}
	if isFenced {
		return ErrFenced
	}
	return err
}

// endsSeries reports whether a command of the schedule or of AppendSkips leaves its record no run.
func endsSeries(c *staging.Command) bool {
	return c.Op == staging.OpEnd || c.Op == staging.OpCancel ||
		c.Op == staging.OpSkip && c.Due == entry.Never
}

// noteEnd adds the memory of a record to all, if the command c ends it. If isFenced is set, the
// command must wait until the index has applied another operation on the record.
func (s *Schedule) noteEnd(
	all *endings, e *deferredEntry, c *staging.Command, now UnixMs,
) (isFenced bool, _ error) {
	ends := endsSeries(c)
	if !ends || !e.canBeRemembered() {
		return false, nil
	}
	byID, byPosition := staging.HashIDString(e.id), hashPosition(e.Position)
	if s.isAnyFenced(byID, byPosition) {
		return true, nil
	}
	if e.declared == nil {
		r, err := s.ReadPending(e.Entry)
		if err != nil {
			return false, err
		}
		e.declared = declarationOf(&r)
	}
	if e.declared == nil {
		return false, nil
	}
	delivered := e.Occurrence
	if c.Op == staging.OpEnd {
		delivered++
	}
	memory := e.declared.End(runsOf(e.declared, &e.recur, delivered), now)
	all.add(staging.Annotation{
		Kind: staging.AnnotateEnded, ID: e.id, Of: e.First(), Memory: string(memory.Encode()),
	}, byID, byPosition)
	return false, nil
}

// runsOf adds the runs that an edited record has inherited to those that it has delivered.
func runsOf(d *staging.Declaration, r *staging.Recurrence, delivered entry.Occurrence) int32 {
	return d.Count - r.Count + int32(delivered)
}

// repeatEnded appends each ended record to the staging log again, or the annotation that forgets
// it. isDone is false if the pass must be postponed.
func (c *cleaner) repeatEnded() (isDone bool, _ error) {
	if c.asOf.Ended == 0 {
		return true, nil
	}
	for from, tries := "", 0; tries < fencedTriesMax; tries++ {
		next, fencedTo, err := c.repeatEndedFrom(from)
		if errors.Is(err, ErrFenced) {
			continue
		}
		if err != nil || next == "" {
			return err == nil, err
		}
		if next != from {
			from, tries = next, 0
		}
		if err := c.pace(endedPerPage * rowBytesUsual); err != nil {
			return false, err
		}
		if ok, err := c.awaitApplied(fencedTo); !ok {
			return false, err
		}
	}
	return false, nil
}

// repeatEndedFrom handles one page. It stops at an ID with an operation that ends at fencedTo.
func (c *cleaner) repeatEndedFrom(from string) (next string, fencedTo Offset, _ error) {
	s := c.s
	s.step.Lock()
	defer s.step.Unlock()
	if s.step.role != roleLeader {
		return "", 0, ErrNotLeader
	}
	page, next, err := s.EndedPage("", from)
	if err != nil {
		return "", 0, err
	}
	var all endings
	for i := range page {
		m, hash := &page[i], staging.HashIDString(page[i].ID)
		if until, isFenced := s.fence.blocked(hash); isFenced {
			next, fencedTo = m.ID, until
			break
		}
		switch ended, err := s.unexpired(m.Ended); {
		case err != nil:
			return "", 0, err
		case ended == nil:
			all.add(staging.Annotation{Kind: staging.AnnotateForgotten, ID: m.ID}, hash)
		default:
			all.add(staging.Annotation{
				Kind: staging.AnnotateEnded, ID: m.ID, Of: m.Position, Memory: m.Ended,
			}, hash)
		}
	}
	if len(all.annotations) > 0 {
		_, err = s.appendCommands(staging.BuildCommands(s.wall(), nil), &all)
		s.cleaning.last.rowBytes += int64(all.bytes)
	}
	return next, fencedTo, err
}

// awaitApplied returns false if the index does not reach a staging offset soon.
func (c *cleaner) awaitApplied(to Offset) (bool, error) {
	if c.s.hasApplied(to) {
		return true, nil
	}
	if ok, err := c.r.Await(to); !ok || err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), fencedWaitMax)
	defer cancel()
	err := c.s.updateTo(ctx, to)
	if errors.Is(err, ErrIndexBehind) {
		return false, nil
	}
	return err == nil, err
}
