package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/backup/intake"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// TopicRestoresPath is the path of the restores of single topics.
const TopicRestoresPath = "/v1/restore/topics"

const (
	topicRestorePath = TopicRestoresPath + "/{topic}"
	// restoreBodyBytesMax leaves room for the largest batch, and for the largest state of a share
	// group.
	restoreBodyBytesMax = 128 << 20
)

// TopicRestores is the backend of the routes that restore a topic. *replication.Manager documents
// the methods other than RestorePosition.
type TopicRestores interface {
	UnfinishedTopicRestores(ctx context.Context) (incoming, held []*metadata.Topic, _ error)
	BeginTopicRestore(
		ctx context.Context, spec *intake.Spec, validateOnly bool,
	) (replication.BegunRestore, error)
	Intake() *intake.Service
	// RestorePosition stores a group's position in an incoming topic, and its configs if it has none.
	RestorePosition(
		ctx context.Context, topic metadata.TopicID, p *groups.Position, configs map[string]string,
	) error
	PublishTopic(ctx context.Context, name string, id metadata.TopicID) error
	AbortTopicRestore(ctx context.Context, name string) (*metadata.Topic, error)
	HeldTopic(ctx context.Context, name string) (*metadata.Topic, error)
}

// The states of a topic's restore. The texts are part of the HTTP API.
const (
	RestoreIncoming = "incoming"
	RestoreHeld     = "held"
)

// TopicRestore is the unfinished restore of one topic.
type TopicRestore struct {
	Topic     string           `json:"topic"`
	TopicID   metadata.TopicID `json:"topic_id"`
	State     string           `json:"state"`
	Backup    string           `json:"backup"`
	TakenAtMs clock.UnixMs     `json:"taken_at_ms"`
}

func topicRestoreOf(t *metadata.Topic, state string) TopicRestore {
	return TopicRestore{t.Name, t.ID, state, t.Restore.Backup, t.Restore.TakenAt}
}

// TopicRestoreList is the response of GET /v1/restore/topics.
type TopicRestoreList struct {
	Restores []TopicRestore `json:"restores"`
}

// BeginRestore is the body of POST /v1/restore/topics.
type BeginRestore struct {
	intake.Spec
	// Groups names the groups whose positions will follow, and Configured those that bring configs.
	// The server checks their ACLs before it changes anything.
	Groups     [][]byte `json:"groups,omitempty"`
	Configured [][]byte `json:"configured_groups,omitempty"`
	DryRun     bool     `json:"dry_run,omitempty"`
}

func (*BeginRestore) restrictions() []string { return []string{"dry_run"} }

// BegunRestore is the response of POST /v1/restore/topics.
type BegunRestore struct {
	TopicRestore
	IsResumed bool `json:"resumed"`
	// Configs are the topic's own configs.
	Configs map[string]string `json:"configs,omitempty"`
}

// LogEnd is the response to a piece of a log.
type LogEnd struct {
	End batch.Offset `json:"end"`
}

// PartitionOutcome is the response to an intake.Completion.
type PartitionOutcome struct {
	Outcome intake.Outcome `json:"outcome"`
}

// RestoredPosition is the body of POST /v1/restore/topics/{topic}/groups.
type RestoredPosition struct {
	TopicID metadata.TopicID `json:"topic_id"`
	groups.Position
	Configs map[string]string `json:"configs,omitempty"`
}

// PositionOutcome is the response to a RestoredPosition.
type PositionOutcome struct {
	// Skipped is the reason why the group cannot take the position, if it cannot.
	Skipped string `json:"skipped,omitempty"`
}

// Publication is the body of POST /v1/restore/topics/{topic}/publish.
type Publication struct {
	TopicID metadata.TopicID `json:"topic_id"`
}

// PublicationOutcome is the response to a Publication.
type PublicationOutcome struct {
	// Incomplete is empty if the topic is published. Otherwise it says what the brokers lack.
	Incomplete string `json:"incomplete,omitempty"`
}

