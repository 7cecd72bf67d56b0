package httpapi

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
)

const sharesPrefix = "/v1/shares/"

// SharePath returns the URL path of a share group, whose ID may contain any bytes.
func SharePath(group string) string { return sharesPrefix + pathSegment(group) }

// JobPath returns the URL path of a job.
func JobPath(group, topic, partition, offset string) string {
	return strings.Join([]string{SharePath(group), "jobs", pathSegment(topic), partition, offset}, "/")
}

func pathSegment(name string) string {
	if name == "." || name == ".." { // Path cleaning would remove these.
		return strings.Repeat("%2E", len(name))
	}
	return url.PathEscape(name)
}

// keepGroupEscaped makes the router see a group's ID or a user's name in its escaped form. ServeMux
// would otherwise treat the name "/" as a trailing slash. It also applies sharesPathOf.
func keepGroupEscaped(r *http.Request) *http.Request {
	path := sharesPathOf(r.Method, r.URL.EscapedPath())
	if strings.HasPrefix(path, sharesPrefix) || strings.HasPrefix(path, groupsPrefix) ||
		strings.HasPrefix(path, usersPrefix) || path == "/v1/shares" {
		if path == r.URL.Path {
			return r
		}
		r = r.Clone(r.Context())
		r.URL.Path, r.URL.RawPath = path, ""
	}
	return r
}

// queueActions are the routes below /v1/queues/{topic} that address the topic, not a group.
var queueActions = []string{"records", "run", "runs", "runs/count", "runs/wait"}

// sharesPathOf makes /v1/queues another name of /v1/shares, apart from its own routes.
func sharesPathOf(method, path string) string {
	rest, isBelow := strings.CutPrefix(path, "/v1/queues/")
	switch _, action, _ := strings.Cut(rest, "/"); {
	case isBelow && !slices.Contains(queueActions, action):
		return sharesPrefix + rest
	case path == "/v1/queues" && method == "GET":
		return "/v1/shares"
	}
	return path
}

// group returns the unescaped group ID in the request path.
func (c *call) group() string {
	id, _ := url.PathUnescape(c.request.PathValue("group")) // EscapedPath is always valid.
	return id
}

// GroupID is a group ID as text or, if it is not valid UTF-8, as base64. Exactly one field is set.
type GroupID struct {
	Group       *string `json:"group,omitempty"`
	GroupBase64 *string `json:"group_base64,omitempty"`
}

func groupIDOf(id string) GroupID {
	o := octetsOf(append([]byte{}, id...))
	return GroupID{o.Text, o.Base64}
}

// ShareList lists all share groups, or a page of them, sorted by ID.
type ShareList struct {
	Groups []ShareListed `json:"groups"`
	// Only a page has these fields.
	NextCursor  string  `json:"next_cursor,omitempty"`
	Unreachable []int32 `json:"unreachable,omitempty"`
}

// ShareListed is an entry of a ShareList.
type ShareListed struct {
	GroupID
	State   string `json:"state"`
	Paused  bool   `json:"paused,omitempty"`
	Blocked int64  `json:"blocked,omitempty"` // sum of the partitions
	// HoldsRuns is set for a workflow queue, if the caller may describe its topic.
	HoldsRuns bool `json:"workflows,omitempty"`
	// Limits is nil if the group has none, or if the caller may not read its configs.
	Limits *ShareLimits `json:"limits,omitempty"`
	// A list has these fields on request. Share has Jobs, and replaces the count with a list.
	Jobs        *JobCounts `json:"jobs,omitempty"`
	MemberCount *int       `json:"members,omitempty"`
	Topics      []string   `json:"topics,omitzero"`
	HTTPWorkers int        `json:"http_workers,omitempty"`
	IsBraking   bool       `json:"braking,omitempty"` // only in a list; Share has it for each member
}

func (c *call) shareListed(group, state string, s *queues.Settings) ShareListed {
	l := ShareListed{GroupID: groupIDOf(group), State: state, Paused: s.IsPaused}
	if queue.HasLimits(s) && c.sees(acl.DescribeConfigs, acl.OfGroup(group)) {
		l.Limits = new(queue.LimitsOf(s))
	}
	l.HoldsRuns = c.Runs != nil && c.Runs.IsWorkflowQueue(group) &&
		c.sees(acl.Describe, acl.OfTopic(group))
	return l
}

