package httpapi

import (
	"context"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Backends holds everything that the routes call.
type Backends struct {
	Schedules  Schedules
	Shares     Shares
	Overviews  Overviews
	Records    Records
	Runs       Runs
	Workers    *pull.Node // must be closed before the API
	Admin      *admin.Node
	Backups    Backups
	Restores   TopicRestores
	Operations Operations // nil on a single node

	// These functions may be nil, and may be called after Close.
	ProduceQuota, FetchQuota, MutationQuota Quota
	// FetchBurst returns the bytes that a client may fetch at once, or 0 if it has no quota.
	FetchBurst func(principal, clientID string) int
	// MayDownload reports whether a topic, or any topic for "", may have records in remote storage.
	MayDownload func(topic string) bool
}

// Quota charges an amount to a client, and returns how long it must wait before its next request.
type Quota func(principal, clientID string, amount int) time.Duration

// Schedules is the backend for scheduled records, the clock, restores and the cluster.
// *replication.Manager implements it and documents the methods.
type Schedules interface {
	ListPending(context.Context, pending.Filter) (pending.Page, error)
	BrowsePending(context.Context, pending.Filter) (pending.Page, error)
	MatchPending(context.Context, pending.Filter) (pending.Matches, error)
	PreviewPending(context.Context, pending.Filter) (pending.Preview, error)
	PendingTimeline(
		ctx context.Context, topic string, allows pending.TopicFilter, r pending.TimeRange,
	) (pending.Timeline, error)
	HistoryOf(context.Context, pending.HistoryQuery) ([]pending.History, error)
	FindEnded(ctx context.Context, topic, id string) (*pending.EndedRecord, error)
	GetPending(
		topic string, partition int32, p entry.Position,
	) (pending.Record, error)
	CountAllowedPending(
		ctx context.Context, topic string, allows pending.TopicFilter,
	) ([]pending.Count, pending.Gaps, error)
	PendingHistogram(
		ctx context.Context, topic string, allows pending.TopicFilter, now timer.UnixMs,
	) (pending.Histogram, error)
	Execute(ctx context.Context, o pending.Command) (pending.Result, error)
	CancelID(ctx context.Context, o pending.IDCancellation) (bool, error)
	PauseTopic(ctx context.Context, topic string, pause bool) error
	ClockState() replication.ClockState
	AcceptClock() (jump time.Duration)
	IsHeld() bool
	UnfinishedRestore(ctx context.Context) (*metadata.Restore, error)
	CountOverdue(ctx context.Context, topic string, asOf timer.UnixMs) ([]pending.Overdue, error)
	CountExpired(ctx context.Context, topic string) ([]pending.Expired, error)
	FinishRestore(ctx context.Context, o replication.FinishOptions) ([]pending.Overdue, error)
	ClusterReport() *topology.Report
	Broker() *cluster.Broker
}

// Shares is the backend for share groups. *jobs.Service implements it and documents the methods.
type Shares interface {
	List(ctx context.Context) ([]queues.Listed, error)
	Survey(ctx context.Context) (all []queues.Listed, unreachable []int32)
	Count(context.Context, []queues.CountQuery) (all map[string]*queues.Counts, unreachable []int32)
	Describe(ctx context.Context, group string) (queues.Description, error)
	Reset(ctx context.Context, group string, r queues.Reset) ([]queues.Move, error)
	Redrive(ctx context.Context, group string, order jobs.Redrive) (jobs.Redriven, error)

	ListJobs(ctx context.Context, group string, q jobs.Query) (jobs.Page, error)
	ShowJob(ctx context.Context, group string, r jobs.Ref) (jobs.Job, error)
	RetryJob(ctx context.Context, group string, r jobs.Ref) (jobs.Change, error)
	DropJob(ctx context.Context, group string, r jobs.Ref) (jobs.Change, error)
	ChangeJobs(ctx context.Context, group string, b jobs.Bulk) (jobs.BulkResult, error)
	CancelJobs(ctx context.Context, c queues.JobCancellation) ([]queues.GroupCancelled, error)
	QueueHistories(
		ctx context.Context, histories []pending.History, allowsGroup func(string) bool,
		sees queues.TopicCheck,
	) jobs.QueueHistories
	GetSettings(ctx context.Context, group string) (queues.Settings, error)
	ChangeSettings(
		ctx context.Context, group string, set map[string]*string,
	) (queues.Settings, error)
}
