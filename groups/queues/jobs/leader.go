package jobs

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"unicode/utf8"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file lists and changes the unfinished jobs of a partition that this node leads.

const (
	// jobReadBytes is the size of a read for a list. It is small, because the jobs may be far apart.
	jobReadBytes = 64 << 10
	// filteredJobsMax is the number of tracked jobs that one request compares with a Content.
	filteredJobsMax = 10_000
	// ValueBytesMax is how much of a value a list shows.
	ValueBytesMax = 256
)

var (
	jobsCall      = queues.Call[jobsRequest, jobsResponse]{Name: "list jobs of share group"}
	changeJobCall = queues.Call[changeJobRequest, struct{}]{Name: "change job of share group"}
)

// Summary is the part of a job's record that a list shows. It is zero if the record is gone.
type Summary struct {
	Key        []byte       `json:"Key"`
	ScheduleID []byte       `json:"ScheduleID"`
	Timestamp  clock.UnixMs `json:"Timestamp"`
	Deadline   clock.UnixMs `json:"Deadline"`
	// Value is set on request, unless the value is null.
	Value *Excerpt `json:"Value,omitempty"`
}

// Excerpt is the beginning of a value.
type Excerpt struct {
	Start []byte `json:"Start"`
	Bytes int    `json:"Bytes"` // the size of the whole value
}

// excerptOf does not cut a character in two, so that text stays text.
func excerptOf(value []byte) *Excerpt {
	if value == nil {
		return nil
	}
	n := min(len(value), ValueBytesMax)
	for n < len(value) && n > ValueBytesMax-utf8.UTFMax && !utf8.RuneStart(value[n]) {
		n--
	}
	return &Excerpt{bytes.Clone(value[:n]), len(value)}
}

// summaryOf returns the summary of a record, without its timestamp.
func summaryOf(r batch.Record, o *batch.JobOptions, hasValue bool) Summary {
	s := Summary{Key: bytes.Clone(r.Key), ScheduleID: bytes.Clone(o.Name), Deadline: o.Deadline}
	if hasValue {
		s.Value = excerptOf(r.Value)
	}
	return s
}

// listedJob is an unfinished job.
type listedJob struct {
	Job     dispatch.Job `json:"Job"`
	Summary Summary      `json:"Summary"`
}

// bytes returns the size of the fields whose length a client chooses.
func (j *listedJob) bytes() int {
	return len(j.Summary.Key) + len(j.Summary.ScheduleID) + len(j.Job.Failure)
}

// jobsRequest asks for the jobs from offset From up to End.
type jobsRequest struct {
	Partition share.Partition   `json:"Partition"`
	From      batch.Offset      `json:"From"`
	End       batch.Offset      `json:"End"`
	States    []ledger.JobState `json:"States"` // empty for all
	Content
	Values bool `json:"Values,omitempty"`
	// The jobs from Undelivered on are read from the log. The leader asks its dispatcher, which claims
	// the partition, only if From is below that.
	Undelivered batch.Offset `json:"Undelivered"`
	Room        room         `json:"Room"`
	// Baseline is the position up to which the group ignores cutoffs.
	Baseline entry.Position `json:"Baseline,omitzero"`
}

// room is what is left of the limits of one list request.
type room struct {
	Jobs      int `json:"Jobs"`
	PageBytes int `json:"PageBytes"`
	ScanBytes int `json:"ScanBytes"`
}

func (r *room) isFull() bool { return min(r.Jobs, r.PageBytes, r.ScanBytes) <= 0 }

func (r *room) take(j *listedJob) { r.Jobs, r.PageBytes = r.Jobs-1, r.PageBytes-j.bytes() }

type jobsResponse struct {
	Jobs []listedJob  `json:"Jobs"`
	Next batch.Offset `json:"Next"` // where to continue, or batch.NoOffset after the last job
	Room room         `json:"Room"`
}

func hasState(states []ledger.JobState, state ledger.JobState) bool {
	return len(states) == 0 || slices.Contains(states, state)
}

// hasUndelivered reports whether q can select a job that the group has not looked at.
func (q *jobsRequest) hasUndelivered() bool {
	return hasState(q.States, ledger.JobReady) && q.Failure == ""
}

// jobScan is the state of one jobsRequest.
type jobScan struct {
	jobsResponse
	q      *jobsRequest
	group  string
	log    dispatch.Log
	buffer []byte
	await  func(read func() error) error // waits for downloads
	only   []batch.Offset                // see findID; nil for all records

	isUnique, isUnchecked bool // see addRecord
}