func listShares(c *call) (any, error) {
	if len(c.query) > 0 {
		return pageOfShares(c)
	}
	all, err := c.Shares.List(c.ctx)
	return c.shareList(slices.DeleteFunc(all, func(l queues.Listed) bool {
		return c.allows != nil && !c.allows(l.Group)
	})), err
}

func (c *call) shareList(all []queues.Listed) ShareList {
	list := ShareList{Groups: []ShareListed{}}
	for _, one := range all {
		listed := c.shareListed(one.Group, one.State, &one.Settings)
		listed.HTTPWorkers = one.HTTPWorkers
		for topic, blocked := range one.Blocked {
			if c.seesTopic(acl.Describe, topic) {
				listed.Blocked += blocked
			}
		}
		list.Groups = append(list.Groups, listed)
	}
	return list
}

// oldestReadyMin is well above the time by which the measurement of an age can be out of date.
const oldestReadyMin = time.Minute

// Share is one share group.
type Share struct {
	ShareListed
	DeadLetterTopic string           `json:"dead_letter_topic,omitempty"`
	Lag             int64            `json:"lag"` // sum of the known partition lags
	Members         []ShareMember    `json:"members"`
	Partitions      []SharePartition `json:"partitions"`
	// UnknownLagPartitions counts the partitions that Lag leaves out.
	UnknownLagPartitions int `json:"unknown_lag_partitions"`
	// Runnable is the part of Lag that needs workers now.
	Runnable int64 `json:"runnable"`
	// OldestReadyMs is the age of the oldest ready job, if that is at least oldestReadyMin.
	OldestReadyMs int64 `json:"oldest_ready_ms,omitempty"`
	// HidesDeadLetterTopic is set if the group has a dead-letter topic that the caller may not see.
	HidesDeadLetterTopic bool `json:"dead_letter_topic_hidden,omitempty"`
	// TimeoutMs is the time limit of an attempt, or -1 for none. It is 0 if the group is no queue, or
	// if the caller may not read its configs.
	TimeoutMs int64 `json:"timeout_ms,omitempty"`

	// Only a request for details gets these fields.
	Sources     []ShareSource `json:"sources,omitempty"`
	History     *ShareHistory `json:"history,omitempty"`
	Unreachable []int32       `json:"unreachable,omitempty"`
}

// ShareMember is a member of a share group.
type ShareMember struct {
	MemberID   string   `json:"member_id"`
	ClientID   string   `json:"client_id"`
	ClientHost string   `json:"client_host"`
	Topics     []string `json:"topics"`
	Partitions int      `json:"partitions"`
	IsBraking  bool     `json:"braking,omitempty"`
}

// SharePartition is a share group's progress in one partition. End and Lag are omitted while the
// partition has no leader.
type SharePartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Start     int64  `json:"start"`
	End       *int64 `json:"end,omitempty"`
	Lag       *int64 `json:"lag,omitempty"`
	InFlight  int64  `json:"in_flight"`
	Ready     int64  `json:"ready"`
	Waiting   int64  `json:"waiting"`
	Dead      int64  `json:"dead"`
	Blocked   int64  `json:"blocked,omitempty"`

	Undelivered  *int64     `json:"undelivered,omitempty"` // absent like Lag
	Accepted     int64      `json:"accepted"`
	DeadLettered int64      `json:"dead_lettered"`
	Dropped      int64      `json:"dropped"`
	Skipped      int64      `json:"skipped"`
	LastDrop     *ShareDrop `json:"last_drop,omitempty"`
}

// ShareDrop is a record that was neither accepted nor written as a dead letter.
type ShareDrop struct {
	Offset int64  `json:"offset"`
	Reason string `json:"reason"`
	AtMs   int64  `json:"at_ms"`
}

func sharePartitionOf(p *queues.Partition) SharePartition {
	out := SharePartition{
		Topic: p.Topic, Partition: p.Index, Start: int64(p.Start), End: ifKnown(int64(p.End)),
		Lag: ifKnown(p.Lag), InFlight: p.Acquired, Ready: p.Ready, Waiting: p.Waiting, Dead: p.Dead,
		Blocked: p.Blocked, Undelivered: ifKnown(p.Undelivered), Accepted: p.Totals.Accepted,
		DeadLettered: p.Totals.DeadLettered, Dropped: p.Totals.Dropped, Skipped: p.Totals.Skipped,
	}
	if last := p.Totals.LastDrop; last != (share.Drop{}) {
		out.LastDrop = &ShareDrop{int64(last.Offset), last.Reason.String(), int64(last.At)}
	}
	return out
}

