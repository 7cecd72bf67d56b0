package apitest

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

// Operations is an httpapi.Operations with prepared responses. Set its fields between requests.
type Operations struct {
	Err  error           // fails every request
	Plan operations.Plan // gets the kind of each request
	// Each read takes the first element of Drains or Lists. The last element stays.
	Drains []operations.Drain
	Lists  []operations.List

	mu struct {
		sync.Mutex
		changes []string
	}
}

// NewOperations returns a backend whose requests start operation 7.
func NewOperations() *Operations {
	from, to := []int32{2, 1, 3}, []int32{4, 1, 3}
	orders := []operations.Partition{{Topic: "orders", Index: 0}, {Topic: "orders", Index: 3}}
	return &Operations{
		Plan: operations.Plan{
			Operation: 7, Bytes: 3 << 30,
			Moves: []operations.Move{
				{Group: 1, PartitionCount: 40, Partitions: orders, From: from, To: to, Bytes: 2 << 30},
				{
					Group: 2, IsSplit: true, PartitionCount: 2, Partitions: orders, From: from, To: to,
					Bytes: 1 << 30,
				},
			},
			Before: []operations.BrokerLoad{
				{Broker: 1, Replicas: 42, Bytes: 3 << 30},
				{Broker: 2, Replicas: 42, Leaders: 42, Bytes: 3 << 30},
				{Broker: 4, FreeBytes: new(int64(10 << 30))},
			},
			After: []operations.BrokerLoad{
				{Broker: 1, Replicas: 42, Bytes: 3 << 30},
				{Broker: 4, Replicas: 42, Leaders: 42, Bytes: 3 << 30, FreeBytes: new(int64(7 << 30))},
			},
			Racks: []operations.RackChange{
				{
					Rack: "a", Before: operations.RackLoad{Brokers: 2},
					After: operations.RackLoad{Brokers: 2, Critical: 42},
				},
			},
			Warnings: []string{"the plan puts a majority of the replicas of 42 partitions into one rack"},
		},
		Drains: []operations.Drain{{Broker: 2, IsDrained: true, Leads: []operations.LedGroup{}}},
		Lists: []operations.List{{Operations: []operations.Progress{{
			ID: 7, Kind: "balance", Brokers: []int32{}, State: operations.StateDone,
		}}}},
	}
}

// Changes describes the requests so far, except for reads and dry runs.
func (o *Operations) Changes() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.mu.changes)
}

func (o *Operations) record(isDryRun bool, change ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !isDryRun && o.Err == nil {
		o.mu.changes = append(o.mu.changes, fmt.Sprintf("%v", change))
	}
}

func take[T any](o *Operations, responses *[]T) T {
	o.mu.Lock()
	defer o.mu.Unlock()
	first := (*responses)[0]
	if len(*responses) > 1 {
		*responses = (*responses)[1:]
	}
	return first
}

func (o *Operations) plan(kind string, isDryRun bool, args ...any) (*operations.Plan, error) {
	o.record(isDryRun, append([]any{kind}, args...)...)
	if o.Err != nil {
		return nil, o.Err
	}
	plan := o.Plan
	plan.Kind, plan.IsDryRun, plan.Brokers = kind, isDryRun, []int32{}
	if isDryRun {
		plan.Operation, plan.Proposal = 0, &reassign.Proposal{Basis: 5}
	}
	return &plan, nil
}

// Drain implements httpapi.Operations.
func (o *Operations) Drain(
	_ context.Context, broker int32, isDrained, isDryRun bool,
) (*operations.Drain, error) {
	o.record(isDryRun, "drain", broker, isDrained)
	d := take(o, &o.Drains)
	d.IsDryRun = isDryRun
	return &d, o.Err
}

// Leads implements httpapi.Operations.
func (o *Operations) Leads(int32) (*operations.Drain, error) {
	return new(take(o, &o.Drains)), o.Err
}

// Remove implements httpapi.Operations.
func (o *Operations) Remove(
	_ context.Context, brokers []int32, isDryRun bool,
) (*operations.Plan, error) {
	plan, err := o.plan("remove", isDryRun, brokers)
	if err == nil {
		plan.Brokers = brokers
	}
	return plan, err
}

// Balance implements httpapi.Operations.
func (o *Operations) Balance(_ context.Context, isDryRun bool) (*operations.Plan, error) {
	return o.plan("balance", isDryRun)
}

// Confirm implements httpapi.Operations.
func (o *Operations) Confirm(
	_ context.Context, brokers []int32, shown *reassign.Proposal,
) (*operations.Plan, error) {
	return o.plan("confirm", false, brokers, shown.Basis)
}

// Move implements httpapi.Operations.
func (o *Operations) Move(
	_ context.Context, topic string, partitions, to []int32, isDryRun bool,
) (*operations.Plan, error) {
	return o.plan("move", isDryRun, topic, partitions, to)
}

// SetReplicationFactor implements httpapi.Operations.
func (o *Operations) SetReplicationFactor(
	_ context.Context, topic string, factor int, isDryRun bool,
) (*operations.Plan, error) {
	return o.plan("replicas", isDryRun, topic, factor)
}

// Cancel implements httpapi.Operations.
func (o *Operations) Cancel(_ context.Context, id int64) (operations.Cancelled, error) {
	o.record(false, "cancel", id)
	return operations.Cancelled{Operations: []int64{o.Plan.Operation}}, o.Err
}

// List implements httpapi.Operations.
func (o *Operations) List(context.Context) (operations.List, error) {
	return take(o, &o.Lists), o.Err
}