// AbortedRestore is the response of DELETE /v1/restore/topics/{topic}.
type AbortedRestore struct {
	Topic      string `json:"topic"`
	WasAborted bool   `json:"aborted"` // false if no such topic was incoming
}

// mayRestore requires Alter on the cluster besides the rights to the topic, because the batches
// bypass the checks that protect the server from a producer.
func (c *call) mayRestore(topic string) error {
	if err := c.require(acl.OfCluster(), acl.Alter); err != nil {
		return err
	}
	if err := c.requireOnTopicOrCluster(topic, acl.Create); err != nil {
		return err
	}
	return c.require(acl.OfTopic(topic), acl.Write)
}

func onRestoredTopic(c *call) error { return c.mayRestore(c.topicInPath()) }

// mayRestoreGroup requires what a commit of offsets needs, and what a change of configs needs.
func (c *call) mayRestoreGroup(group []byte, hasConfigs bool) error {
	if hasConfigs {
		return c.require(acl.OfGroup(string(group)), acl.Read, acl.AlterConfigs)
	}
	return c.require(acl.OfGroup(string(group)), acl.Read)
}

// restoreProblem converts the errors of a topic's restore.
func restoreProblem(err error) error {
	is := func(kinds ...error) bool {
		return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	}
	switch {
	case is(intake.ErrUnavailable, cluster.ErrNoMetadataQuorum, topology.ErrNoQuorum,
		cluster.ErrNoResponse):
		return problemf(kindUnavailable, "%v", err)
	case is(intake.ErrInvalid, metadata.ErrInvalidTopic, metadata.ErrInvalidPartitions):
		return invalidf("%v", err)
	case is(intake.ErrGone, intake.ErrNoSpace, metadata.ErrTopicExists, metadata.ErrInvalidConfig,
		metadata.ErrInvalidReplicaAssignment, metadata.ErrInvalidReplicationFactor,
		replication.ErrTooManyPartitions, metadata.ErrTopicIncoming):
		return problemf(kindRefused, "%v", err)
	}
	return err
}

func listTopicRestores(c *call) (any, error) {
	incoming, held, err := c.Restores.UnfinishedTopicRestores(c.ctx)
	list := TopicRestoreList{Restores: []TopicRestore{}}
	for i, t := range slices.Concat(incoming, held) {
		state := RestoreHeld
		if i < len(incoming) {
			state = RestoreIncoming
		}
		if c.seesTopic(acl.Describe, t.Name) {
			list.Restores = append(list.Restores, topicRestoreOf(t, state))
		}
	}
	return list, err
}

// unfinishedRestore returns the restore that waits for its finish, or nil: that of the named topic,
// or that of the whole server if name is nil.
func (c *call) unfinishedRestore(name *string) (_ *metadata.Restore, topic string, _ error) {
	switch {
	case name == nil:
		restore, err := c.Schedules.UnfinishedRestore(c.ctx)
		return restore, "", err
	case *name == "":
		return nil, "", invalidf("topic is empty; name a topic, or leave it out")
	}
	if err := c.authorize(acl.OfTopic(*name), acl.Describe); err != nil {
		return nil, "", err
	}
	t, err := c.Restores.HeldTopic(c.ctx, *name)
	if t == nil {
		return nil, "", restoreProblem(err)
	}
	return &metadata.Restore{Backup: t.Restore.Backup, TakenAt: t.Restore.TakenAt}, t.Name, nil
}

// readLargeBody is readBody for a body that may take longer to arrive than a command's.
func (c *call) readLargeBody(into any) error {
	c.extendReadDeadline()
	return readBody(c.request, into)
}

func (c *call) extendReadDeadline() {
	deadline, _ := c.ctx.Deadline()
	// A test's recorder has no deadline to extend.
	_ = http.NewResponseController(c.writer).SetReadDeadline(deadline)
}