// hideTopics removes the topics that the caller may not describe. Like Kafka's ShareGroupDescribe,
// it refuses the request if a member consumes such a topic.
func (c *call) hideTopics(d *queues.Description) error {
	for _, m := range d.Members {
		for _, topic := range m.Topics {
			if !c.mayUseTopic(acl.Describe, topic) {
				return c.caller.Deny(
					"not authorized: the request needs Describe on every topic of the group's members")
			}
		}
	}
	d.Partitions = slices.DeleteFunc(d.Partitions, func(p queues.Partition) bool {
		return !c.sees(acl.Describe, acl.OfTopic(p.Topic))
	})
	return nil
}

func describeShare(c *call) (any, error) {
	hasDetails, err := c.query.boolean("details")
	if err != nil {
		return nil, err
	}
	d, err := c.Shares.Describe(c.ctx, c.group())
	if err != nil {
		return nil, err
	}
	if err := c.hideTopics(&d); err != nil {
		return nil, err
	}
	s := Share{
		ShareListed: c.shareListed(c.group(), d.State, &d.Settings), DeadLetterTopic: d.DeadLetterTopic,
		Members: []ShareMember{}, Partitions: []SharePartition{}, Runnable: runnable(&d),
	}
	if d.DeadLetterTopic != "" && !c.sees(acl.Describe, acl.OfTopic(d.DeadLetterTopic)) &&
		!c.sees(acl.DescribeConfigs, acl.OfGroup(c.group())) {
		s.DeadLetterTopic, s.HidesDeadLetterTopic = "", true
	}
	if d.Settings.IsQueue && c.sees(acl.DescribeConfigs, acl.OfGroup(c.group())) {
		s.TimeoutMs = cmp.Or(d.Settings.TimeLimit.Milliseconds(), -1)
	}
	for _, m := range d.Members {
		s.Members = append(s.Members, ShareMember{
			m.ID, m.ClientID, m.Host, append([]string{}, m.Topics...), m.Partitions, m.IsBraking,
		})
	}
	for _, p := range d.Partitions {
		s.Lag, s.Blocked = s.Lag+max(p.Lag, 0), s.Blocked+p.Blocked
		if p.Lag < 0 {
			s.UnknownLagPartitions++
		}
		if age := d.OldestReady[p.Topic]; age >= oldestReadyMin {
			s.OldestReadyMs = max(s.OldestReadyMs, age.Milliseconds())
		}
		s.Partitions = append(s.Partitions, sharePartitionOf(&p))
	}
	s.HTTPWorkers = d.HTTPWorkers
	s.Jobs = c.describedJobs(&d)
	if hasDetails {
		c.addDetails(&s, &d)
	}
	return s, nil
}

// runnable counts the jobs that workers hold or could take. Autoscalers need it as one number,
// because they cannot add up the fields of the partitions.
func runnable(d *queues.Description) (jobs int64) {
	for _, p := range d.Partitions {
		jobs += p.Acquired
		if !d.Settings.IsPaused {
			jobs += p.Ready + max(p.Undelivered, 0)
		}
	}
	return jobs
}

func ifKnown(n int64) *int64 {
	if n < 0 {
		return nil
	}
	return &n
}

// resetBody is a request to reset a share group's start offsets. Exactly one of To, ToOffset and
// ToTime must be set.
type resetBody struct {
	Topic     *string       `json:"topic"`
	Partition *int32        `json:"partition"`
	To        *string       `json:"to"`
	ToOffset  *batch.Offset `json:"to_offset"`
	ToTime    *timestamp    `json:"to_time"`
	Confirmation
}

func (b *resetBody) reset() (queues.Reset, error) {
	r := queues.Reset{Partition: -1, Offset: b.ToOffset, DryRun: b.DryRun}
	if b.Topic != nil {
		r.Topic = *b.Topic
		if r.Topic == "" {
			return r, invalidf(
				"topic is empty; leave it out to reset all partitions in which the group has state")
		}
	}
	if b.Partition != nil {
		r.Partition = *b.Partition
		switch {
		case r.Partition < 0:
			return r, invalidf("partition is %d; partitions count from 0", r.Partition)
		case r.Topic == "":
			return r, invalidf("partition requires topic; give both")
		}
	}
	switch {
	case b.To != nil && b.ToOffset == nil && b.ToTime == nil:
		times := map[string]int64{
			"earliest": partition.EarliestTimestamp, "latest": partition.LatestTimestamp,
		}
		r.Time = times[*b.To]
		if r.Time == 0 {
			return r, invalidf("to is %.40q; want earliest or latest", *b.To)
		}
	case b.To != nil || (b.ToOffset == nil) == (b.ToTime == nil):
		return r, invalidf("give exactly one of to, to_offset and to_time")
	case b.ToTime != nil:
		r.Time = int64(*b.ToTime)
	case *b.ToOffset < 0:
		return r, invalidf("to_offset is %d; offsets count from 0", *b.ToOffset)
	}
	return r, nil
}

