package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// ErrNoMajority means that most voters of the metadata have not answered. A change that was
// proposed may be made all the same.
var ErrNoMajority = errors.New("most brokers do not answer")

const (
	// changePatience bounds a Change, and a Sync.
	changePatience = 10 * time.Second
	// spreadPatience bounds the wait until other brokers have followed one; followPatience that for
	// this one, which may have thousands of partitions to open.
	spreadPatience, followPatience = 5 * time.Second, time.Minute
	// spreadShare is the part of a request's time that may go to other brokers, one in so many.
	spreadShare = 4
	// pingPatience bounds Responds.
	pingPatience = 500 * time.Millisecond
)

var (
	versionVerb = Verb[struct{}, metadata.Version]{Name: "metadata version", Patience: time.Second}
	proposeVerb = Verb[metadata.Proposal, struct{}]{Name: "propose"}
	pingVerb    = Verb[struct{}, struct{}]{Name: "ping", Patience: tick}
)

// serveMetadata answers for the metadata while this broker leads it.
func (b *Broker) serveMetadata() {
	versionVerb.Serve(b, func(ctx context.Context, _ *struct{}) (metadata.Version, error) {
		c := b.commands.Confirm()
		if err := b.wait(ctx, c.Done(), time.Second); err != nil || !c.IsSo() ||
			int64(b.store.End()) < b.commands.committed.Load() {
			return 0, fmt.Errorf("%w: the metadata", partition.ErrNotLeader)
		}
		return b.store.Image().Version(), nil
	})
	proposeVerb.Serve(b, func(_ context.Context, p *metadata.Proposal) (struct{}, error) {
		err := validProposal(b.store.Image(), p)
		if err == nil {
			err = b.commands.propose(p)
		}
		return struct{}{}, err
	})
}

// Responds says whether a broker responds right now. A frozen broker counts as heard for two more
// seconds, and a client that is sent there waits for its own timeout. No broker serves the verb:
// the error response of any version is proof enough.
func (b *Broker) Responds(ctx context.Context, node int32) bool {
	c := pingVerb.Begin(b, node, &struct{}{})
	return b.wait(ctx, c.Done(), pingPatience) == nil && c.w.answer != nil
}

func noMajority(what string) error {
	return fmt.Errorf("%w: %s after %v; start the brokers that are down", ErrNoMajority, what,
		changePatience)
}

// catchUp waits until the store has all that was committed when it was called.
func (b *Broker) catchUp(ctx context.Context, until ticks) (metadata.Version, error) {
	for b.now() < until {
		changed := b.Changed()
		version, err := versionVerb.Ask(ctx, b, b.View().Controller(), &struct{}{})
		if err != nil {
			if err := b.wait(ctx, changed, tick); err != nil && !errors.Is(err, errTimeUp) {
				return 0, err
			}
			continue
		}
		err = b.until(ctx, until, func() bool {
			// An outdated member would miss the next change.
			return b.store.Image().Version() >= version && b.commands.Status().Condition < group.Outdated
		})
		if !errors.Is(err, errTimeUp) {
			return version, err
		}
	}
	return 0, noMajority("the newest metadata is not known")
}

// Sync waits until the host has followed all changes that were made when it was called. Whoever
// concludes anything from a topic's absence needs that.
func (b *Broker) Sync(ctx context.Context) error {
	version, err := b.catchUp(ctx, b.now()+ticksIn(changePatience))
	if err != nil {
		return err
	}
	return b.AwaitFollowed(ctx, version)
}

// AwaitFollowed waits until the host has followed a version.
func (b *Broker) AwaitFollowed(ctx context.Context, version metadata.Version) error {
	err := b.until(ctx, b.now()+ticksIn(followPatience), func() bool {
		return b.host.Image().Version() >= version && b.followed.Load().Version() >= version
	})
	if errors.Is(err, errTimeUp) {
		return fmt.Errorf("%w: this broker is still opening partitions", context.DeadlineExceeded)
	}
	return err
}

// Change makes the commands that plan returns for the newest image, all or none, and returns the
// image after them. If another change comes in between, plan is asked again. Without commands, or
// with an error, nothing happens.
func (b *Broker) Change(
	ctx context.Context, plan func(image *metadata.Image) ([]metadata.Command, error),
) (*metadata.Image, error) {
	until := b.now() + ticksIn(changePatience)
	if err := b.until(ctx, until,
		func() bool { return b.isChanging.CompareAndSwap(false, true) }); err != nil {
		return nil, orNoMajority(err, "an earlier change is not decided")
	}
	defer b.announce()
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
		if err := b.View().checkLevel(image, commands); err != nil {
			return nil, err
		}
		p := &metadata.Proposal{ID: rand.Text(), After: image.Version(), Commands: commands}
		next, _, err := metadata.Apply(image, metadata.Command{Proposal: p})
		if err == nil {
			err = validProposal(image, p)
		}
		if err != nil {
			return nil, err
		}
		if won, err := b.decide(ctx, p, until); won || err != nil {
			return next, err
		}
	}
}