func beginTopicRestore(c *call) (any, error) {
	var r BeginRestore
	if err := c.readLargeBody(&r); err != nil {
		return nil, err
	}
	if err := c.checkBeginRestore(&r); err != nil {
		return nil, err
	}
	begun, err := c.Restores.BeginTopicRestore(c.ctx, &r.Spec, r.DryRun)
	if err != nil {
		return nil, restoreProblem(err)
	}
	state := RestoreIncoming
	if begun.IsPublished {
		state = RestoreHeld
	}
	if !r.DryRun {
		c.audit("restore of a topic begun", zap.String("topic", r.Topic), zap.String("backup", r.Backup),
			zap.Bool("resumed", begun.IsResumed))
	}
	return BegunRestore{topicRestoreOf(begun.Topic, state), begun.IsResumed, begun.Topic.Configs}, nil
}

// partitionBytesMax is more than any disk holds, and small enough that sums cannot overflow.
const partitionBytesMax = 1 << 48

func (c *call) checkBeginRestore(r *BeginRestore) error {
	isOutOfRange := func(bytes int64) bool { return bytes < 0 || bytes > partitionBytesMax }
	switch {
	case r.Topic == "":
		return invalidf("topic is required")
	case !backupIDPattern.MatchString(r.Backup):
		return invalidf("backup is %.40q; want the ID of a backup", r.Backup)
	case r.TakenAt <= 0 || r.Epoch < 1 || r.Epoch > math.MaxInt32/2 || r.ReplicationFactor < 1:
		return invalidf("taken_at_ms, leader_epoch or replication_factor is out of range")
	case slices.ContainsFunc(r.PartitionBytes, isOutOfRange):
		return invalidf("partition_bytes has a size that is out of range")
	}
	for i, group := range slices.Concat(r.Groups, r.Configured) {
		if err := c.mayRestoreGroup(group, i >= len(r.Groups)); err != nil {
			return err
		}
	}
	return c.mayRestore(r.Topic)
}

// checkIncoming fails unless the ID is that of the incoming topic in the path, whose ACLs the route
// has checked.
func (c *call) checkIncoming(id metadata.TopicID) error {
	t, err := c.Restores.Intake().Incoming(c.ctx, id)
	if err == nil && t.Name != c.topicInPath() {
		return invalidf("topic_id is that of another topic")
	}
	return restoreProblem(err)
}

var pieceQuery = []string{"topic_id", "partition", "log", "first", "from", "gaps_below"}

// TopicRestorePath returns the path of a topic's restore, to which the names of its steps are
// added.
func TopicRestorePath(topic string) string {
	return TopicRestoresPath + "/" + url.PathEscape(topic)
}

// PiecePath returns the path and the query of the POST request for p.
func PiecePath(topic string, p *intake.Piece) string {
	return fmt.Sprintf("%s/batches?topic_id=%s&partition=%d&log=%s&first=%d&from=%d&gaps_below=%d",
		TopicRestorePath(topic), p.Topic, p.Index, logNames[p.Log], p.First, p.From, p.GapsBelow)
}

// pieceOf is the inverse of PiecePath.
func pieceOf(q query) (p intake.Piece, _ error) {
	numbers := map[string]int64{}
	for name, most := range map[string]int64{
		"partition": math.MaxInt32, "first": math.MaxInt64, "from": math.MaxInt64,
		"gaps_below": math.MaxInt64,
	} {
		n, err := q.number(name, 0, most)
		if err != nil {
			return p, err
		} else if n == nil {
			return p, invalidf("parameter %s is required", name)
		}
		numbers[name] = *n
	}
	id, kind := url.Values(q).Get("topic_id"), slices.Index(logNames, url.Values(q).Get("log"))
	if p.Topic.UnmarshalText([]byte(id)) != nil {
		return p, invalidf("topic_id is %.40q; want 32 hexadecimal digits", id)
	}
	if kind < 0 {
		return p, invalidf("log is %.40q; want partition or staging", url.Values(q).Get("log"))
	}
	p.Index, p.Log = int32(numbers["partition"]), progress.LogKind(kind)
	p.First, p.From = batch.Offset(numbers["first"]), batch.Offset(numbers["from"])
	p.GapsBelow = batch.Offset(numbers["gaps_below"])
	return p, nil
}

