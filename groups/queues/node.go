package queues

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// Options configures a Node. All fields are required.
type Options struct {
	Replicas *replication.Manager
	Groups   *groups.Coordinator
	// Coordinator returns the broker that coordinates a group. It is not called on a single node.
	Coordinator func(group string) (int32, error)
	// AwaitsShards reports whether this broker may still have to load coordinator shards. It is not
	// called on a single node.
	AwaitsShards func() bool
	// OffsetsTopic names the topic whose partitions are the shards of Groups.
	OffsetsTopic string

	Limits      metadata.ShareLimits
	SessionsMax int
	DedupTTL    time.Duration // of the topics that do not set their own
	// CreatesTopics enables automatic creation of the missing dead-letter topics that groups name.
	CreatesTopics bool
	Logger        *zap.Logger
	// ChargeLetters is dispatch.Options.ChargeLetters. It may be nil.
	ChargeLetters func(principal string, bytes int) time.Duration
	// MayRead is dispatch.Options.MayRead. It may be nil.
	MayRead func(principal, topic string) bool
}

// Node serves the share groups of one server. It is safe for concurrent use.
type Node struct {
	*dispatch.Dispatcher
	o         Options
	peers     *cluster.Peers
	monitor   *monitor
	transfers *transfers
	keeper    *keeper
	keys      keyWatch
	lookups   lookups
	sweeper   *sweeper
	// remoteWaits has an element for each wait for results at another broker.
	remoteWaits chan struct{}

	httpWorkers httpWorkers
	// These two belong to isOrdered.
	reportedOrder   atomic.Pointer[reportedOrder]
	unreportedOrder atomic.Pointer[unreportedOrder]
}

// Open starts a Node and registers its RPC handlers. The Node must be closed before
// o.Groups and o.Replicas.
func Open(o Options) *Node {
	n := &Node{o: o, peers: o.Replicas.Peers(), transfers: newTransfers()}
	n.reportedOrder.Store(&reportedOrder{})
	n.monitor, n.lookups.added = newMonitor(n), task.NewSignal()
	n.keeper = &keeper{n: n, tasks: task.NewGroup(), oldLetters: oldLetters{added: task.NewSignal()}}
	n.keeper.letterAges.added = task.NewSignal()
	n.Dispatcher = dispatch.New(dispatch.Options{
		Host: host{n}, SessionsMax: o.SessionsMax, Clock: o.Replicas.Clock(), Logger: o.Logger,
		IsClustered: o.Replicas.Broker() != nil, ChargeLetters: o.ChargeLetters, MayRead: o.MayRead,
		Stall: n.stallRuns,
		SessionsOf: func(principal string) int64 {
			return o.Replicas.LimitOf(metadata.QuotaShareSessions, principal)
		},
	})
	n.serve()
	if o.Replicas.Broker() != nil {
		o.Replicas.Broker().SetTransferHook(n.prepareTransfer)
	}
	n.monitor.start()
	n.keeper.start()
	n.serveRuns()
	o.Replicas.SetOrderedTopics(n.isOrdered)
	return n
}

// Close fails all calls and waits for the node's goroutines.
func (n *Node) Close() {
	n.monitor.tasks.Stop()
	n.transfers.tasks.Stop()
	n.keeper.tasks.Stop()
	n.Dispatcher.Close()
}

// OptionsOf returns the settings of a group's membership.
func OptionsOf(c *metadata.ShareConfig, limits *metadata.ShareLimits, maxSize int) share.Options {
	n := limits.Effective(c)
	return share.Options{
		SessionTimeout:    milliseconds(n[metadata.ShareSessionTimeout]),
		HeartbeatInterval: milliseconds(n[metadata.ShareHeartbeatInterval]), MaxSize: maxSize,
		AssignsAll:       len(c.Queue.Priorities) > 0,
		StartsAtEarliest: c.LookbackMs() == metadata.ResetToEarliest,
	}
}