// checkLevel refuses commands that would stop a broker with an older program. One that is down may
// have such a program.
func (v *View) checkLevel(image *metadata.Image, commands []metadata.Command) error {
	level, config := metadata.LevelOf(commands)
	if level <= image.Level() {
		return nil
	}
	if level >= metadata.RecoveryLevel { // Only an operator ends the way back to an older version.
		return fmt.Errorf("%w: %s needs feature level %d, and the cluster is at level %d; upgrade all"+
			" brokers, then run chronos cluster upgrade", metadata.ErrInvalidConfig, config, level,
			image.Level())
	}
	for _, known := range image.Brokers() {
		if s := v.Broker(known.Node); s == nil || !s.IsHeard || s.Level < level {
			return fmt.Errorf("%w: %s needs feature level %d, and broker %d is down or runs an older"+
				" chronos; upgrade and start all brokers first", metadata.ErrInvalidConfig, config, level,
				known.Node)
		}
	}
	return nil
}

func orNoMajority(err error, what string) error {
	if errors.Is(err, errTimeUp) {
		return noMajority(what)
	}
	return err
}

// decide sends a proposal to whoever leads, until its version is over, and says whether by it.
func (b *Broker) decide(
	ctx context.Context, p *metadata.Proposal, until ticks,
) (won bool, err error) {
	own := &proposing{Proposal: p}
	b.proposing.Store(own)
	defer b.proposing.Store(nil)
	// End waits for a commit that is under way, whose proposal may have been told before.
	if b.store.End(); b.store.Image().Version() > p.After {
		return false, nil // Another has come during the plan, and this one was never sent.
	}
	for err = errTimeUp; errors.Is(err, errTimeUp) && b.now() < until; {
		if b.hangs() {
			return false, errDiskHangs
		}
		proposeVerb.Begin(b, b.View().Controller(), p)
		err = b.until(ctx, b.now()+3, func() bool { return b.store.Image().Version() > p.After })
	}
	winner := own.winner.Load()
	if err == nil && winner == nil { // The version has come within a snapshot.
		err = errTimeUp
	}
	if err != nil {
		return false, orNoMajority(err, "the change may have been made, and that is not known")
	}
	return winner.ID == p.ID || mutant.On(mutant.OvertakenWins), nil
}

// proposing is the proposal that a broker waits for, and the one that counts for its version.
type proposing struct {
	*metadata.Proposal
	winner atomic.Pointer[metadata.Proposal]
}

// applied hears of each proposal that counts, before its image is shown.
func (b *Broker) applied(p *metadata.Proposal) {
	if own := b.proposing.Load(); own != nil && own.After == p.After {
		own.winner.Store(p)
	}
}

// Spread waits until this broker has followed an image, and for a while until the others have, and
// the groups that an older image lacks have leaders: so a client that has made a topic can use it
// anywhere. The change is made by now, so the deadline of ctx is no error. A server that stops
// before that deadline cancels it, and does not wait. The wait for others takes a part of its time
// only: a request may have more topics.
func (b *Broker) Spread(ctx context.Context, older, image *metadata.Image) error {
	before := metadata.ReplicaGroupID(len(older.ReplicaGroups()))
	err := b.AwaitFollowed(ctx, image.Version())
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = b.AwaitFollowed(context.WithoutCancel(ctx), image.Version())
	}
	if err != nil {
		return err
	}
	patience := spreadPatience
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, deadline.Sub(b.o.Clock.Now())/spreadShare)
	}
	_ = b.until(ctx, b.now()+ticksIn(patience), func() bool {
		v := b.View()
		return !slices.ContainsFunc(v.Brokers, func(s BrokerState) bool {
			return s.IsHeard && !s.DiskHangs && s.Version < image.Version()
		}) && !slices.ContainsFunc(image.ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
			l := v.Leadership(g.ID)
			isNew := g.ID >= before && v.hearsMost(g)
			return isNew && (!l.IsConfirmed || slices.ContainsFunc(g.Nodes(), func(node int32) bool {
				return v.Hears(node) && !v.Hangs(node) && !slices.Contains(l.InSync, node)
			}))
		})
	})
	return nil
}
