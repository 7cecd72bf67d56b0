package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// This file lists, shows, retries and drops the jobs of a group, at any broker. An unfinished job
// belongs to its partition's leader. A dead job with a dead letter is in the dead-letter topic.

const (
	// pageBytesMax limits the keys, IDs and failures in a page. The last job may exceed it.
	pageBytesMax = 2 << 20
	// pageCallsMax limits the partitions whose leaders one page asks.
	pageCallsMax = 100
	// letterReadBytes is the size of a read from the dead-letter topic for a list.
	letterReadBytes = 256 << 10
)

// Job is one job of a share group.
type Job struct {
	Topic     string
	Partition int32
	dispatch.Job
	Summary
	Owner      *queues.Member // nil unless a current member holds the job
	DeadLetter *DeadLetter    // nil unless the job is in the dead-letter topic
	// Record is set only by ShowJob. It is nil if the record is gone.
	Record *batch.Record

	// These are set for a dead letter.
	named    queues.NamedJob
	obstacle string // see targets.obstacle
}

// DeadLetter describes the dead letter of a job.
type DeadLetter struct {
	Topic string
	LetterRef
	At      clock.UnixMs
	Message string
	// IsUnconfirmed means that a redrive has begun to send the job, and has not finished.
	IsUnconfirmed bool
}

// LetterRef is a location in the dead-letter topic.
type LetterRef struct {
	Partition int32
	Offset    batch.Offset
}

// Query selects a page of jobs.
type Query struct {
	Filter
	States []ledger.JobState // empty for all
	Limit  int
	Cursor string
	Values bool // sets Summary.Value
	// FirstPerPartition selects only the first matching job of each partition, and no dead letter.
	FirstPerPartition bool
	// NewestFirst puts the retrying jobs and the dead letters first, with the newest failure first.
	// It excludes FirstPerPartition.
	NewestFirst bool
	// Sees is required. The page leaves out the topics on which the caller lacks Read.
	Sees queues.TopicCheck
	// end, unless it is 0, is the offset at which to stop in the cursor's partition.
	end batch.Offset
}

// Page has the unfinished jobs by topic, partition and offset, and then the dead letters in the
// order of their topic, unless Query.NewestFirst is set.
type Page struct {
	Jobs []Job
	Next string // empty on the last page
	// HidesDeadLetters is set if the caller may not read the dead-letter topic.
	HidesDeadLetters bool
	// IsUnordered means that, despite Query.NewestFirst, the retrying jobs or the dead letters could
	// not be sorted. They are then among the other jobs.
	IsUnordered bool
}

// jobList is the state of one request for jobs.
type jobList struct {
	n     *Service
	ctx   context.Context
	group string
	q     Query
	queues.Description
	letters *deadLetters // nil until the list reaches them
	room    room
	page    Page
	// keepsRecords sets Job.Record for dead letters.
	keepsRecords bool
	lacksLetters bool // the list has failed, but only after its unfinished jobs
}

func (n *Service) newJobList(ctx context.Context, group string, q Query) (l *jobList, err error) {
	l = &jobList{n: n, ctx: ctx, group: group, q: q}
	l.room = room{q.Limit, pageBytesMax, scanBytesMax}
	l.Description, err = n.Describe(ctx, group)
	return l, err
}

// ListJobs returns a page of a group's jobs. It stores no state for a partition that has none.
func (n *Service) ListJobs(ctx context.Context, group string, q Query) (Page, error) {
	l, err := n.listJobs(ctx, group, q)
	if err != nil {
		return Page{}, err
	}
	return l.page, nil
}

func (n *Service) listJobs(ctx context.Context, group string, q Query) (*jobList, error) {
	addPage, err := q.pager()
	if err != nil {
		return nil, err
	}
	l, err := n.newJobList(ctx, group, q)
	if err == nil {
		err = addPage(l)
	}
	if err != nil || len(l.page.Jobs) > 0 || l.page.Next != "" || q.Cursor != "" || q.Topic == "" {
		return l, err
	}
	// This check comes last, because the dead jobs of a deleted topic can still be listed.
	_, err = queues.PartitionsOf(n.o.Replicas.Image(), q.Topic, *cmp.Or(q.Partition, new(int32(-1))))
	return l, err
}

// pager parses the cursor, and returns the function that adds the page from there on.
func (q *Query) pager() (func(*jobList) error, error) {
	if q.isNewestFirst() {
		at, err := parseNewestCursor(q.Cursor)
		return func(l *jobList) error { return l.addNewestPage(&at) }, err
	}
	at, err := parseCursor(q.Cursor)
	return func(l *jobList) error { return l.addPage(at) }, err
}

