package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

var (
	// ErrRecoveryRefused means that a recovery or an upgrade cannot be done as it was requested.
	// Nothing was changed.
	ErrRecoveryRefused = errors.New("refused")
	// ErrRecoveryInterrupted means that a recovery has begun, and has to be run again.
	ErrRecoveryInterrupted = errors.New("the recovery was interrupted")
)

// recoveryPatience bounds the wait for the recovered groups to elect their leaders.
const recoveryPatience = 8 * time.Second

func refusef(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRecoveryRefused, fmt.Sprintf(format, args...))
}

// RecoveryRequest is what an operator has confirmed.
type RecoveryRequest struct {
	// Lost are the brokers whose disks are gone for good. It is empty after a restore from backups.
	Lost []int32
	// PlanID is that of the plan which the operator has seen.
	PlanID string
	// AcceptLoss is needed if the plan MayLose, and AcceptEmpty if it EmptiesPartitions.
	AcceptLoss, AcceptEmpty bool
}

// PlanRecovery asks all surviving brokers what they have, and returns what Recover would do. It
// changes nothing. Any broker that has been started can be asked: it need not be ready, and the
// metadata need not have a quorum. An operator does this:
//
//	plan, err := b.PlanRecovery(ctx, lost)
//	_, err = b.Recover(ctx, RecoveryRequest{Lost: lost, PlanID: plan.ID, AcceptLoss: true})
//
// The error is ErrRecoveryRefused if a lost broker is still heard, or if another broker is silent.
// On a broker without goroutines both methods wait through Options.Await.
func (b *Broker) PlanRecovery(ctx context.Context, lost []int32) (*RecoveryPlan, error) {
	c, err := b.takeCensus(ctx, lost, false)
	if err != nil {
		return nil, err
	}
	return c.plan(), nil
}

// Recover carries out a plan of PlanRecovery, and returns it. It refuses if the plan would now lose
// other records than the confirmed one. After any error, and after a crash of any broker, planning
// and recovering again finishes the job.
//
// Afterwards the lost brokers are no longer part of the cluster, and stop if they return. Brokers
// with empty disks can join under any free id.
func (b *Broker) Recover(ctx context.Context, r RecoveryRequest) (*RecoveryPlan, error) {
	c, err := b.takeCensus(ctx, r.Lost, true)
	if err != nil {
		return nil, err
	}
	plan := c.plan()
	if err := r.check(plan); err != nil || plan.IsEmpty() {
		return plan, err
	}
	return b.carryOut(ctx, c, plan.ID)
}

func (r *RecoveryRequest) check(plan *RecoveryPlan) error {
	switch {
	case plan.IsEmpty():
	case r.PlanID != plan.ID && !mutant.On(mutant.RecoveryAnyPlan):
		return refusef("the plan has changed since it was shown; run chronos cluster recover again")
	case plan.EmptiesPartitions() && !r.AcceptEmpty:
		return refusef("some partitions have no surviving replica; add --accept-empty to restart them" +
			" without their records")
	case plan.MayLose() && !r.AcceptLoss:
		return refusef("acknowledged records may be lost; add --accept-loss to accept that")
	}
	return nil
}