// withBuffer runs a handler while it has a place in API.batchWrites, which bounds the bodies in
// memory.
func withBuffer(handle func(*call) (any, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		c.extendReadDeadline()
		if !c.api.batchWrites.Take(c.ctx, c.caller.Principal) {
			return nil, c.waitError("other writes of a restore")
		}
		defer c.api.batchWrites.Release(c.caller.Principal, 1)
		if err := c.checkRevocation(); err != nil {
			return nil, err
		}
		response, err := handle(c)
		return response, restoreProblem(err)
	}
}

// batchWritesMax limits the requests with restored data that are in progress.
const batchWritesMax = 16

func appendRestored(c *call) (any, error) {
	p, err := pieceOf(c.query)
	switch size := c.request.ContentLength; {
	case err != nil:
		return nil, err
	case c.request.Header.Get("Content-Type") != BatchesMediaType:
		return nil, problemf(kindMediaType, "send a body of Content-Type %s", BatchesMediaType)
	case size < 0:
		return nil, invalidf("the request needs a Content-Length")
	case size > restoreBodyBytesMax:
		return nil, &http.MaxBytesError{Limit: restoreBodyBytesMax}
	}
	batches := intake.NewBatches(int(c.request.ContentLength))
	defer batches.Buffer.Release()
	if _, err := io.ReadFull(c.request.Body, batches.Data); err != nil {
		return nil, problemf(kindTimedOut, "the batches have not arrived in time; try again")
	}
	if err := c.checkIncoming(p.Topic); err != nil {
		return nil, err
	}
	end, err := c.Restores.Intake().Append(c.ctx, p, batches)
	return LogEnd{end}, err
}

func completeRestored(c *call, r intake.Completion) (any, error) {
	if err := c.checkIncoming(r.Topic); err != nil {
		return nil, err
	}
	outcome, err := c.Restores.Intake().Complete(c.ctx, r)
	return PartitionOutcome{outcome}, err
}

func restorePosition(c *call, r RestoredPosition) (any, error) {
	if err := c.mayRestoreGroup(r.Group, len(r.Configs) > 0); err != nil {
		return nil, err
	}
	if err := c.checkIncoming(r.TopicID); err != nil {
		return nil, err
	}
	err := c.Restores.RestorePosition(c.ctx, r.TopicID, &r.Position, r.Configs)
	if errors.Is(err, groups.ErrTypeChanged) {
		return PositionOutcome{Skipped: err.Error()}, nil
	} else if err == nil {
		c.audit("position of a group restored", zap.String("topic", c.topicInPath()),
			zap.ByteString("group", r.Group))
	}
	return PositionOutcome{}, err
}

func publishTopic(c *call, r Publication) (any, error) {
	err := c.Restores.PublishTopic(c.ctx, c.topicInPath(), r.TopicID)
	if errors.Is(err, topology.ErrIncomplete) {
		return PublicationOutcome{Incomplete: err.Error()}, nil
	} else if err == nil {
		c.audit("restored topic published", zap.String("topic", c.topicInPath()))
	}
	return PublicationOutcome{}, restoreProblem(err)
}

func abortTopicRestore(c *call) (any, error) {
	t, err := c.Restores.AbortTopicRestore(c.ctx, c.topicInPath())
	if err == nil {
		c.audit("abort of a topic's restore", zap.String("topic", c.topicInPath()),
			zap.Bool("aborted", t != nil))
	}
	return AbortedRestore{c.topicInPath(), t != nil}, restoreProblem(err)
}