func milliseconds(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func (n *Node) config(group string) *metadata.ShareConfig {
	return n.o.Replicas.Image().ShareConfig(group)
}

func (n *Node) now() clock.UnixMs { return clock.ToMs(n.o.Replicas.Clock().Now()) }

// settings returns a group's dispatch settings. retry is the topic's retry policy, which the
// group's config can override. leaderLog.Settings adds the dead-letter topic.
func (n *Node) settings(group string, retry metadata.Retry) dispatch.Settings {
	c := n.config(group)
	numbers, retry := n.o.Limits.Effective(c), c.OverrideRetry(retry)
	waitingMax, backlogMax := ledger.WaitingMax, ledger.BacklogMax
	if len(group) > share.LargeStateIDBytesMax {
		waitingMax, backlogMax = ledger.WaitingMaxSmall, ledger.BacklogMaxSmall
	}
	timeLimit, isQueue := n.o.Replicas.Image().TimeLimit(group)
	return dispatch.Settings{
		Lock:          milliseconds(numbers[metadata.ShareLockDuration]),
		DeliveryLimit: int16(numbers[metadata.ShareDeliveryLimit]),
		LocksMax:      int(numbers[metadata.ShareRecordLocks]),
		WaitingMax:    waitingMax,
		BacklogMax:    backlogMax,
		CanRenew:      !c.NoRenewal,
		TimeLimit:     timeLimit,
		OrdersByKey:   c.Queue.OrdersByKey, LimitsConcurrency: c.Queue.Concurrency > 0,
		IsUnique: c.Queue.IsUnique,
		Keys: ledger.KeyRules{
			IsFair: c.Queue.IsFair, Concurrency: c.Queue.KeyConcurrency,
			Pace: flow.PaceOf(c.Queue.KeyRate, c.Queue.HasNoBurst),
		},
		Backoff: ledger.Backoff{
			FirstMs: retry.BackoffMs, MaxMs: retry.MaxMs, Factor: retry.Factor, Jitter: retry.Jitter,
		},
		ReadsCommitted: c.ReadsCommitted, IsQueue: isQueue,
		CopiesRecord: !c.OmitsRecord, IsPaused: c.Queue.IsPaused, IsExact: c.Queue.IsExact,
	}
}

// Leading returns a partition that this node leads.
func (n *Node) Leading(p share.Partition) (*partition.Partition, error) {
	return n.peers.Leading(metadata.TopicID(p.Topic), p.Index)
}

// OpenLog returns the log of a partition that this node leads.
func (n *Node) OpenLog(p share.Partition) (dispatch.Log, error) { return host{n}.Open(p) }

// Options returns the options of Open.
func (n *Node) Options() Options { return n.o }

// host adapts a Node to dispatch.Host.
type host struct{ *Node }

// Open implements dispatch.Host.
func (h host) Open(key share.Partition) (dispatch.Log, error) {
	if id := metadata.TopicID(key.Topic); h.o.Replicas.Image().TopicByID(id) == nil {
		return nil, fmt.Errorf("%w: %s", metadata.ErrUnknownTopicID, id)
	}
	p, err := h.Leading(key)
	if err != nil {
		return nil, err
	}
	h.monitor.wakeUp.Notify() // The monitor reports the limits that this partition reaches.
	l := &leaderLog{n: h.Node, p: p, epoch: p.LeaderEpoch()}
	return l, l.Check()
}

// Settings implements dispatch.Host.
func (h host) Settings(group string) dispatch.Settings {
	return h.settings(group, metadata.Retry{})
}

// Policy implements dispatch.Host. It leaves out the listed topics that do not exist.
func (h host) Policy(group string) flow.Policy {
	image := h.o.Replicas.Image()
	c := &image.ShareConfig(group).Queue
	policy := flow.Policy{
		Rate: c.Rate, Concurrency: c.Concurrency, HasNoBurst: c.HasNoBurst,
	}
	for _, p := range c.Priorities {
		if topic := image.Topic(p.Topic); topic != nil {
			policy.Topics = append(policy.Topics, flow.Topic{ID: flow.TopicID(topic.ID), Weight: p.Weight})
		}
	}
	return policy
}

// Exchange implements dispatch.Host.
func (h host) Exchange(
	ctx context.Context, group string, q *share.Exchange,
) (share.ExchangeResponse, error) {
	switch node, err := h.CoordinatorOf(group); {
	case err != nil:
		return share.ExchangeResponse{}, err
	case node == h.peers.Self(): // An envelope would cost allocations for every batch of jobs.
		return h.handleExchange(ctx, group, q)
	default:
		return exchangeCall.At(ctx, h.Node, node, group, q)
	}
}

// KeyOf returns the key of a partition.
func KeyOf(t *metadata.Topic, index int32) share.Partition {
	return share.Partition{Topic: [16]byte(t.ID), Index: index}
}
