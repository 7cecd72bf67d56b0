package httpapi

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Job is a job of a share group. Its location is that of the original record, even if it is dead.
type Job struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	State     string `json:"state"`
	// StateName is the name of State that people see; see StateName.
	StateName string `json:"state_name"`

	Key       *string `json:"key,omitempty"`
	KeyBase64 *string `json:"key_base64,omitempty"`
	ID        *string `json:"id,omitempty"` // the schedule ID
	IDBase64  *string `json:"id_base64,omitempty"`

	TimestampMs   clock.UnixMs `json:"timestamp_ms,omitempty"`
	DeadlineMs    clock.UnixMs `json:"deadline_ms,omitempty"`
	Attempts      int16        `json:"attempts"`
	NextAttemptMs clock.UnixMs `json:"next_attempt_ms,omitempty"`
	LockEndMs     clock.UnixMs `json:"lock_end_ms,omitempty"`
	Failure       string       `json:"failure,omitempty"`
	FailedAtMs    clock.UnixMs `json:"failed_at_ms,omitempty"`
	Hint          string       `json:"hint,omitempty"` // see queue.DeathHint

	Owner      *JobOwner   `json:"owner,omitempty"`
	DeadLetter *DeadLetter `json:"dead_letter,omitempty"`

	// A list has the beginning of the value on request, and then ValueBytes is its whole size.
	Value       *string `json:"value,omitempty"`
	ValueBase64 *string `json:"value_base64,omitempty"`
	ValueBytes  *int    `json:"value_bytes,omitempty"`

	// Only the response for a single job has these fields.
	Headers       []Header `json:"headers,omitempty"`
	RecordDeleted bool     `json:"record_deleted,omitempty"`
}

// JobOwner is the member that holds a job.
type JobOwner struct {
	MemberID   string `json:"member_id"`
	ClientID   string `json:"client_id,omitempty"`
	ClientHost string `json:"client_host,omitempty"`
}

// DeadLetter is the record of a dead job in the dead-letter topic.
type DeadLetter struct {
	Topic       string       `json:"topic"`
	Partition   int32        `json:"partition"`
	Offset      int64        `json:"offset"`
	AtMs        clock.UnixMs `json:"at_ms"`
	Message     string       `json:"message"`
	Unconfirmed bool         `json:"unconfirmed,omitempty"`
}

// JobPage is one page of a list of jobs.
type JobPage struct {
	Jobs       []Job  `json:"jobs"`
	NextCursor string `json:"next_cursor,omitempty"` // absent on the last page
	// HidesDeadLetters is set if the list lacks the dead letters, which the caller may not read.
	HidesDeadLetters bool   `json:"dead_letters_hidden,omitempty"`
	Note             string `json:"note,omitempty"` // on request: the state of the ID
	// IsUnordered is set if some failures are not in the requested order.
	IsUnordered bool `json:"unordered,omitempty"`
}

// JobResponse is the result of a retry or a drop.
type JobResponse struct {
	Done   bool   `json:"done"`
	State  string `json:"state"`            // before the change
	Reason string `json:"reason,omitempty"` // why Done is false
}

func (c *call) jobOf(j *jobs.Job) Job {
	key, id := octetsOf(j.Key), octetsOf(j.ScheduleID)
	out := Job{
		Topic: j.Topic, Partition: j.Partition, Offset: int64(j.Offset), State: string(j.State),
		Key: key.Text, KeyBase64: key.Base64, ID: id.Text, IDBase64: id.Base64,
		TimestampMs: j.Timestamp, DeadlineMs: j.Deadline, Attempts: j.Attempts,
		NextAttemptMs: j.NextAttempt, LockEndMs: j.LockEnd, Failure: j.Failure,
		StateName: StateName(string(j.State)), FailedAtMs: j.FailedAt,
	}
	if v := j.Value; v != nil {
		start := octetsOf(append([]byte{}, v.Start...))
		out.Value, out.ValueBase64, out.ValueBytes = start.Text, start.Base64, &v.Bytes
	}
	if j.Member != "" {
		out.Owner = &JobOwner{MemberID: j.Member}
	}
	// As in ShareGroupDescribe, a member's details need Describe on all of its topics.
	if m := j.Owner; m != nil && !slices.ContainsFunc(m.Topics,
		func(topic string) bool { return !c.seesTopic(acl.Describe, topic) }) {
		out.Owner = &JobOwner{m.ID, m.ClientID, m.Host}
	}
	if d := j.DeadLetter; d != nil {
		out.Hint = queue.DeathHint(d.Message, j.Failure)
		out.DeadLetter = &DeadLetter{
			d.Topic, d.Partition, int64(d.Offset), d.At, d.Message, d.IsUnconfirmed,
		}
	}
	return out
}

