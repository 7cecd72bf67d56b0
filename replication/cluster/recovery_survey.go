package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file collects the reports for a recovery from the survivors, the brokers that the operator
// has not declared lost. A Raft group is stuck if it cannot regain a quorum by itself. A forced
// recovery restarts it from its best surviving replica, the source.

const (
	// refusalTicks is how long a survey waits for a lost broker to time out or a survivor to respond.
	refusalTicks = topology.SilenceTicks + 5
	// electionTicks is how long a survey waits for Raft groups that could elect a leader by
	// themselves. A broker that is not serving waits five seconds before it campaigns.
	electionTicks topology.Ticks = 80
	// surveyPause is the pause between attempts.
	surveyPause = 300 * time.Millisecond
)

// surveyCluster finds the Raft groups that are stuck without the lost brokers, and compares their
// members. isPlanned means that PlanRecovery has already waited for their elections.
func (b *Broker) surveyCluster(
	ctx context.Context, lost []int32, isPlanned bool,
) (*topology.Survey, error) {
	isAwaited := func(s *topology.StuckGroup) bool {
		return s.MayElect() && (!isPlanned || b.View().ImpairedFor(s.ID) < electionTicks)
	}
	lost = slices.Compact(slices.Sorted(slices.Values(lost)))
	// Just after startup, this broker cannot know yet which brokers are alive.
	err := b.until(ctx, topology.SilenceTicks, func() bool { return false })
	if !errors.Is(err, errTimeout) {
		return nil, err
	}
	for began := b.now(); ; {
		c, err := b.trySurvey(ctx, lost)
		waited := b.now() - began
		isTransient := errors.Is(err, topology.ErrRecoveryRefused) || errors.Is(err, ErrNoResponse)
		switch {
		case err != nil && (!isTransient || waited >= refusalTicks):
			return nil, err
		case err == nil && (waited >= electionTicks || !slices.ContainsFunc(c.Stuck, isAwaited)):
			for _, s := range c.Stuck {
				if err == nil && s.Tails == nil {
					err = b.compare(ctx, s, c.Survivors())
				}
			}
			return c, err
		}
		if err := b.pause(ctx, surveyPause); err != nil {
			return nil, err
		}
	}
}

func (b *Broker) trySurvey(ctx context.Context, lost []int32) (*topology.Survey, error) {
	nodes, err := b.reachableSurvivors(lost)
	if err != nil {
		return nil, err
	}
	inventories, err := inventoryMethod.Each(b.peers, ToAll(nodes, &struct{}{})).Responses(ctx)
	if err != nil {
		return nil, err
	}
	for node, inv := range inventories {
		if inv == nil || inv.Groups[metadata.MetadataGroup] == nil ||
			slices.Contains(inv.Image.Groups, nil) || inv.HighestTerm > math.MaxInt32-2*topology.TermGap {
			return nil, fmt.Errorf("%w: broker %d sent an invalid inventory", ErrNoResponse, node)
		}
	}
	return topology.NewSurvey(lost, inventories, func(s *topology.StuckGroup) error {
		return b.compare(ctx, s, nodes)
	})
}

// reachableSurvivors returns all reachable brokers, including this one.
func (b *Broker) reachableSurvivors(lost []int32) ([]int32, error) {
	b.mu.Lock()
	all := maps.Clone(b.mu.statuses)
	b.mu.Unlock()
	nodes := []int32{b.o.Node}
	for _, known := range b.store.Image().Brokers() {
		nodes = append(nodes, known.Node)
	}
	nodes = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(nodes, maps.Keys(all)))))
	nodes = slices.DeleteFunc(nodes, func(node int32) bool {
		return b.routeTo(node) == topology.NoNode
	})
	return nodes, topology.CheckSurvivors(b.o.Node, nodes, lost)
}

// compare determines which records of the other members each member of s lacks.
func (b *Broker) compare(ctx context.Context, s *topology.StuckGroup, survivors []int32) error {
	responses, err := tailsMethod.Each(b.peers, ToAll(survivors, &s.ID)).Responses(ctx)
	if err != nil {
		return err
	}
	s.Tails = map[int32]map[raftgroup.PartitionID]raftgroup.PartitionTails{}
	s.Names = map[raftgroup.PartitionID]topology.PartitionName{}
	for node, r := range responses {
		maps.Copy(s.Names, r.Names)
		if s.Summaries[node] != nil {
			s.Tails[node] = r.Tails
		}
	}
	requests := ToAll(slices.Collect(maps.Keys(s.Summaries)), &shortfallRequest{s.ID, s.Tails})
	s.Shortfalls, err = shortfallMethod.Each(b.peers, requests).Responses(ctx)
	return err
}
