package httpapi

import (
	"context"
	"errors"
	"strconv"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

// Operations is the backend that drains and removes brokers and moves replicas. *operations.Node
// implements it and documents the methods.
type Operations interface {
	Drain(ctx context.Context, broker int32, isDrained, isDryRun bool) (*operations.Drain, error)
	Leads(broker int32) (*operations.Drain, error)
	Remove(ctx context.Context, brokers []int32, isDryRun bool) (*operations.Plan, error)
	Balance(ctx context.Context, isDryRun bool) (*operations.Plan, error)
	Confirm(ctx context.Context, brokers []int32, shown *reassign.Proposal) (*operations.Plan, error)
	Move(
		ctx context.Context, topic string, partitions, to []int32, isDryRun bool,
	) (*operations.Plan, error)
	SetReplicationFactor(
		ctx context.Context, topic string, factor int, isDryRun bool,
	) (*operations.Plan, error)
	Cancel(ctx context.Context, id int64) (operations.Cancelled, error)
	List(ctx context.Context) (operations.List, error)
}

// BalanceRequest is the body of POST /v1/cluster/balance.
type BalanceRequest struct {
	Confirmation
}

func (*BalanceRequest) restrictions() []string { return []string{"dry_run", "preview"} }

// DrainRequest is the body of POST /v1/cluster/drain.
type DrainRequest struct {
	Broker *int32 `json:"broker"`
	Undo   bool   `json:"undo,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"`
}

func (*DrainRequest) restrictions() []string { return []string{"undo", "dry_run"} }

// RemoveRequest is the body of POST /v1/cluster/remove.
type RemoveRequest struct {
	Brokers []int32 `json:"brokers"`
	Confirmation
}

func (*RemoveRequest) restrictions() []string { return []string{"dry_run", "preview"} }

// MoveRequest is the body of POST /v1/cluster/move.
type MoveRequest struct {
	Topic      string  `json:"topic"`
	Partitions []int32 `json:"partitions"`
	To         []int32 `json:"to"`
	DryRun     bool    `json:"dry_run,omitempty"`
}

func (*MoveRequest) restrictions() []string { return []string{"dry_run"} }

// ReplicasRequest is the body of POST /v1/cluster/replicas.
type ReplicasRequest struct {
	Topic  string `json:"topic"`
	Factor int    `json:"replication_factor"`
	DryRun bool   `json:"dry_run,omitempty"`
}

func (*ReplicasRequest) restrictions() []string { return []string{"dry_run"} }

// CancelRequest is the body of POST /v1/cluster/cancel.
type CancelRequest struct {
	Operation *int64 `json:"operation,omitempty"` // nil cancels all running operations
}

func (*CancelRequest) restrictions() []string { return []string{"operation"} }

// onBroker returns a handler that refuses the request on a single node, and converts the errors of
// the backend.
func onBroker(handle func(*call) (any, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		if c.Operations == nil {
			return nil, problemf(kindRefused, "this server is a single node, so it has no brokers to "+
				"drain and no replicas to move; see \"Grow a single node\" in docs/operate/cluster.md")
		}
		response, err := handle(c)
		return response, operationProblem(err)
	}
}

func operationProblem(err error) error {
	switch {
	case errors.Is(err, reassign.ErrStale):
		return stalef("%v", err)
	case errors.Is(err, topology.ErrUnknownBroker):
		return problemf(kindUnknownBroker, "%v", err)
	case errors.Is(err, metadata.ErrInvalidReplicaAssignment),
		errors.Is(err, metadata.ErrInvalidReplicationFactor):
		return problemf(kindInvalid, "%v", err)
	case errors.Is(err, topology.ErrTooManyGroups),
		errors.Is(err, reassign.ErrRefused), errors.Is(err, reassign.ErrOverlap),
		errors.Is(err, reassign.ErrNothingRunning):
		return problemf(kindRefused, "%v", err)
	case errors.Is(err, cluster.ErrNoMetadataQuorum), errors.Is(err, cluster.ErrNoResponse),
		errors.Is(err, topology.ErrNoQuorum):
		return problemf(kindUnavailable, "%v; check chronos cluster status, and repeat the request, "+
			"which never starts a second operation", err)
	}
	return err
}

// checkList requires a list of distinct numbers that are not negative.
func checkList(field, noun string, list []int32) error {
	if len(list) == 0 {
		return invalidf("%s is required, and must name at least one %s", field, noun)
	}
	seen := make(map[int32]bool, len(list))
	for _, n := range list {
		switch {
		case n < 0:
			return invalidf("%s names %s %d, but these numbers are never negative", field, noun, n)
		case seen[n]:
			return invalidf("%s names %s %d twice; name each %[2]s once", field, noun, n)
		}
		seen[n] = true
	}
	return nil
}

func showDrain(c *call) (any, error) {
	text, err := c.query.text("broker", true)
	if err != nil || text == nil {
		return nil, invalidf("parameter broker is required")
	}
	node, err := strconv.ParseUint(*text, 10, 31)
	if err != nil {
		return nil, invalidf("parameter broker is %.40q; want a node ID, such as 2", *text)
	}
	return c.Operations.Leads(int32(node))
}

func drainBroker(c *call, r DrainRequest) (any, error) {
	if r.Broker == nil || *r.Broker < 0 {
		return nil, invalidf("broker is required, and must be a node ID, such as 2")
	}
	drain, err := c.Operations.Drain(c.ctx, *r.Broker, !r.Undo, r.DryRun)
	switch {
	case err != nil || r.DryRun:
	case r.Undo:
		c.audit("drain undone", zap.Int32("broker", *r.Broker))
	default:
		c.audit("broker drained", zap.Int32("broker", *r.Broker))
	}
	return drain, err
}

// auditPlan records a request that has started an operation. plan is nil after an error. A repeated
// request is recorded too, because the first one may have failed after it took effect.
func (c *call) auditPlan(plan *operations.Plan, fields ...zap.Field) {
	if plan == nil || plan.Operation == 0 || plan.IsDryRun {
		return
	}
	message := "operation started"
	if plan.IsResumed {
		message = "operation requested again"
	}
	c.audit(message, append([]zap.Field{
		zap.Int64("id", plan.Operation), zap.String("kind", plan.Kind),
	}, fields...)...)
}

// spread removes brokers, or balances the cluster if there are none. The server chooses these
// moves, so a dry run has a token for them.
func (c *call) spread(removed []int32, how Confirmation) (plan *operations.Plan, _ error) {
	b, err := c.bind(how, "", removed)
	switch {
	case err != nil:
	case b.isConfirmed && b.Moves == nil:
		err = errOtherRequest("preview")
	case b.isConfirmed:
		plan, err = c.Operations.Confirm(c.ctx, removed, b.Moves)
	case len(removed) > 0:
		plan, err = c.Operations.Remove(c.ctx, removed, how.DryRun)
	default:
		plan, err = c.Operations.Balance(c.ctx, how.DryRun)
	}
	if err == nil && plan.Proposal != nil {
		b.Moves = plan.Proposal
		_, plan.Preview = b.next("")
	}
	return plan, err
}

func removeBrokers(c *call, r RemoveRequest) (any, error) {
	if err := checkList("brokers", "broker", r.Brokers); err != nil {
		return nil, err
	}
	plan, err := c.spread(r.Brokers, r.Confirmation)
	c.auditPlan(plan, zap.Int32s("brokers", r.Brokers))
	return plan, err
}

func balanceCluster(c *call, r BalanceRequest) (any, error) {
	plan, err := c.spread(nil, r.Confirmation)
	c.auditPlan(plan)
	return plan, err
}

func movePartitions(c *call, r MoveRequest) (any, error) {
	if r.Topic == "" {
		return nil, invalidf("topic is required")
	}
	if err := checkList("partitions", "partition", r.Partitions); err != nil {
		return nil, err
	}
	if err := checkList("to", "broker", r.To); err != nil {
		return nil, err
	}
	plan, err := c.Operations.Move(c.ctx, r.Topic, r.Partitions, r.To, r.DryRun)
	c.auditPlan(plan, zap.String("topic", r.Topic), zap.Int32s("partitions", r.Partitions),
		zap.Int32s("to", r.To))
	return plan, err
}

func changeReplicas(c *call, r ReplicasRequest) (any, error) {
	switch {
	case r.Topic == "":
		return nil, invalidf("topic is required")
	case r.Factor < 1:
		return nil, invalidf("replication_factor is required, and must be at least 1")
	}
	plan, err := c.Operations.SetReplicationFactor(c.ctx, r.Topic, r.Factor, r.DryRun)
	c.auditPlan(plan, zap.String("topic", r.Topic), zap.Int("replication_factor", r.Factor))
	return plan, err
}

func cancelOperations(c *call, r CancelRequest) (any, error) {
	var id int64
	if r.Operation != nil {
		if id = *r.Operation; id < 1 {
			return nil, invalidf("operation is %d, but IDs start at 1; leave it out to cancel all "+
				"running operations", id)
		}
	}
	cancelled, err := c.Operations.Cancel(c.ctx, id)
	if err == nil {
		c.audit("operations cancelled", zap.Int64s("ids", cancelled.Operations))
	}
	return cancelled, err
}

func listOperations(c *call) (any, error) { return c.Operations.List(c.ctx) }
