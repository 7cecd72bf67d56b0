package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file collects the reports for a recovery from the survivors, the brokers that the operator
// has not declared lost. A Raft group is stuck if it cannot regain a quorum by itself. A forced
// recovery restarts it from its best surviving replica, the source.

const (
	// refusalTicks is how long a survey waits for a lost broker to time out or a survivor to respond.
	refusalTicks = silenceTicks + 5
	// electionTicks is how long a survey waits for Raft groups that could elect a leader by
	// themselves. A broker that is not serving waits five seconds before it campaigns.
	electionTicks ticks = 80
	// surveyPause is the pause between attempts.
	surveyPause = 300 * time.Millisecond
)

// clusterSurvey holds the reports of all surviving brokers, from which a recovery is planned.
type clusterSurvey struct {
	lost    []int32
	brokers map[int32]*inventory
	// image is the metadata that the recovery starts from.
	image *imageSummary
	// stuck lists the Raft groups that must be forced, in order of ID.
	stuck []*stuckGroup
}

// stuckGroup describes the surviving members of a Raft group that cannot regain a quorum by itself.
type stuckGroup struct {
	*metadata.ReplicaGroup
	// summaries is keyed by node ID, and was collected before any member was suspended.
	summaries map[int32]*raftgroup.Summary
	// compare fills in the remaining fields. shortfalls[a][b] describes the records that broker b has
	// and broker a lacks.
	tails      map[int32]map[raftgroup.PartitionID]raftgroup.PartitionTails
	shortfalls map[int32]map[int32]raftgroup.Shortfall
	names      map[raftgroup.PartitionID]partitionName
}

func (c *clusterSurvey) survivors() []int32 { return slices.Sorted(maps.Keys(c.brokers)) }

// callAll sends a request to several brokers in parallel. It fails if any call fails.
func callAll[Q, A any](
	ctx context.Context, b *Broker, method Method[Q, A], nodes []int32, q *Q,
) (map[int32]A, error) {
	calls := make([]*Call[A], len(nodes))
	for i, node := range nodes {
		calls[i] = method.Begin(b, node, q)
	}
	responses := map[int32]A{}
	for i, call := range calls {
		response, err := call.Wait(ctx)
		if err != nil {
			return nil, err
		}
		responses[nodes[i]] = response
	}
	return responses, nil
}

// surveyCluster finds the Raft groups that are stuck without the lost brokers, and compares their
// members. isPlanned means that PlanRecovery has already waited for their elections.
func (b *Broker) surveyCluster(
	ctx context.Context, lost []int32, isPlanned bool,
) (*clusterSurvey, error) {
	isAwaited := func(s *stuckGroup) bool {
		v := b.View()
		since, isImpaired := v.impaired[s.ID]
		return mayElect(s) && (!isPlanned || !isImpaired || v.madeAt-since < electionTicks)
	}
	lost = slices.Compact(slices.Sorted(slices.Values(lost)))
	// Just after startup, this broker cannot know yet which brokers are alive.
	if err := b.until(ctx, silenceTicks, func() bool { return false }); !errors.Is(err, errTimeout) {
		return nil, err
	}
	for began := b.now(); ; {
		c, err := b.trySurvey(ctx, lost)
		waited := b.now() - began
		isTransient := errors.Is(err, ErrRecoveryRefused) || errors.Is(err, ErrNoResponse)
		switch {
		case err != nil && (!isTransient || waited >= refusalTicks):
			return nil, err
		case err == nil && (waited >= electionTicks || !slices.ContainsFunc(c.stuck, isAwaited)):
			for _, s := range c.stuck {
				if err == nil && s.tails == nil {
					err = b.compare(ctx, s, c.survivors())
				}
			}
			return c, err
		}
		if err := b.pause(ctx, surveyPause); err != nil {
			return nil, err
		}
	}
}

func (b *Broker) trySurvey(ctx context.Context, lost []int32) (*clusterSurvey, error) {
	nodes, err := b.reachableSurvivors(lost)
	if err != nil {
		return nil, err
	}
	c := &clusterSurvey{lost: lost}
	if c.brokers, err = callAll(ctx, b, inventoryMethod, nodes, &struct{}{}); err != nil {
		return nil, err
	}
	for node, inv := range c.brokers {
		if inv == nil || inv.Groups[metadata.MetadataGroup] == nil ||
			slices.Contains(inv.Image.Groups, nil) || inv.HighestTerm > math.MaxInt32-2*termGap {
			return nil, fmt.Errorf("%w: broker %d sent an invalid inventory", ErrNoResponse, node)
		}
	}
	// Examine the metadata Raft group first, because its best replica defines the brokers and Raft
	// groups.
	own := &stuckGroup{
		ReplicaGroup: &metadata.ReplicaGroup{}, summaries: c.summariesOf(metadata.MetadataGroup),
	}
	source := workingLeader(own.summaries)
	if source == NoNode || slices.ContainsFunc(nodes, func(node int32) bool {
		// A corrupt or stale metadata member cannot be rebuilt, so it must be forced.
		return own.summaries[node].Condition >= raftgroup.Corrupt
	}) {
		if err := b.compare(ctx, own, nodes); err != nil {
			return nil, err
		}
		if source, err = own.metadataSource(); err != nil {
			return nil, err
		}
		c.stuck = append(c.stuck, own)
	}
	c.image = &c.brokers[source].Image
	if err := c.checkBrokers(); err != nil {
		return nil, err
	}
	c.findStuck()
	return c, nil
}

// reachableSurvivors returns all reachable brokers, including this one. It fails if one of them is
// listed as lost or does not support recovery.
func (b *Broker) reachableSurvivors(lost []int32) ([]int32, error) {
	b.mu.Lock()
	all := maps.Clone(b.mu.statuses)
	b.mu.Unlock()
	nodes := []int32{b.o.Node}
	for _, known := range b.store.Image().Brokers() {
		nodes = append(nodes, known.Node)
	}
	nodes = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(nodes, maps.Keys(all)))))
	nodes = slices.DeleteFunc(nodes, func(node int32) bool { return b.routeTo(node) == NoNode })
	for _, node := range nodes {
		if slices.Contains(lost, node) {
			return nil, refuseReachable(node, b.o.Node)
		}
		if n := all[node]; n != nil && n.Level < metadata.RecoveryLevel {
			return nil, refuseOldBroker(node, n.Level)
		}
	}
	return nodes, nil
}

func refuseReachable(lost, from int32) error {
	return refusef("broker %d is named in --lost, but broker %d can still reach it; stop it "+
		"permanently, or do not name it", lost, from)
}

// compare determines which records of the other members each member of s lacks.
func (b *Broker) compare(ctx context.Context, s *stuckGroup, survivors []int32) error {
	responses, err := callAll(ctx, b, tailsMethod, survivors, &s.ID)
	if err != nil {
		return err
	}
	s.tails = map[int32]map[raftgroup.PartitionID]raftgroup.PartitionTails{}
	s.names = map[raftgroup.PartitionID]partitionName{}
	for node, r := range responses {
		if maps.Copy(s.names, r.Names); s.summaries[node] != nil {
			s.tails[node] = r.Tails
		}
	}
	s.shortfalls, err = callAll(ctx, b, shortfallMethod, slices.Sorted(maps.Keys(s.summaries)),
		&shortfallRequest{s.ID, s.tails})
	return err
}