// JobFilter selects jobs by their original record.
type JobFilter struct {
	Topic     *string       `json:"topic,omitempty"`
	Partition *int32        `json:"partition,omitempty"`
	Offset    *batch.Offset `json:"offset,omitempty"`
	Key       *string       `json:"key,omitempty"`
	KeyBase64 *string       `json:"key_base64,omitempty"`
	ID        *string       `json:"id,omitempty"` // the schedule ID
	IDBase64  *string       `json:"id_base64,omitempty"`
	Failure   *string       `json:"failure,omitempty"` // a part of the reason
}

func (b *JobFilter) filter() (f jobs.Filter, err error) {
	f.ScheduleID, err = (Octets{b.ID, b.IDBase64}).Bytes("id")
	if err != nil {
		return f, err
	}
	f.ScheduleID, f.Failure = batch.WithoutQuotes(f.ScheduleID), *cmp.Or(b.Failure, new(""))
	f.Partition, f.Offset = b.Partition, b.Offset
	if b.Topic != nil {
		f.Topic = *b.Topic
	}
	f.Key, err = (Octets{b.Key, b.KeyBase64}).Bytes("key")
	switch {
	case err != nil:
		return f, err
	case f.Key != nil && len(f.Key) == 0:
		return f, invalidf("key is empty; leave it out to select all keys")
	case f.ScheduleID != nil && len(f.ScheduleID) == 0:
		return f, invalidf("id is empty; leave it out to select all jobs")
	case b.Failure != nil && f.Failure == "":
		return f, invalidf("failure is empty; leave it out to select all jobs")
	case b.Topic != nil && f.Topic == "":
		return f, invalidf("topic is empty; leave it out to select all topics")
	case f.Partition != nil && *f.Partition < 0:
		return f, invalidf("partition is %d; partitions count from 0", *f.Partition)
	case f.Partition != nil && f.Topic == "":
		return f, invalidf("partition requires topic; give both")
	case f.Offset != nil && *f.Offset < 0:
		return f, invalidf("offset is %d; offsets count from 0", *f.Offset)
	case f.Offset != nil && f.Partition == nil:
		return f, invalidf("offset requires topic and partition; give all three")
	}
	return f, nil
}

var (
	jobsQuery = []string{
		"state", "topic", "partition", "offset", "key", "key_base64", "id", "id_base64", "failure",
		"values", "first_per_partition", "order", "limit", "cursor", "explain",
	}
	jobQuery  = []string{"dead_letter"}
	jobStates = []ledger.JobState{
		ledger.JobReady, ledger.JobAcquired, ledger.JobWaiting, ledger.JobBlocked, ledger.JobDead,
	}
)

// StateName returns the name by which people know a value of Job.State.
func StateName(state string) string {
	switch ledger.JobState(state) {
	case ledger.JobAcquired:
		return "running"
	case ledger.JobWaiting:
		return "retrying"
	default:
		return state
	}
}

// jobs parses the parameters listed in jobsQuery.
func (q query) jobs() (jobs jobs.Query, err error) {
	text := func(name string) *string { return q.param(name, false, &err) }
	b := JobFilter{Topic: text("topic"), Key: text("key"), KeyBase64: text("key_base64")}
	b.ID, b.IDBase64, b.Failure = text("id"), text("id_base64"), text("failure")
	b.Partition = int32Param(text("partition"), "partition", &err)
	limit := cmp.Or(int32Param(text("limit"), "limit", &err), new(int32(limitDefault)))
	states, offset, cursor := text("state"), text("offset"), cmp.Or(text("cursor"), new(string))
	if err == nil && offset != nil {
		b.Offset = new(batch.Offset)
		*b.Offset, err = parseOffset(*offset)
	}
	if err == nil && states != nil {
		jobs.States, err = parseStates(strings.Split(*states, ","))
	}
	if err == nil {
		jobs.Values, err = q.boolean("values")
	}
	if err == nil {
		jobs.FirstPerPartition, err = q.boolean("first_per_partition")
	}
	if order := text("order"); err == nil && order != nil {
		jobs.NewestFirst, err = parseJobOrder(*order, jobs.FirstPerPartition)
	}
	if err == nil && (*limit < 1 || *limit > limitMax) {
		err = invalidf("limit is %d; want 1 to %d", *limit, limitMax)
	}
	if err == nil {
		jobs.Filter, err = b.filter()
	}
	jobs.Limit, jobs.Cursor = int(*limit), *cursor
	return jobs, err
}

func parseJobOrder(order string, firstPerPartition bool) (isNewestFirst bool, _ error) {
	switch {
	case order == "position":
		return false, nil
	case order != "newest_failure":
		return false, invalidf("order is %.40q; want position or newest_failure", order)
	case firstPerPartition:
		return false, invalidf("first_per_partition lists jobs by position; leave out order")
	default:
		return true, nil
	}
}

// parseState returns the value of Job.State for either of its names.
func parseState(name string) (_ string, ok bool) {
	name = strings.ToLower(strings.TrimSpace(name))
	for _, state := range jobStates {
		if name == string(state) || name == StateName(string(state)) {
			return string(state), true
		}
	}
	return "", false
}

