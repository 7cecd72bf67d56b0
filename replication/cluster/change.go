package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file reads and changes the replicated metadata. An image is one immutable version of the
// metadata. The controller is the leader of the metadata Raft group.

// ErrNoMetadataQuorum means that a majority of the metadata voters has not responded. A proposed
// change may still take effect.
var ErrNoMetadataQuorum = errors.New("no metadata quorum")

const (
	// changeTimeout limits how long Change and Sync wait for the metadata quorum.
	changeTimeout = 10 * time.Second
	// propagationTimeout limits the wait for other brokers to apply a change. applyTimeout limits the
	// wait for this broker, which may have thousands of partitions to open.
	propagationTimeout, applyTimeout = 5 * time.Second, time.Minute
	// propagationDivisor limits the wait for other brokers to a fraction of a request's remaining
	// time.
	propagationDivisor = 4
	// pingTimeout limits how long Responds waits.
	pingTimeout = 500 * time.Millisecond
)

var (
	versionMethod = Method[struct{}, metadata.Version]{Name: "metadata version", Timeout: time.Second}
	proposeMethod = Method[metadata.Proposal, struct{}]{Name: "propose"}
	pingMethod    = Method[struct{}, struct{}]{Name: "ping", Timeout: tick}
)

// serveMetadata registers the controller's RPCs. They fail on a broker that is not the controller.
func (b *Broker) serveMetadata() {
	versionMethod.Serve(b, func(ctx context.Context, _ *struct{}) (metadata.Version, error) {
		c := b.meta.ReadIndex()
		if err := b.wait(ctx, c.Done(), time.Second); err != nil || !c.IsConfirmed() ||
			int64(b.store.End()) < b.meta.committed.Load() {
			return 0, fmt.Errorf("%w: the metadata group", partition.ErrNotLeader)
		}
		return b.store.Image().Version(), nil
	})
	proposeMethod.Serve(b, func(_ context.Context, p *metadata.Proposal) (struct{}, error) {
		err := topology.ValidProposal(b.store.Image(), p)
		if err == nil {
			err = b.meta.propose(p)
		}
		return struct{}{}, err
	})
}

// Responds pings a broker. A frozen broker counts as alive for two more seconds, and a client that
// is sent there would wait for its own timeout. The method has no handler, because an error
// response proves liveness.
func (b *Broker) Responds(ctx context.Context, node int32) bool {
	c := pingMethod.Begin(b, node, &struct{}{})
	return b.wait(ctx, c.Done(), pingTimeout) == nil && c.pending.response != nil
}

func noQuorumError(what string) error {
	return fmt.Errorf("%w: %s (timeout after %v); start the brokers that are down",
		ErrNoMetadataQuorum,
		what,
		changeTimeout)
}

// catchUp waits until the local store has all changes that were committed before the call.
func (b *Broker) catchUp(ctx context.Context, until topology.Ticks) (metadata.Version, error) {
	for b.now() < until {
		changed := b.Changed()
		version, err := versionMethod.At(ctx, b.peers, b.View().Controller(), &struct{}{})
		if err != nil {
			if err := b.wait(ctx, changed, tick); err != nil && !errors.Is(err, errTimeout) {
				return 0, err
			}
			continue
		}
		err = b.until(ctx, until, func() bool {
			// A member that is StaleDisk or worse no longer replicates, and would miss the next change.
			return b.store.Image().Version() >= version && b.meta.Status().Condition < raftgroup.StaleDisk
		})
		if !errors.Is(err, errTimeout) {
			return version, err
		}
	}
	return 0, noQuorumError("cannot get the latest metadata")
}

// Sync waits until the host has applied all changes that were committed before the call. Callers
// need it before they act on the absence of a topic.
func (b *Broker) Sync(ctx context.Context) error {
	version, err := b.catchUp(ctx, b.now()+ticksIn(changeTimeout))
	if err != nil {
		return err
	}
	return b.AwaitApplied(ctx, version)
}

// AwaitApplied waits until the host has applied the given metadata version.
func (b *Broker) AwaitApplied(ctx context.Context, version metadata.Version) error {
	err := b.until(ctx, b.now()+ticksIn(applyTimeout), func() bool {
		return b.host.Image().Version() >= version && b.applied.Load().Version() >= version
	})
	if errors.Is(err, errTimeout) {
		return fmt.Errorf("%w: this broker is still opening partitions", context.DeadlineExceeded)
	}
	return err
}