// carryOut suspends the groups that are stuck, compares their members once more, and commits the
// decision to the metadata. Each broker then forces its own members: see finishRecovery.
func (b *Broker) carryOut(ctx context.Context, c *census, planID string) (*RecoveryPlan, error) {
	term := termAbove(c.highestTerm())
	suspension := &suspension{Term: term}
	for _, s := range c.stuck {
		suspension.Groups = append(suspension.Groups, s.ID)
	}
	if _, err := askAll(ctx, b, suspendVerb, c.survivors(), suspension); err != nil {
		return nil, interrupted(err)
	}
	for _, s := range c.stuck {
		if err := b.compare(ctx, s, c.survivors()); err != nil {
			return nil, interrupted(err)
		}
		if s.ID == metadata.MetadataGroup {
			if _, err := s.metadataSource(); err != nil {
				return nil, interrupted(err)
			}
		}
	}
	plan := c.plan()
	if plan.ID != planID {
		return nil, interrupted(errors.New("the replicas have changed since the plan was shown"))
	}
	d := c.decision(plan, term)
	if err := b.commitRecovery(ctx, d); err != nil {
		return nil, interrupted(err)
	}
	isCommitted := func(image *metadata.Image) bool {
		return image.RecoveryLife() > c.image.RecoveryLife
	}
	// A committed recovery finishes by itself, so a slow election is no error.
	_ = b.until(ctx, b.now()+ticksIn(recoveryPatience), func() bool {
		v := b.View()
		return isCommitted(v.Image) &&
			!slices.ContainsFunc(suspension.Groups, func(id metadata.ReplicaGroupID) bool {
				l := v.Leadership(id)
				return !l.IsConfirmed || l.Term < group.Term(term)
			})
	})
	if !isCommitted(b.store.Image()) {
		return nil, interrupted(fmt.Errorf("%w: the new metadata has not arrived", ErrUnanswered))
	}
	b.o.Logger.Warn("a forced recovery is committed", zap.Int32s("lost", plan.Lost),
		zap.Any("groups", suspension.Groups), zap.Bool("may_have_lost_records", plan.MayLose()))
	return plan, nil
}

func interrupted(err error) error {
	return fmt.Errorf("%w; run chronos cluster recover again: %w", ErrRecoveryInterrupted, err)
}

// commitRecovery puts a decision into the metadata. If the metadata's own group is stuck, its new
// leader writes the decision together with its forced state. The followers are forced first, or
// they would find themselves outdated in a group that goes on without them.
func (b *Broker) commitRecovery(ctx context.Context, d *decision) error {
	own := d.Groups[metadata.MetadataGroup]
	if own == nil {
		_, err := b.Change(ctx, d.commands)
		return err
	}
	followers := slices.DeleteFunc(slices.Clone(d.Survivors), func(node int32) bool {
		return node == own.Source.Node
	})
	_, err := askAll(ctx, b, forceVerb, followers, d)
	if err == nil {
		_, err = forceVerb.Ask(ctx, b, own.Source.Node, d)
	}
	return err
}

// Upgrade raises the cluster to the feature level of this program, and returns the level that it
// had. Every broker must run and know the new level, except those named in lost. Those are removed
// as by Recover, provided that no group depends on them.
func (b *Broker) Upgrade(ctx context.Context, lost []int32) (from int, err error) {
	from = b.store.Image().Level()
	if len(lost) > 0 {
		c, err := b.takeCensus(ctx, lost, false)
		if err != nil {
			return from, err
		}
		plan := c.plan()
		if len(plan.Groups) > 0 {
			return from, refusef("%d replica groups have no quorum without brokers %v; run chronos cluster"+
				" recover, which also raises the feature level", len(plan.Groups), lost)
		}
		if !plan.IsEmpty() {
			if _, err := b.carryOut(ctx, c, plan.ID); err != nil {
				return from, err
			}
		}
	}
	older := b.store.Image()
	image, err := b.Change(ctx, func(image *metadata.Image) ([]metadata.Command, error) {
		return planUpgrade(image, b.View())
	})
	if err != nil {
		return from, err
	}
	return from, b.Spread(ctx, older, image)
}

func planUpgrade(image *metadata.Image, v *View) ([]metadata.Command, error) {
	if image.Level() >= metadata.FeatureLevel {
		return nil, nil
	}
	for _, known := range image.Brokers() {
		switch s := v.Broker(known.Node); {
		case mutant.On(mutant.UpgradeIgnoresSilent):
		case s == nil || !s.IsHeard:
			return nil, refusef("broker %d is down; start it, or name it in --lost if it is gone for good",
				known.Node)
		case s.Level < metadata.FeatureLevel:
			return nil, refuseOldBroker(known.Node, s.Level)
		}
	}
	return []metadata.Command{{RaiseLevel: &metadata.RaiseLevel{Level: metadata.FeatureLevel}}}, nil
}

func refuseOldBroker(node int32, level int) error {
	return refusef("broker %d runs a version of chronos that knows feature level %d, and %d is"+
		" needed; upgrade that broker first", node, max(level, 1), metadata.FeatureLevel)
}