func (l *jobList) addPage(at cursor) (err error) {
	q := &l.q
	if q.Cursor == "" || at.topic != "" {
		err, at = l.addUnfinished(at), cursor{}
	}
	if err != nil || l.page.Next != "" || q.FirstPerPartition ||
		!hasState(q.States, ledger.JobDead) || !l.hasLetterTopic() {
		return err
	}
	l.page.HidesDeadLetters = !q.Sees(acl.Read, l.DeadLetterTopic)
	if l.page.HidesDeadLetters {
		return nil
	}
	l.letters, err = l.n.openDeadLetters(l.ctx, l.group, q.Sees)
	if err == nil {
		err = l.addDeadLetters(at, nil)
		l.hideVoidLetters()
	}
	l.lacksLetters = err != nil
	return err
}

func (l *jobList) hasLetterTopic() bool {
	return l.n.o.Replicas.Image().Topic(l.DeadLetterTopic) != nil
}

// addUnfinished adds the jobs of the source partitions, from a cursor on.
func (l *jobList) addUnfinished(at cursor) error {
	calls := 0
	for i := range l.Partitions {
		p := &l.Partitions[i]
		topic := l.n.o.Replicas.Image().Topic(p.Topic)
		from := at.startIn(p.Topic, p.Index)
		if topic == nil || from == math.MaxInt64 || !l.q.hasPartition(p.Topic, p.Index) ||
			!l.q.Sees(acl.Read, p.Topic) {
			continue
		}
		q, ok := l.requestFor(p, from)
		if l.q.end != 0 && at.topic == p.Topic && at.partition == p.Index {
			q.End = min(q.End, l.q.end)
		}
		switch {
		case !ok:
			continue
		case l.room.isFull() || calls == pageCallsMax:
			l.page.Next = cursor{p.Topic, p.Index, from}.String()
			return nil
		case p.End < 0:
			return queues.NoLeader(p.Topic, p.Index)
		}
		q.Partition, calls = queues.KeyOf(topic, p.Index), calls+1
		a, err := jobsCall.At(l.ctx, l.n.Node, l.n.LeaderOf(q.Partition), l.group, &q)
		if err != nil {
			return err
		}
		if l.q.FirstPerPartition {
			a.Room.Jobs = l.room.Jobs - len(a.Jobs)
			if len(a.Jobs) > 0 {
				a.Next = batch.NoOffset
			}
		}
		for _, j := range a.Jobs {
			l.page.Jobs = append(l.page.Jobs, Job{
				Topic: p.Topic, Partition: p.Index, Job: j.Job, Summary: j.Summary,
				Owner: l.member(j.Job.Member),
			})
		}
		l.room = a.Room
		if a.Next != batch.NoOffset {
			l.page.Next = cursor{p.Topic, p.Index, a.Next}.String()
			return nil
		}
	}
	return nil
}

// requestFor returns false if the coordinator's counts show that a partition has no selected job.
// The leader may know later states than the coordinator, such as that of an expired lock.
func (l *jobList) requestFor(p *queues.Partition, from batch.Offset) (q jobsRequest, ok bool) {
	q = jobsRequest{
		From: from, End: math.MaxInt64, States: l.q.States, Content: l.q.Content, Room: l.room,
		Undelivered: p.End - batch.Offset(p.Undelivered), Values: l.q.Values, Baseline: p.Baseline,
	}
	if l.q.FirstPerPartition {
		q.Room.Jobs = 1
	}
	if len(q.ScheduleID) > 0 { // The leader need not index the finished jobs.
		q.From = max(from, p.Start)
	}
	if at := l.q.Offset; at != nil {
		q.From, q.End = max(q.From, *at), min(*at, math.MaxInt64-1)+1
	}
	tracked := int64(0)
	for state, count := range map[ledger.JobState]int64{
		ledger.JobAcquired: p.Acquired, ledger.JobDead: p.Dead, ledger.JobBlocked: p.Blocked,
		ledger.JobWaiting: p.Waiting + p.Acquired,
		ledger.JobReady:   p.Ready + p.Waiting + p.Acquired + p.Blocked,
	} {
		if hasState(q.States, state) {
			tracked += count
		}
	}
	if tracked == 0 {
		q.From = max(q.From, q.Undelivered)
		return q, q.hasUndelivered() && (p.End < 0 || q.From < min(p.End, q.End))
	}
	return q, q.From < q.End
}

func (l *jobList) member(id string) *queues.Member {
	if i := slices.IndexFunc(l.Members, func(m queues.Member) bool { return m.ID == id }); i >= 0 {
		return &l.Members[i]
	}
	return nil
}