// newJobScan returns a scan that waits for downloads until ctx ends.
func (n *Service) newJobScan(ctx context.Context, group string, q *jobsRequest) (*jobScan, error) {
	l, err := n.OpenLog(q.Partition)
	if err != nil {
		return nil, queues.LeaderError(err)
	}
	s := &jobScan{Next: q.From, Room: q.Room, q: q, group: group, log: l}
	s.isUnique = l.Settings(group).IsUnique
	s.await = func(read func() error) error { return n.Dispatcher.AwaitRead(ctx, read) }
	return s, nil
}

func (n *Service) handleJobs(
	ctx context.Context, group string, q *jobsRequest,
) (jobsResponse, error) {
	downloads, cancel := context.WithTimeout(ctx, dispatch.DownloadWaitMax)
	defer cancel()
	s, err := n.newJobScan(downloads, group, q)
	if err != nil {
		return jobsResponse{}, err
	}
	if err := s.findID(ctx); err != nil {
		return jobsResponse{}, err
	}
	l := s.log
	if q.From < q.Undelivered {
		query := dispatch.JobQuery{From: q.From, States: q.States, Limit: q.Room.Jobs, Only: s.only}
		if !q.Content.isEmpty() {
			query.Limit = filteredJobsMax
		}
		page, err := n.Dispatcher.Jobs(ctx, group, q.Partition, query)
		if err == nil {
			err = s.addTracked(&page)
		}
		if err != nil || s.Next < min(page.Undelivered, q.End) {
			return s.finish(queues.LeaderError(err))
		}
	}
	isCommitted := l.Settings(group).ReadsCommitted
	end := min(q.End, l.End(isCommitted))
	for q.hasUndelivered() && s.seek(end) {
		if s.Room.isFull() {
			return s.jobsResponse, nil
		}
		if err := s.addUndelivered(end, isCommitted); err != nil {
			return s.finish(err)
		}
	}
	s.Next = batch.NoOffset
	return s.jobsResponse, nil
}

// findID limits the scan to the records that may have the request's schedule ID, if it has one.
func (s *jobScan) findID(ctx context.Context) error {
	if len(s.q.ScheduleID) == 0 {
		return nil
	}
	found, err := s.log.Find(ctx, [][]byte{s.q.ScheduleID}, s.q.From)
	s.only = append([]batch.Offset{}, found...)
	return err
}

// seek moves s.Next to the first offset that may have a selected job. It returns false if there is
// none before end.
func (s *jobScan) seek(end batch.Offset) bool {
	s.Next = max(s.Next, s.log.Start())
	if s.only != nil {
		i, _ := slices.BinarySearch(s.only, s.Next)
		if i == len(s.only) {
			return false
		}
		s.Next = s.only[i]
	}
	return s.Next < end
}

// finish ends the page early if remote storage has supplied only some of its records.
func (s *jobScan) finish(err error) (jobsResponse, error) {
	if errors.Is(err, queues.ErrRemote) && s.Next > s.q.From {
		s.Room.ScanBytes, err = 0, nil
	}
	return s.jobsResponse, err
}

// read fills s.buffer from an offset on. The buffer is empty if retention has passed the offset.
func (s *jobScan) read(at batch.Offset, isCommitted bool) (aborted []dispatch.Aborted, err error) {
	err = s.await(func() (err error) {
		s.buffer, aborted, err = s.log.Read(s.buffer[:0], at, jobReadBytes, isCommitted)
		return err
	})
	s.Room.ScanBytes -= readBytesMin
	if err != nil && at < s.log.Start() {
		s.buffer, err = s.buffer[:0], nil
	}
	return aborted, err
}

// add appends a job to the response if the request selects it.
func (s *jobScan) add(j listedJob) {
	s.Next = j.Job.Offset + 1
	if s.q.hasJob(&j) {
		s.Jobs = append(s.Jobs, j)
		s.Room.take(&j)
	}
}

// addRecord is add for the job of a record in b. It leaves out a void job that waits to be tidied
// away. If the partition cannot tell, the list shows its remaining jobs unchecked.
func (s *jobScan) addRecord(job dispatch.Job, b batch.Batch, r batch.Record) {
	o := deadletter.OptionsOf(b, r)
	if !s.q.hasRecord(r.Key, o.Name) {
		s.Next = job.Offset + 1
		return
	}
	j := listedJob{job, summaryOf(r, &o, s.q.Values)}
	j.Summary.Timestamp = b.Timestamp(r)
	if id := j.Summary.ScheduleID; len(id) > 0 && job.State != ledger.JobAcquired && !s.isUnchecked &&
		s.log.HasCutoffs() {
		c, err := s.log.Cutoffs(id)
		position, replay := positionOf(&o), dispatch.Replay{Log: s.log, Baseline: s.q.Baseline}
		if err == nil {
			c, err = replay.Obeyed(c.After(deadletter.BaselineOf(b, r)), position, job.Offset)
		}
		s.isUnchecked = err != nil
		tag := ledger.Tag{IsVoid: c.Voids(position, s.isUnique), IsCancelled: c.Cancels(position)}
		tag.ReplacedAt = c.Replaced.Offset
		if err == nil && tag.Ends(job.SparedBelow) {
			s.Next = job.Offset + 1
			return
		}
	}
	s.add(j)
}

