package timer

import (
	"slices"

	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/jobfloor"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Cleaning removes the batches that the rows came from. The leader therefore first appends the rows
// that are still needed as commands. Each replica then deletes the rows that only the removed
// batches have mentioned, so that its index equals one that is rebuilt.

// rowBytesUsual estimates the size of a row in the index, for Pace.
const rowBytesUsual = 64

// rowNeeds decides which rows a cleaning pass keeps.
type rowNeeds struct {
	jobfloor.Passed
	// Every due-now record below the staging offset dueNowFrom was delivered below partitionEnd.
	dueNowFrom, partitionEnd Offset
}

func (s *Schedule) rowNeeds() rowNeeds {
	s.needFloor()
	n := rowNeeds{Passed: s.jobFloor.Passed(), dueNowFrom: Offset(s.dueNowFrom.Load())}
	n.partitionEnd = s.partitionLog.End()
	return n
}

// has reports whether a row may still void or revive a job, or keeps the ID of a dead one.
func (n *rowNeeds) has(r *index.Row) bool {
	switch {
	case r.ID == staging.MarkRow, r.PinnedAt != 0 && int64(n.Settled.At-r.PinnedAt) <= n.PinMs:
		return true
	case !n.IsKnown: // Nothing says yet which jobs are needed.
		return true
	case r.Completed != nil && entry.BlockEnd(r.ID) > n.Replays.LogStart:
		return true
	}
	isBounded := r.KeptFor.Compare(r.LastCutoff()) >= 0
	return r.HasCutoff() && (n.HasUnpinned || !isBounded || r.KeptTo > n.Replays.LogStart)
}

// bound notes in a row where the jobs end that its cutoffs void, once all of them are delivered.
// The row is kept until retention has passed them.
func (n *rowNeeds) bound(r *index.Row) {
	last := r.LastCutoff()
	if n.IsKnown && r.KeptFor.Compare(last) < 0 && last.Offset <= n.dueNowFrom {
		r.KeptFor, r.KeptTo = last, n.partitionEnd
	}
}

// repeatRows appends the rows that are still needed to the staging log.
func (c *cleaner) repeatRows() error {
	needs, last, bytes := c.s.rowNeeds(), &c.s.cleaning.last, int64(0)
	var commands []staging.Command
	err := c.s.eachRowPage(func(page []index.Row) (err error) {
		commands = commands[:0]
		for i := 0; i < len(page) && err == nil; i++ {
			r := &page[i]
			if !needs.has(r) {
				continue
			}
			if r.PinnedAt != 0 { // The row may outlive that of a prefix.
				r.Cutoffs, err = c.s.Cutoffs([]byte(r.ID))
			}
			needs.bound(r)
			commands = appendRow(commands, r)
		}
		if err == nil && len(commands) > 0 {
			b := staging.BuildCommands(c.s.wall(), commands)
			bytes += int64(len(b))
			last.rowsEnd, err = c.r.Append(b)
		}
		if err != nil {
			return err
		}
		return c.pace(len(page) * rowBytesUsual)
	})
	last.rowBytes = bytes
	return err
}

// appendRow appends the commands that restore a row.
func appendRow(commands []staging.Command, r *index.Row) []staging.Command {
	if r.ID == staging.MarkRow { // It stays even without a mark.
		return append(commands, staging.Mark{Before: r.KeptFor, End: r.KeptTo}.KeepRow())
	}
	for _, c := range [...]staging.Command{
		{Op: staging.OpCancelJobs, Key: entry.Key{Position: r.Cancelled}},
		{Op: staging.OpReplaceJobs, Key: entry.Key{Position: r.Replaced}},
		{Op: staging.OpCancelJobsByPrefix, Key: entry.Key{Position: r.Prefixed}},
		{Op: staging.OpPin, Key: entry.Key{Due: r.PinnedAt}},
		{Op: staging.OpKeepRow, Key: entry.Key{Due: UnixMs(r.KeptTo), Position: r.KeptFor}},
	} {
		c.ID = []byte(r.ID)
		if c.Key != (entry.Key{}) {
			commands = append(commands, c)
		}
	}
	if r.Completed != nil {
		commands = append(commands, staging.CompleteJobs(r.ID, r.Completed))
	}
	return commands
}

// deleteRows deletes the rows that were not repeated.
func (c *cleaner) deleteRows() error {
	deleted := 0
	for from, isOver := "", false; !isOver; {
		page, n, err := c.deleteRowsFrom(from)
		deleted += n
		if err == nil {
			err = c.pace(len(page) * rowBytesUsual)
		}
		if err != nil {
			return err
		}
		if isOver = len(page) < rowsPerPage; !isOver {
			from = page[len(page)-1].ID + "\x00"
		}
	}
	if deleted > 0 {
		c.s.readRows(true)
	}
	if c.s.limits.Paths != nil {
		c.s.limits.Paths.DeletedRows.Add(int64(deleted))
	}
	return nil
}

// deleteRowsFrom handles one page of the rows. It returns no page if the index has yet to apply the
// repeated rows, which leaves the deletion to the next pass.
func (c *cleaner) deleteRowsFrom(from string) (page []index.Row, deleted int, err error) {
	s, repeatedTo := c.s, c.s.cleaning.last.rowsEnd
	s.step.Lock()
	defer s.step.Unlock()
	if s.step.applied.Staging < repeatedTo {
		err = s.checkpointLocked()
		s.wakeLoop()
	}
	if err != nil || s.step.applied.Staging < repeatedTo || s.step.role == roleIdle {
		return nil, 0, err
	}
	if page, err = s.index.ListRows(s.partition, from, rowsPerPage); err != nil {
		return nil, 0, err
	}
	stale := slices.DeleteFunc(slices.Clone(page), func(r index.Row) bool { return r.At >= c.to })
	for i := range stale {
		stale[i].Deleted = true
	}
	if len(stale) > 0 {
		err = s.index.Apply(s.partition, &index.Change{Rows: stale})
	}
	return page, len(stale), err
}
