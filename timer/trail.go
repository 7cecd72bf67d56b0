package timer

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/jobfloor"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file lets a leader forget its older jobs, and recall their cutoffs from the trails of its
// topic. See "Forgotten jobs" in DESIGN.md.

const (
	// A page of a trail ends with the batch that reaches one of these limits.
	trailIDsMax, trailBytesMax = 16 << 10, 16 << 20
	// A topic's partitions together remember their last recentJobs records, and each at least a
	// recentPartsMax-th of them. That only saves a small topic its trail.
	recentJobs, recentPartsMax = 1 << 16, 16
)

// Mark returns Before and End of the partition's own mark. It is zero if there is none, and while
// every ID counts as a job because the rows are unread. It does not block.
func (s *Schedule) Mark() staging.Mark {
	m, _ := s.rows.mark()
	return m
}

// NextMark returns the End of the mark that the leader should store now, or 0. The partition log
// has the offsets from local up to end on its disk.
func (s *Schedule) NextMark(local, end Offset, partitions int) Offset {
	recent := recentJobs
	if s.limits.RecentJobs > 0 {
		recent = s.limits.RecentJobs
	}
	return s.jobFloor.NextMark(local, end, Offset(max(recent/min(partitions, recentPartsMax), 1)))
}

// HasMarkedSince reports whether a lookup that has found the staging log's end at an offset may
// have missed a mark that is in force now.
func (s *Schedule) HasMarkedSince(end Offset) bool { return s.jobFloor.HasMarkedSince(end) }

// forgottenTo returns the End of the partition's own mark. It may read the disk.
func (s *Schedule) forgottenTo() (Offset, error) {
	if m, isKnown := s.rows.mark(); isKnown {
		return m.End, nil
	}
	if s.IsRecovering() {
		return 0, ErrIndexBehind
	}
	r, err := s.index.Row(s.partition, staging.MarkRow)
	return r.KeptTo, err
}

// HasForgotten reports whether the job at an offset may lack a cutoff. It may read the disk.
func (s *Schedule) HasForgotten(offset Offset) (bool, error) {
	to, err := s.forgottenTo()
	return offset < to && offset < s.jobFloor.RecalledFrom(), err
}

// BeginRecall returns the forgotten offsets that a share group needs. The caller stores their
// cutoffs, and passes the result to FinishRecall. Only one recall may run at a time.
func (s *Schedule) BeginRecall() (jobfloor.Recall, error) {
	r := s.jobFloor.BeginRecall()
	to, err := s.forgottenTo()
	r.To = min(r.To, to)
	return r, err
}

// FinishRecall ends a recall whose cutoffs the index has.
func (s *Schedule) FinishRecall(r jobfloor.Recall, cutoffs int) {
	s.jobFloor.FinishRecall(r)
	if s.limits.Paths != nil && r.From < r.To {
		s.limits.Paths.Recalls.Add(1)
		s.limits.Paths.RecalledCutoffs.Add(int64(cutoffs))
	}
}

// TrailQuery asks for a page of a trail, between two staging offsets.
type TrailQuery struct {
	From Offset `json:"From"`
	To   Offset `json:"To"`
	// The page ends with the first mark of the partition For.
	For      int32 `json:"For"`
	SkipsIDs bool  `json:"SkipsIDs,omitempty"`
}

// TrailPage has the IDs that a part of a trail has cancelled and replaced.
type TrailPage struct {
	Cancelled [][]byte `json:"Cancelled,omitempty"`
	Replaced  [][]byte `json:"Replaced,omitempty"`
	// Mark, unless it is nil, applies to the next page, which begins at Next.
	Mark *staging.Mark `json:"Mark,omitempty"`
	Next Offset        `json:"Next"`
}

var errPageEnds = errors.New("the page is complete")

// ReadTrail reads committed batches of the staging log.
func (s *Schedule) ReadTrail(q TrailQuery) (page TrailPage, _ error) {
	add := func(id []byte, cancels bool) {
		if id = append([]byte(nil), id...); cancels {
			page.Cancelled = append(page.Cancelled, id)
		} else {
			page.Replaced = append(page.Replaced, id)
		}
	}
	bytes := 0
	err := s.eachStaged(q.From, q.To, func(b batch.Batch) error {
		marks, err := staging.ReadMarks(b)
		for i := range marks {
			if marks[i].Partition == q.For {
				page.Mark = &marks[i]
			}
		}
		if err == nil && !q.SkipsIDs {
			err = staging.EachEndedID(b, add)
		}
		page.Next, bytes = b.LastOffset()+1, bytes+len(b)
		isFull := bytes >= trailBytesMax || len(page.Cancelled)+len(page.Replaced) >= trailIDsMax
		if err == nil && (isFull || page.Mark != nil) {
			return errPageEnds
		}
		return err
	})
	if errors.Is(err, errPageEnds) {
		return page, nil
	}
	page.Next = q.To
	return page, err
}

func (s *Schedule) eachStaged(from, to Offset, fn func(batch.Batch) error) error {
	if from = max(from, s.stagingLog.Start()); from >= to {
		return nil
	}
	return s.stagingLog.Batches(from, to, fn)
}

// findTrail returns the offset of the first batch with a mark that retention has not passed, as far
// as the later marks tell, or 0 and false.
func (c *cleaner) findTrail() (from Offset, isNeeded bool, _ error) {
	if hasMarks, err := c.mayHaveMarks(); !hasMarks {
		return 0, false, err
	}
	starts := map[int32]Offset{}
	err := c.eachMark(0, c.asOf.Staging, func(_ Offset, m staging.Mark) error {
		starts[m.Partition] = max(starts[m.Partition], m.LogStart)
		return nil
	})
	if err != nil {
		return 0, false, err
	}
	err = c.eachMark(0, c.asOf.Staging, func(at Offset, m staging.Mark) error {
		m.LogStart = starts[m.Partition]
		if m.HasJobs() {
			from, isNeeded = at, true
			return errPageEnds
		}
		return nil
	})
	if isNeeded {
		err = nil
	}
	return from, isNeeded, err
}

func (c *cleaner) mayHaveMarks() (bool, error) {
	rows, err := c.index.ListRows(c.s.partition, staging.MarkRow, 1)
	return err == nil && len(rows) > 0 && rows[0].ID == staging.MarkRow, err
}

// eachMark visits the marks in a range of applied batches, with their staging offsets.
func (c *cleaner) eachMark(from, to Offset, visit func(Offset, staging.Mark) error) error {
	l := c.stagingLog
	if from = max(from, l.Start()); from >= to {
		return nil
	}
	return l.Headers(from, to, func(h batch.Batch, _ int) error {
		if err := c.pace(batch.HeaderBytes); err != nil || !staging.HasMarks(h) {
			return err
		}
		b, err := c.s.readStaged(h)
		if err != nil {
			return err
		}
		marks, err := staging.ReadMarks(b)
		for i := 0; i < len(marks) && err == nil; i++ {
			err = visit(h.BaseOffset(), marks[i])
		}
		return err
	})
}