// addDeadLetters adds the dead letters from a cursor on, or else the one at only.
func (l *jobList) addDeadLetters(at cursor, only *LetterRef) error {
	d := l.letters
	d.scanned, d.wanted = scanBytesMax-l.room.ScanBytes, l.q.wanted()
	for i := range d.partitions {
		p := &d.partitions[i]
		from, end := at.startIn("", p.key.Index), p.end
		if only != nil {
			if from, end = only.Offset, 0; only.Partition == p.key.Index && only.Offset < p.end {
				end = only.Offset + 1
			}
		}
		for from = p.Done.Skip(from); from < end; from = p.Done.Skip(from) {
			if l.room.isFull() || !d.canScan() {
				l.page.Next = cursor{"", p.key.Index, from}.String()
				return nil
			}
			var err, failure error
			from, err = d.scan(p, from, end, letterReadBytes, func(one *letter) bool {
				if l.room.isFull() {
					return false
				}
				var j Job
				var isSelected bool
				if j, isSelected, failure = l.jobOfLetter(p, one); isSelected {
					l.add(&j)
				}
				return failure == nil
			})
			if err = cmp.Or(err, failure); err != nil {
				return err
			}
		}
	}
	return nil
}

// jobOfLetter returns the job of a dead letter if the filter selects it. Every reader of the
// dead-letter topic can see the dead letter, but not an original record that it omits.
func (l *jobList) jobOfLetter(p *letterPartition, one *letter) (_ Job, ok bool, err error) {
	if !one.isOurs || !l.q.hasLetter(one) {
		return Job{}, false, nil
	}
	j := listedJob{Job: dispatch.Job{
		Offset: one.Offset, State: ledger.JobDead, Attempts: one.Count, Failure: one.Reason,
	}}
	var content *deadletter.Job
	if one.Omitted == "" || l.q.Sees(acl.Read, one.Topic) {
		content, err = l.letters.content(one)
	}
	if content != nil {
		hasValue := l.q.Values && l.q.Sees(acl.Read, one.Topic) // as for ShowJob
		j.Summary = summaryOf(content.Record, &content.Options, hasValue)
	}
	if err != nil || !l.q.hasJob(&j) {
		return Job{}, false, err
	}
	found := Job{Topic: one.Topic, Partition: one.Partition, Job: j.Job, Summary: j.Summary}
	found.DeadLetter = &DeadLetter{
		l.letters.topic, LetterRef{p.key.Index, one.at}, one.time, one.Message, p.IsClaimed(one.at),
	}
	found.obstacle = l.letters.targets.obstacle(l.n.o.Replicas.Image(), one)
	if content != nil {
		found.named = one.namedJob(content)
	}
	if l.keepsRecords && content != nil {
		found.Record = new(cloneRecord(content.Record))
	}
	return found, true, nil
}

func (l *jobList) add(j *Job) {
	l.page.Jobs = append(l.page.Jobs, *j)
	l.room.take(&listedJob{j.Job, j.Summary})
	if d := j.DeadLetter; d != nil {
		l.room.PageBytes -= len(j.Topic) + len(d.Message) // A forged dead letter may have any.
	}
}

// Ref names a job by the location of its original record. The caller has checked Read on Topic.
type Ref struct {
	Topic     string
	Partition int32
	Offset    batch.Offset
	// DeadLetter, if set, selects the job's dead letter and saves the search for it. Otherwise an
	// unfinished job comes before a dead letter, and an older dead letter before a newer one.
	DeadLetter *LetterRef
	// May is required. A dead job needs Read on the dead-letter topic.
	May queues.TopicCheck
	// Charge applies to the retry of a dead job.
	Charge Charge
	// OwnTopicsOnly is as in Redrive, but the topic of the job itself does not count.
	OwnTopicsOnly bool
}

func (r *Ref) filter() Filter {
	return Filter{Topic: r.Topic, Partition: &r.Partition, Offset: &r.Offset}
}

func (r *Ref) unknown() error {
	return fmt.Errorf("%w: offset %d of %s-%d was accepted, dropped or redriven, or was never a job "+
		"of the group", ledger.ErrUnknownJob, r.Offset, r.Topic, r.Partition)
}

