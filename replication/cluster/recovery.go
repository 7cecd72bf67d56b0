package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file coordinates forced recoveries. A Raft group is stuck if it cannot regain a quorum by
// itself. A forced recovery restarts it from its best surviving replica, the source.

// ErrRecoveryInterrupted means that a recovery has begun, and has to be run again.
var ErrRecoveryInterrupted = errors.New("the recovery was interrupted")

// recoveryTimeout limits the wait for the recovered Raft groups to elect leaders.
const recoveryTimeout = 8 * time.Second

// PlanRecovery queries all surviving brokers and returns what Recover would do, without changing
// anything. It works on any started broker, even if the broker is not ready or the metadata has no
// quorum. The usual sequence is:
//
//	plan, err := b.PlanRecovery(ctx, lost)
//	_, err = b.Recover(ctx, RecoveryRequest{Lost: lost, PlanID: plan.ID, AcceptLoss: true})
//
// It returns ErrRecoveryRefused if a lost broker is still alive or another broker is unreachable.
// In manual mode both methods wait through Options.Await.
func (b *Broker) PlanRecovery(ctx context.Context, lost []int32) (*topology.RecoveryPlan, error) {
	c, err := b.surveyCluster(ctx, lost, false)
	if err != nil {
		return nil, err
	}
	return c.Plan(), nil
}

// Recover executes a plan from PlanRecovery and returns it. It refuses if the losses would differ
// from those of the confirmed plan. After an error or a crash of any broker, planning and
// recovering again completes the recovery.
//
// Afterwards the lost brokers are no longer part of the cluster, and stop if they return. Brokers
// with empty disks can join under any free node ID.
func (b *Broker) Recover(
	ctx context.Context, r topology.RecoveryRequest,
) (*topology.RecoveryPlan, error) {
	c, err := b.surveyCluster(ctx, r.Lost, true)
	if err != nil {
		return nil, err
	}
	plan := c.Plan()
	if err := r.Check(plan); err != nil || plan.IsEmpty() {
		return plan, err
	}
	return b.executeRecovery(ctx, c, plan.ID)
}

// executeRecovery suspends the stuck Raft groups, compares their members again, and commits the
// decision to the metadata. Each broker then forces its own members in finishRecovery: each member
// installs a Raft snapshot in which the source is the only voter.
func (b *Broker) executeRecovery(
	ctx context.Context, c *topology.Survey, planID string,
) (*topology.RecoveryPlan, error) {
	term := topology.TermAbove(c.HighestTerm())
	suspension := &suspendRequest{Term: term}
	for _, s := range c.Stuck {
		suspension.Groups = append(suspension.Groups, s.ID)
	}
	suspending := suspendMethod.Each(b.peers, ToAll(c.Survivors(), suspension))
	if _, err := suspending.Responses(ctx); err != nil {
		return nil, interrupted(err)
	}
	for _, s := range c.Stuck {
		if err := b.compare(ctx, s, c.Survivors()); err != nil {
			return nil, interrupted(err)
		}
		if s.ID == metadata.MetadataGroup {
			if _, err := s.MetadataSource(); err != nil {
				return nil, interrupted(err)
			}
		}
	}
	plan := c.Plan()
	if plan.ID != planID {
		return nil, interrupted(errors.New("the replicas have changed since the plan was shown"))
	}
	d := c.Decide(plan, term, clock.ToMs(b.o.Clock.Now()))
	if err := b.commitRecovery(ctx, d); err != nil {
		return nil, interrupted(err)
	}
	isCommitted := func(image *metadata.Image) bool {
		return image.RecoveryIncarnation() > c.Image.RecoveryIncarnation
	}
	// A committed recovery finishes by itself, so a slow election is not an error.
	_ = b.until(ctx, b.now()+ticksIn(recoveryTimeout), func() bool {
		v := b.View()
		return isCommitted(v.Image) &&
			!slices.ContainsFunc(suspension.Groups, func(id metadata.ReplicaGroupID) bool {
				l := v.Leadership(id)
				return !l.IsConfirmed || l.Term < raftgroup.Term(term)
			})
	})
	if !isCommitted(b.store.Image()) {
		return nil, interrupted(fmt.Errorf("%w: the new metadata has not arrived", ErrNoResponse))
	}
	b.o.Logger.Warn("a forced recovery is committed", zap.Int32s("lost", plan.Lost),
		zap.Any("groups", suspension.Groups), zap.Bool("may_have_lost_records", plan.MayLose()))
	return plan, nil
}

func interrupted(err error) error {
	return fmt.Errorf("%w; run chronos cluster recover again: %w", ErrRecoveryInterrupted, err)
}

// commitRecovery commits a decision to the metadata. If the metadata Raft group is itself stuck,
// its new leader writes the decision together with its forced snapshot. The followers are forced
// first. Otherwise they would see a working Raft group that does not need their stale replicas, and
// exit.
func (b *Broker) commitRecovery(ctx context.Context, d *topology.Decision) error {
	own := d.Groups[metadata.MetadataGroup]
	if own == nil {
		_, err := b.Change(ctx, d.Commands)
		return err
	}
	followers := slices.DeleteFunc(slices.Clone(d.Survivors), func(node int32) bool {
		return node == own.Source.Node
	})
	_, err := forceMethod.Each(b.peers, ToAll(followers, d)).Responses(ctx)
	if err == nil {
		_, err = forceMethod.At(ctx, b.peers, own.Source.Node, d)
	}
	return err
}

// Upgrade raises the cluster to this version's feature level, and returns the previous level. Every
// broker not listed in lost must be running and support the new level. The lost brokers are removed
// as by Recover, provided that no Raft group depends on them.
func (b *Broker) Upgrade(ctx context.Context, lost []int32) (from int, err error) {
	from = b.store.Image().Level()
	if len(lost) > 0 {
		c, err := b.surveyCluster(ctx, lost, false)
		if err != nil {
			return from, err
		}
		plan := c.Plan()
		if len(plan.Groups) > 0 {
			return from, refuseWithoutQuorum(plan, lost)
		}
		if !plan.IsEmpty() {
			if _, err := b.executeRecovery(ctx, c, plan.ID); err != nil {
				return from, err
			}
		}
	}
	older := b.store.Image()
	image, err := b.Change(ctx, func(image *metadata.Image) ([]metadata.Command, error) {
		return topology.PlanUpgrade(image, b.View(), metadata.FeatureLevel)
	})
	if err != nil {
		return from, err
	}
	return from, b.AwaitPropagation(ctx, older, image)
}

// CheckUpgrade runs only the checks of Upgrade, and returns the current feature level.
func (b *Broker) CheckUpgrade(ctx context.Context, lost []int32) (from int, err error) {
	image := b.store.Image()
	if len(lost) > 0 {
		c, err := b.surveyCluster(ctx, lost, false)
		if err != nil {
			return image.Level(), err
		}
		if plan := c.Plan(); len(plan.Groups) > 0 {
			return image.Level(), refuseWithoutQuorum(plan, lost)
		}
	}
	_, err = topology.PlanUpgrade(image, b.View(), metadata.FeatureLevel, lost...)
	return image.Level(), err
}

func refuseWithoutQuorum(plan *topology.RecoveryPlan, lost []int32) error {
	return topology.RefuseRecovery("%d replica groups have no quorum without brokers %v; run chronos cluster"+
		" recover with the same --lost first", len(plan.Groups), lost)
}