// addTracked adds the jobs of a page from the dispatcher, with the summaries of their records. It
// adds at least the first of them, however much that costs.
func (s *jobScan) addTracked(page *dispatch.JobPage) error {
	jobs := slices.DeleteFunc(page.Jobs, func(j dispatch.Job) bool {
		return j.Offset >= s.q.End || !s.q.hasFailure(j.Failure)
	})
	for len(jobs) > 0 {
		if s.Room.isFull() {
			return nil
		}
		first, hasUnread := jobs[0].Offset, page.Unread < page.Undelivered
		aborted, err := s.read(first, hasUnread && s.log.Settings(s.group).ReadsCommitted)
		if err == nil && hasUnread {
			jobs, err = s.withoutNonJobs(jobs, page.Unread, aborted)
		}
		if err != nil {
			return err
		}
		if len(jobs) == 0 || jobs[0].Offset != first {
			s.Next = first + 1
			continue
		}
		left := len(jobs)
		for b := range dispatch.Batches(s.buffer) {
			if len(jobs) == 0 || jobs[0].Offset > b.LastOffset() || len(jobs) < left && s.Room.isFull() {
				continue
			}
			size := 0
			if err := dispatch.EachRecord(b, func(offset batch.Offset, r batch.Record) {
				size += sizeOf(r)
				if len(jobs) > 0 && jobs[0].Offset == offset && (len(jobs) == left || !s.Room.isFull()) {
					s.addRecord(jobs[0], b, r)
					jobs = jobs[1:]
				}
			}); err != nil {
				return err
			}
			s.Room.ScanBytes -= size
		}
		if len(jobs) == left { // Retention or compaction has removed the record.
			s.add(listedJob{Job: jobs[0]})
			jobs = jobs[1:]
		}
	}
	s.Next = page.Next
	return nil
}

// withoutNonJobs removes the offsets from unread on for which s.buffer shows that they are not
// jobs. The buffer is the result of a read at the first offset.
func (s *jobScan) withoutNonJobs(
	jobs []dispatch.Job, unread batch.Offset, aborted []dispatch.Aborted,
) ([]dispatch.Job, error) {
	runs, err := dispatch.JobRuns(s.buffer, aborted, s.group)
	end := jobs[0].Offset + 1
	for b := range dispatch.Batches(s.buffer) {
		end = b.LastOffset() + 1
	}
	return slices.DeleteFunc(jobs, func(j dispatch.Job) bool {
		if j.Offset < unread || j.Offset >= end {
			return false
		}
		for len(runs) > 0 && runs[0].Last < j.Offset {
			runs = runs[1:]
		}
		return len(runs) == 0 || j.Offset < runs[0].First
	}), err
}

// addUndelivered does one read of the records that the group has not looked at, up to end.
func (s *jobScan) addUndelivered(end batch.Offset, isCommitted bool) error {
	from := s.Next
	aborted, err := s.read(from, isCommitted)
	if err != nil {
		return err
	}
	if len(s.buffer) == 0 && from >= s.log.Start() { // Compaction has removed the remaining records.
		s.Next = end
	}
	runs, err := dispatch.JobRuns(s.buffer, aborted, s.group)
	for b := range dispatch.Batches(s.buffer) {
		if err != nil || s.Next > from && s.Room.isFull() {
			return err
		}
		next, size := b.LastOffset()+1, 0
		err = dispatch.EachRecord(b, func(offset batch.Offset, r batch.Record) {
			for size += sizeOf(r); len(runs) > 0 && runs[0].Last < offset; {
				runs = runs[1:]
			}
			switch {
			case offset < from || offset >= min(end, next) || len(runs) == 0 || offset < runs[0].First:
			case s.Next > from && s.Room.isFull():
				next = offset
			default:
				s.addRecord(dispatch.Job{Offset: offset, State: ledger.JobReady}, b, r)
			}
		})
		s.Next, s.Room.ScanBytes = next, s.Room.ScanBytes-size
	}
	return err
}

type changeJobRequest struct {
	Partition share.Partition `json:"Partition"`
	Offset    batch.Offset    `json:"Offset"`
	Drops     bool            `json:"Drops"` // otherwise the job is retried
}

func (n *Service) handleChangeJob(
	ctx context.Context, group string, q *changeJobRequest,
) (struct{}, error) {
	change := n.Dispatcher.RetryJob
	if q.Drops {
		change = n.Dispatcher.DropJob
	}
	return struct{}{}, queues.LeaderError(change(ctx, group, q.Partition, q.Offset))
}