func parseStates(names []string) (states []ledger.JobState, _ error) {
	for _, name := range names {
		state, ok := parseState(name)
		if !ok {
			return nil, invalidf("state is %.40q; want ready, running, retrying, blocked or dead", name)
		}
		states = append(states, ledger.JobState(state))
	}
	return states, nil
}

func parseOffset(text string) (batch.Offset, error) {
	offset, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0, invalidf("invalid offset %.40q; offsets count from 0", text)
	}
	return batch.Offset(offset), nil
}

// onJobs is the check of a list of jobs. Without a topic, the list has the permitted ones.
func onJobs(c *call) error {
	if err := c.require(acl.OfGroup(c.group()), acl.Describe); err != nil {
		return err
	}
	topic, err := c.topicQuery()
	if err != nil || topic == "" {
		return err
	}
	return c.require(acl.OfTopic(topic), acl.Read)
}

// onJob requires Read on the job's topic, and an operation on its group.
func onJob(op acl.Operation) check {
	return func(c *call) error {
		if err := c.require(acl.OfGroup(c.group()), op); err != nil {
			return err
		}
		err := c.require(acl.OfTopic(c.jobTopic()), acl.Read)
		c.operation, c.resource = op, acl.OfGroup(c.group()) // The audit log names the group.
		return err
	}
}

func (c *call) jobTopic() string {
	topic, _ := url.PathUnescape(c.request.PathValue("topic")) // See keepGroupEscaped.
	return topic
}

func listJobs(c *call) (any, error) {
	q, err := c.query.jobs()
	explains, explainErr := c.query.boolean("explain")
	if err = cmp.Or(err, explainErr); err != nil {
		return nil, err
	}
	q.Sees = c.seesTopic
	found, err := c.Shares.ListJobs(c.ctx, c.group(), q)
	page := JobPage{[]Job{}, found.Next, found.HidesDeadLetters, "", found.IsUnordered}
	if explains && err == nil {
		page.Note = c.noteOnJob(q.ScheduleID, q.Topic)
	}
	for i := range found.Jobs {
		page.Jobs = append(page.Jobs, c.jobOf(&found.Jobs[i]))
	}
	return page, err
}

// jobRef parses the job in the request path, and the parameters listed in jobQuery.
func (c *call) jobRef() (r jobs.Ref, err error) {
	r.Topic, r.May = c.jobTopic(), c.mayUseTopic
	r.Partition, err = c.partitionInPath()
	if err != nil {
		return r, err
	}
	r.Offset, err = parseOffset(c.request.PathValue("offset"))
	if err != nil {
		return r, err
	}
	text, err := c.query.text("dead_letter", false)
	if text == nil {
		return r, err
	}
	before, after, _ := strings.Cut(*text, ".")
	partition, badPartition := strconv.ParseUint(before, 10, 31)
	offset, badOffset := parseOffset(after)
	if badPartition != nil || badOffset != nil {
		return r, invalidf("dead_letter is %.40q; want the partition and the offset of the dead letter, "+
			"such as 0.17", *text)
	}
	r.DeadLetter = &jobs.LetterRef{Partition: int32(partition), Offset: offset}
	return r, nil
}

func showJob(c *call) (any, error) {
	r, err := c.jobRef()
	if err != nil {
		return nil, err
	}
	found, err := c.Shares.ShowJob(c.ctx, c.group(), r)
	if err != nil {
		return nil, c.refusalOf(err)
	}
	j := c.jobOf(&found)
	j.RecordDeleted = found.Record == nil
	if j.RecordDeleted {
		return j, nil
	}
	value := octetsOf(found.Record.Value)
	j.Value, j.ValueBase64 = value.Text, value.Base64
	var headers []batch.Header
	err = found.Record.EachHeader(func(name, value []byte) bool {
		headers = append(headers, batch.Header{Key: string(name), Value: value})
		return true
	})
	j.Headers = headersOf(headers)
	return j, err
}

func retryJob(c *call) (any, error) { return c.changeJob(false) }

func dropJob(c *call) (any, error) { return c.changeJob(true) }

func (c *call) changeJob(drops bool) (any, error) {
	r, err := c.jobRef()
	if err != nil {
		return nil, err
	}
	r.OwnTopicsOnly = c.authorizer().Mode() != authz.Off
	change, message := c.Shares.RetryJob, "job retried"
	if drops {
		change, message = c.Shares.DropJob, "job dropped"
	}
	r.Charge = c.chargeProduced
	result, err := change(c.ctx, c.group(), r)
	if err != nil {
		return nil, c.refusalOf(err)
	}
	a := JobResponse{result.NotDone == "", string(result.State), result.NotDone}
	c.audit(message, zap.String("group", c.group()), zap.String("topic", r.Topic),
		zap.Int32("partition", r.Partition), zap.Int64("offset", int64(r.Offset)),
		zap.String("state", a.State), zap.Bool("done", a.Done))
	return a, nil
}