// findJob returns a job, and the list that has found it.
func (n *Service) findJob(ctx context.Context, group string, r *Ref) (*Job, *jobList, error) {
	l, err := n.newJobList(ctx, group, Query{Filter: r.filter(), Limit: 1, Sees: r.May})
	if err == nil && r.DeadLetter == nil {
		err = l.addUnfinished(cursor{})
	}
	l.keepsRecords = true
	if err == nil && len(l.page.Jobs) == 0 && l.hasLetterTopic() {
		l.letters, err = n.openDeadLetters(ctx, group, r.May)
		if err == nil {
			err = l.addDeadLetters(cursor{}, r.DeadLetter)
		}
	}
	switch {
	case err != nil:
		return nil, nil, err
	case len(l.page.Jobs) > 0:
		return &l.page.Jobs[0], l, nil
	case l.page.Next != "":
		return nil, nil, fmt.Errorf("%w: the search for the job has not ended; find it in the list of "+
			"jobs, and pass its dead_letter", queues.ErrUnavailable)
	}
	return nil, nil, r.unknown()
}

// ShowJob returns one job with its record.
func (n *Service) ShowJob(ctx context.Context, group string, r Ref) (Job, error) {
	j, _, err := n.findJob(ctx, group, &r)
	if err != nil {
		return Job{}, err
	}
	if topic := n.o.Replicas.Image().Topic(r.Topic); j.DeadLetter == nil && topic != nil {
		var found *deadletter.Job
		if found, _, err = n.readJob(ctx, queues.KeyOf(topic, r.Partition), r.Offset); found != nil {
			j.Record = &found.Record
		}
	}
	return *j, err
}

// Change is the result of RetryJob and DropJob.
type Change struct {
	State ledger.JobState // before the change
	// NotDone says why the job was not retried, or is empty.
	NotDone string
}

// RetryJob ends a job's backoff. It redrives a dead job for this group, under the rules of Redrive.
func (n *Service) RetryJob(ctx context.Context, group string, r Ref) (Change, error) {
	j, l, err := n.findJob(ctx, group, &r)
	switch {
	case err != nil:
		return Change{}, err
	case j.State == ledger.JobReady:
		return Change{j.State, "the job is ready already"}, nil
	case j.DeadLetter == nil:
		return Change{State: j.State}, n.changeJob(ctx, group, &r, false)
	}
	o := Redrive{May: r.May, Charge: r.Charge, OwnTopicsOnly: r.OwnTopicsOnly}
	switch run, err := l.redrive(j, o); {
	case err != nil:
		return Change{}, err
	case run.Unreachable > 0:
		return Change{j.State, run.Obstacle}, nil
	case run.Lost > 0:
		return Change{j.State, "the job is lost, because its record was deleted"}, nil
	case run.Sent == 0:
		return Change{}, r.unknown()
	}
	return Change{State: j.State}, nil
}

// redrive sends one dead job of the list again. It sets the filter and the limit of o.
func (l *jobList) redrive(j *Job, o Redrive) (Redriven, error) {
	o.Filter, o.Limit = Filter{Topic: j.Topic, Partition: &j.Partition, Offset: &j.Offset}, 1
	run := l.letters.newRedrive(o, "")
	run.scanned = 0
	at := j.DeadLetter.LetterRef
	_, err := run.step(&run.partitions[at.Partition], at.Offset, at.Offset+1)
	return run.Redriven, err
}

// DropJob finishes a job without delivering it. No later redrive sends a dropped dead job.
func (n *Service) DropJob(ctx context.Context, group string, r Ref) (Change, error) {
	j, l, err := n.findJob(ctx, group, &r)
	switch {
	case err != nil:
		return Change{}, err
	case j.DeadLetter == nil:
		return Change{State: j.State}, n.changeJob(ctx, group, &r, true)
	}
	at := j.DeadLetter.LetterRef
	err = l.letters.change(&l.letters.partitions[at.Partition],
		deadletter.Change{Drop: deadletter.Range(at.Offset, at.Offset+1)})
	switch {
	case errors.Is(err, deadletter.ErrDone):
		err = r.unknown()
	case errors.Is(err, deadletter.ErrClaimed):
		err = fmt.Errorf("%w: %w; try again in %v", ledger.ErrJobState, err, deadletter.ClaimLifetime)
	}
	return Change{State: j.State}, err
}

// changeJob retries or drops an unfinished job.
func (n *Service) changeJob(ctx context.Context, group string, r *Ref, drops bool) error {
	topic := n.o.Replicas.Image().Topic(r.Topic)
	if topic == nil {
		return fmt.Errorf("%w: %s", metadata.ErrUnknownTopic, r.Topic)
	}
	q := changeJobRequest{queues.KeyOf(topic, r.Partition), r.Offset, drops}
	_, err := changeJobCall.At(ctx, n.Node, n.LeaderOf(q.Partition), group, &q)
	return err
}