// Change atomically commits the commands that plan returns for the latest image, and returns the
// resulting image. If another change commits first, plan is called again. If plan returns an error
// or no commands, nothing is proposed.
func (b *Broker) Change(
	ctx context.Context, plan func(image *metadata.Image) ([]metadata.Command, error),
) (*metadata.Image, error) {
	until := b.now() + ticksIn(changeTimeout)
	if err := b.until(ctx, until,
		func() bool { return b.isChanging.CompareAndSwap(false, true) }); err != nil {
		return nil, timeoutAsNoQuorum(err, "an earlier change is still in progress")
	}
	defer b.notifyChanged()
	defer b.isChanging.Store(false)
	for {
		if b.hangs() {
			return nil, errDiskHangs
		}
		if _, err := b.catchUp(ctx, until); err != nil {
			return nil, err
		}
		image := b.store.Image()
		commands, err := plan(image)
		if err != nil || len(commands) == 0 {
			return image, err
		}
		if err := image.CheckCommands(commands); err != nil {
			return nil, err
		}
		p := &metadata.Proposal{ID: rand.Text(), After: image.Version(), Commands: commands}
		next, _, err := metadata.Apply(image, metadata.Command{Proposal: p})
		if err == nil {
			err = topology.ValidProposal(image, p)
		}
		if err != nil {
			return nil, err
		}
		if won, err := b.submit(ctx, p, until); won || err != nil {
			return next, err
		}
	}
}

func timeoutAsNoQuorum(err error, what string) error {
	if errors.Is(err, errTimeout) {
		return noQuorumError(what)
	}
	return err
}

// submit sends p to the controller repeatedly until the metadata has advanced beyond p.After. It
// reports whether p was the proposal that took effect.
func (b *Broker) submit(
	ctx context.Context, p *metadata.Proposal, until topology.Ticks,
) (won bool, err error) {
	own := &proposing{Proposal: p}
	b.proposing.Store(own)
	defer b.proposing.Store(nil)
	// End waits for a commit in progress, which may have called onApplied before own was stored.
	b.store.End()
	if b.store.Image().Version() > p.After {
		return false, nil // Another proposal committed during planning, and p was never sent.
	}
	for err = errTimeout; errors.Is(err, errTimeout) && b.now() < until; {
		if b.hangs() {
			return false, errDiskHangs
		}
		proposeMethod.Begin(b, b.View().Controller(), p)
		err = b.until(ctx, b.now()+3, func() bool { return b.store.Image().Version() > p.After })
	}
	winner := own.winner.Load()
	if err == nil && winner == nil { // The new version arrived in a snapshot.
		err = errTimeout
	}
	if err != nil {
		return false, timeoutAsNoQuorum(err, "the change may or may not have been committed")
	}
	return winner.ID == p.ID, nil
}

// proposing holds this broker's outstanding proposal, and the proposal that won the same version.
type proposing struct {
	*metadata.Proposal
	winner atomic.Pointer[metadata.Proposal]
}

// onApplied is called for each proposal that takes effect, before its image is published.
func (b *Broker) onApplied(p *metadata.Proposal) {
	if own := b.proposing.Load(); own != nil && own.After == p.After {
		own.winner.Store(p)
	}
}

// AwaitPropagation waits until this broker has applied image. It then waits a limited time until
// the other brokers have applied it and the Raft groups created since older have leaders, so that a
// client can use a new topic on any broker.
//
// The change is already committed, so reaching the deadline of ctx is not an error. Cancelling ctx
// earlier, as a stopping server does, ends the wait. The wait for other brokers uses only part of
// the remaining time, because the request may have more topics.
func (b *Broker) AwaitPropagation(ctx context.Context, older, image *metadata.Image) error {
	firstNew := older.NextReplicaGroup()
	err := b.AwaitApplied(ctx, image.Version())
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = b.AwaitApplied(context.WithoutCancel(ctx), image.Version())
	}
	if err != nil {
		return err
	}
	timeout := propagationTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, deadline.Sub(b.o.Clock.Now())/propagationDivisor)
	}
	_ = b.until(ctx, b.now()+ticksIn(timeout), func() bool {
		v := b.View()
		return !slices.ContainsFunc(v.Brokers, func(s topology.BrokerState) bool {
			return s.IsAlive && !s.DiskHangs && s.Version < image.Version()
		}) && !slices.ContainsFunc(image.ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
			l := v.Leadership(g.ID)
			isNew := g.ID >= firstNew && v.IsMajorityAlive(g)
			return isNew && (!l.IsConfirmed || slices.ContainsFunc(g.Nodes(), func(node int32) bool {
				return v.IsAlive(node) && !v.Hangs(node) && !slices.Contains(l.InSync, node)
			}))
		})
	})
	return nil
}