// ShareMoves is the response to the reset of a share group or a consumer group.
type ShareMoves = group.Moves

func resetShare(c *call) (any, error) {
	return c.reset(func(body *resetBody, r queues.Reset) (ShareMoves, error) {
		a, id := ShareMoves{Moves: []group.Move{}}, c.group()
		if body.Preview != nil {
			return a, invalidf("preview is only for the reset of a consumer group; leave it out")
		}
		r.OnHTTPWorkers = func(workers int) { a.Warnings = group.HTTPWorkerWarnings(id, workers) }
		moves, err := c.Shares.Reset(c.ctx, id, r)
		for _, m := range moves {
			a.Moves = append(a.Moves, group.Move{
				Topic: m.Topic, Partition: m.Index, From: ifKnown(int64(m.From)), To: int64(m.To),
			})
		}
		return a, err
	}, "share group reset")
}

// reset serves the reset of a share group or a consumer group.
func (c *call) reset(
	apply func(*resetBody, queues.Reset) (ShareMoves, error), message string,
) (any, error) {
	var body resetBody
	if err := readBody(c.request, &body); err != nil {
		return nil, err
	}
	r, err := body.reset()
	if err != nil {
		return nil, err
	}
	r.May, r.Principal = c.mayUseTopic, c.caller.Principal
	a, err := apply(&body, r)
	if err != nil {
		return nil, c.refusalOf(err)
	}
	if !r.DryRun {
		c.audit(message, zap.String("group", c.group()), zap.String("topic", r.Topic),
			zap.Int("partitions", len(a.Moves)))
	}
	return a, nil
}

// Redrive is a request for one step of a redrive, which appends dead-lettered records to their
// source partitions again.
type Redrive struct {
	Limit     *int           `json:"limit,omitempty"`
	Until     []batch.Offset `json:"until,omitempty"`
	AllGroups bool           `json:"all_groups,omitempty"`

	JobFilter
	DeadFrom          *Timestamp `json:"dead_from,omitempty"`
	DeadTo            *Timestamp `json:"dead_to,omitempty"`
	Cursor            string     `json:"cursor,omitempty"`
	ResendUnconfirmed bool       `json:"resend_unconfirmed,omitempty"`
	Confirmation
}

// Redriven is the response to a Redrive. See shares.Redriven.
type Redriven struct {
	Topic   string         `json:"topic"`
	Sent    int64          `json:"sent"`
	Others  int64          `json:"others"`
	Lost    int64          `json:"lost"`
	Left    int64          `json:"left"`
	Until   []batch.Offset `json:"until"`
	Preview string         `json:"preview,omitempty"` // ends a dry run, and stands for Until

	Unreachable int64 `json:"unreachable,omitempty"` // Note has the cause

	// Only a redrive with a filter has these fields.
	Matched    *int64 `json:"matched,omitempty"` // in a dry run
	NextCursor string `json:"next_cursor,omitempty"`

	Targets []string `json:"targets,omitempty"` // in a dry run, unless authorization is off
	Note    string   `json:"note,omitempty"`    // why jobs are unreachable, or an ID is not found
	Warning string   `json:"warning,omitempty"` // jobs go where the caller may not expect them
}

func (b *Redrive) filter() (jobs.Filter, error) {
	f, err := b.JobFilter.filter()
	if b.DeadFrom != nil {
		f.DeadFrom = max(clock.UnixMs(*b.DeadFrom), 1) // 0 would mean no filter
	}
	if b.DeadTo != nil {
		f.DeadTo = clock.UnixMs(*b.DeadTo)
	}
	switch {
	case err != nil:
		return f, err
	case b.DeadTo != nil && f.DeadTo <= f.DeadFrom:
		return f, invalidf("dead_to is not after dead_from, so the range is empty")
	case b.Cursor != "" && f.IsEmpty():
		return f, invalidf("cursor requires the filter of the previous request")
	}
	return f, nil
}

