package partition

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file stores the marks of a partition's trail, and lets the topic's partitions read it. See
// "Forgotten jobs" in timer/DESIGN.md.

const (
	// lookupPoll is the pause between two checks for the end of the earlier lookups.
	lookupPoll = 5 * time.Millisecond
	// logStartsWaitMax bounds the question for the log starts in other Raft groups.
	logStartsWaitMax = 2 * time.Second
)

// trail is what a leader knows about the end of its trail.
type trail struct {
	batchRounds
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		// marks has the last mark of each partition of the topic that was appended in an epoch.
		epoch batch.LeaderEpoch
		marks map[int32]staging.Mark
	}
}

// missing returns the marks that are ahead of those that were appended in an epoch.
func (t *trail) missing(epoch batch.LeaderEpoch, marks []staging.Mark) (missing []staging.Mark) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range marks {
		last := t.mu.marks[m.Partition]
		hasMoved := m.Before.Compare(last.Before) > 0 || m.End > last.End || m.LogStart > last.LogStart
		if t.mu.epoch != epoch || hasMoved {
			missing = append(missing, m)
		}
	}
	return missing
}

func (t *trail) add(epoch batch.LeaderEpoch, marks []staging.Mark) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.marks == nil || t.mu.epoch != epoch {
		t.mu.epoch, t.mu.marks = epoch, map[int32]staging.Mark{}
	}
	for _, m := range marks {
		t.mu.marks[m.Partition] = m
	}
}

// appendOwnMark adds the partition's mark to a list, if it has one. It must follow the questions
// for jobs, so that it covers each one that they have denied.
func (p *Partition) appendOwnMark(marks []staging.Mark, s *timer.Schedule) []staging.Mark {
	m := s.Mark()
	if m.End == 0 {
		return marks
	}
	m.Partition, m.LogStart = p.index, p.LogStart()
	return append(marks, m)
}

// storeMarks makes the marks that a batch's lookup has found precede it in the staging log.
func (p *Partition) storeMarks(marks []staging.Mark) error {
	if len(marks) == 0 {
		return nil
	}
	epoch := p.LeaderEpoch()
	if marks = p.trail.missing(epoch, marks); len(marks) == 0 {
		return nil
	}
	if _, err := p.ensureStaging(); err != nil {
		return err
	}
	b := staging.BuildMarks(clock.ToMs(p.node.Clock.Now()), staging.Mark{}, marks)
	_, err := sink{p}.Command(b)
	if err == nil {
		p.trail.add(epoch, marks)
	}
	return err
}

// ForgetOldJobs stores a mark, if the floor should pass more of the jobs that no share group needs.
// It does not wait for the commit. partitions counts those of the topic.
func (p *Partition) ForgetOldJobs(partitions int) error {
	s := p.Schedule()
	if s == nil || p.IsStagingEmpty() {
		return nil
	}
	m := staging.Mark{Partition: p.index, LogStart: p.LogStart()}
	m.End = s.NextMark(p.LocalStart(), p.HighWatermark(), partitions)
	if m.End == 0 {
		return nil
	}
	if err := p.checkRoom(recordsRefusedFrom); err != nil {
		return err
	}
	m.Before = p.nextPosition()
	_, err := p.appendBookkeeping(
		staging.BuildMarks(clock.ToMs(p.node.Clock.Now()), m, []staging.Mark{m}))
	return err
}

// checkTrail lets a leader store how far retention has passed the marks that keep its trail. In an
// idle partition no batch does. Only their log starts change, so that no new trail begins.
func (p *Partition) checkTrail(s *timer.Schedule, pace func(bytes int) error) error {
	marks, err := s.CheckTrail(pace)
	if len(marks) == 0 || !p.IsLeader() {
		return err
	}
	starts, err := p.logStarts()
	if err != nil {
		return err
	}
	marks = slices.DeleteFunc(marks,
		func(m staging.Mark) bool { return starts[m.Partition] <= m.LogStart })
	if len(marks) == 0 {
		return nil
	}
	for i := range marks {
		marks[i].LogStart = starts[marks[i].Partition]
	}
	if err := p.checkRoom(upkeepRefusedFrom); err != nil {
		return err
	}
	_, err = p.appendBookkeeping(
		staging.BuildMarks(clock.ToMs(p.node.Clock.Now()), staging.Mark{}, marks))
	return err
}

// logStarts returns those of the topic's partitions. It may leave out one that has no mark.
func (p *Partition) logStarts() (map[int32]batch.Offset, error) {
	starts := map[int32]batch.Offset{p.index: p.LogStart()}
	for _, q := range p.siblings().all() {
		if q != nil && !q.closed.Load() {
			starts[q.index] = q.LogStart()
		}
	}
	if !p.siblings().hasRemote() {
		return starts, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), logStartsWaitMax)
	defer cancel()
	// The lookup for any cancellation returns the marks, and changes nothing.
	found, err := p.sendLookup(ctx, &recordid.Lookup{
		LockMode: recordid.IgnoreLocks, Header: make([]byte, batch.HeaderBytes),
		Cancelled: recordid.IDs{"-"},
	})
	for _, f := range found {
		for _, m := range f.Marks {
			starts[m.Partition] = m.LogStart
		}
	}
	return starts, err
}

// WantRecall asks for the cutoffs of the forgotten jobs from an offset on. It does not block.
func (p *Partition) WantRecall(from batch.Offset) {
	p.Schedule().LowerFloor(from)
	p.node.Queues.Recalls.Add(p)
}

// TrailEnd returns a committed staging offset after every batch whose lookup has begun. The caller
// must then confirm the leadership.
func (p *Partition) TrailEnd(ctx context.Context) (batch.Offset, error) {
	for haveLeft := p.trail.endRound(); !haveLeft(); {
		if !task.Sleep(p.node.Clock, lookupPoll, ctx.Done()) {
			return 0, ctx.Err()
		}
	}
	s := p.staging.Load()
	if s == nil {
		return 0, nil
	}
	end := s.log.End()
	return end, p.awaitTrail(ctx, end)
}

func (p *Partition) awaitTrail(ctx context.Context, end batch.Offset) error {
	if int64(end) <= p.hw[progress.Staging].Load() {
		return nil
	}
	isCommitted, err := p.awaitStaging(p.staging.Load(), end, ctx.Done())
	if !isCommitted {
		return cmp.Or(err, p.interruptedError(ctx))
	}
	return err
}

// ReadTrail returns a page that ends at or below a result of TrailEnd.
func (p *Partition) ReadTrail(ctx context.Context, q timer.TrailQuery) (timer.TrailPage, error) {
	s := p.Schedule()
	if s == nil {
		return timer.TrailPage{Next: q.To}, nil
	}
	if err := p.awaitTrail(ctx, q.To); err != nil {
		return timer.TrailPage{}, err
	}
	return s.ReadTrail(q)
}

// hasForgottenJobs reports whether a batch's lookup has met a partition with such jobs.
func (st *appendState) hasForgottenJobs() bool {
	return slices.ContainsFunc(st.scheduleIDs.Marks, staging.Mark.HasJobs)
}