func (b *Redrive) options() (o jobs.Redrive, err error) {
	o = jobs.Redrive{
		Limit: limitDefault, Until: b.Until, AllGroups: b.AllGroups, Cursor: b.Cursor,
		DryRun: b.DryRun, ResendsUnconfirmed: b.ResendUnconfirmed,
	}
	o.Filter, err = b.filter()
	if err != nil {
		return o, err
	}
	if b.Limit != nil {
		o.Limit = *b.Limit
		if o.Limit < 1 || o.Limit > jobs.RedriveMax {
			return o, invalidf("limit is %d; want 1 to %d", o.Limit, jobs.RedriveMax)
		}
	}
	for _, offset := range b.Until {
		if offset < 0 {
			return o, invalidf(
				"until contains the negative offset %d; pass the value from the first response", offset)
		}
	}
	if b.DryRun && o.IsEmpty() {
		o.Limit = 0
	}
	return o, nil
}

// bindRedrive returns the options of a step. Dead letters never change, so the ends of their
// partitions are all that a token needs.
func (c *call) bindRedrive(body *Redrive) (o jobs.Redrive, b binding, err error) {
	selection := *body
	selection.Limit, selection.Until, selection.Cursor = nil, nil, ""
	selection.Confirmation = Confirmation{}
	o, err = body.options()
	if err == nil {
		b, err = c.bind(body.Confirmation, body.Cursor, selection)
	}
	o.Cursor = b.cursor
	switch {
	case err != nil, b.Offsets == nil && !b.isConfirmed:
	case o.Until != nil && !slices.Equal(o.Until, b.Offsets):
		err = invalidf("until differs from that of the dry run; leave it out")
	default:
		o.Until = append([]batch.Offset{}, b.Offsets...) // nil would mean the current ends.
	}
	return o, b, err
}

func redriveShare(c *call, body Redrive) (any, error) {
	options, bound, err := c.bindRedrive(&body)
	if err != nil {
		return nil, err
	}
	options.May, options.OwnTopicsOnly = c.mayUseTopic, c.authorizer().Mode() != authz.Off
	if !body.DryRun && options.Limit > 0 {
		if err := c.checkProduceQuota(); err != nil {
			return nil, err
		}
	}
	options.Charge = c.chargeProduced
	r, err := c.Shares.Redrive(c.ctx, c.group(), options)
	err = c.refusalOf(err)
	a := Redriven{
		Topic: r.Topic, Sent: r.Sent, Others: r.Others, Lost: r.Lost, Left: r.Left, Until: r.Until,
		Unreachable: r.Unreachable, NextCursor: r.Next, Note: r.Obstacle,
	}
	if err == nil && r.Sent+r.Matched+r.Left+r.Unreachable == 0 {
		a.Note = c.noteOnJob(options.ScheduleID, options.Topic)
	}
	if r.Sent+r.Matched > 0 {
		a.Warning = r.Warning
	}
	if r.Unreachable > 0 && !body.DryRun && (r.Left == 0 || r.Next != "") {
		c.audit("dead letters not redriven", zap.String("group", c.group()),
			zap.Int64("unreachable", r.Unreachable), zap.String("cause", r.Obstacle))
	}
	for _, topic := range r.Targets {
		if body.DryRun && c.seesTopic(acl.Describe, topic) {
			a.Targets = append(a.Targets, topic)
		}
	}
	if body.DryRun && err == nil {
		bound.Offsets = r.Until
		a.NextCursor, a.Preview = bound.next(r.Next)
	}
	if body.DryRun && !options.IsEmpty() {
		a.Matched = &r.Matched
	}
	if a.Sent+a.Others+a.Lost == 0 || body.DryRun {
		return a, err
	}
	c.audit("dead letters redriven", zap.String("group", c.group()), zap.Int64("sent", a.Sent),
		zap.Int64("lost", a.Lost), zap.Int64("left", a.Left), zap.Bool("all_groups", body.AllGroups),
		zap.Bool("filtered", !options.IsEmpty()), zap.Bool("resend", body.ResendUnconfirmed))
	if err != nil {
		p := *problemOf(err)
		p.Redriven = &a
		return nil, errors.Join(&p, err) // The client gets p, and err is for the log.
	}
	return a, nil
}
