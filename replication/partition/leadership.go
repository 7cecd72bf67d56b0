package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A partition of a single node leads from Open to Close. One under a group follows (follower.go)
// until its node calls Prepare, Lead, Retell and Deliver, each for all partitions before the next;
// and leads until Resign, after which Follow makes it a follower again.

// shared is what a partition under a group tells its replicas, or hears. Partition.mu has it.
type shared struct {
	// agreed is committed, and agreedText the same as it came.
	agreed     bounds.Bounds
	agreedText string
	// wanted is what a leader has decided, and wantedText what it has last said.
	wanted     bounds.Bounds
	wantedText string
}

// isReplica says that the partition is under a group, which moves its high watermarks.
func (p *Partition) isReplica() bool { return p.group != nil }

func (p *Partition) id() group.PartitionID { return group.PartitionID(p.number) }

// Leads says whether this node leads the partition.
func (p *Partition) Leads() bool { return p.leads.Load() }

// Leadership is a partition in one leader epoch. Whoever keeps state of its own beside the log goes
// through it: after a change of leader that state may be old, even if this node leads again.
type Leadership struct {
	p     *Partition
	epoch batch.LeaderEpoch
}

// In returns the partition in an epoch.
func (p *Partition) In(epoch batch.LeaderEpoch) Leadership { return Leadership{p, epoch} }

// Confirm returns nil if no other node had begun to lead when it was called. It asks most of the
// group.
func (l Leadership) Confirm(ctx context.Context) error {
	if !l.p.isReplica() {
		return nil
	}
	return l.await(ctx, l.p.group.Confirm())
}

func (l Leadership) await(ctx context.Context, c *group.Confirmation) error {
	if !l.p.node.Manual {
		select {
		case <-c.Done():
		case <-ctx.Done():
			return ctx.Err()
		}
	} else if err := l.p.node.CommitOnce(); err != nil {
		return err
	}
	if !c.IsSo() {
		return l.p.notLeader()
	}
	return l.p.leadsIn(l.epoch)
}

// refusalLocked returns why nothing is appended, if that is so.
func (p *Partition) refusalLocked() error { return p.refusalInLocked(p.LeaderEpoch()) }

// refusalInLocked is refusalLocked for what has begun in an epoch. What it has looked up or
// appended since may be gone, though this node leads again.
func (p *Partition) refusalInLocked(epoch batch.LeaderEpoch) error {
	if p.mu.closed != nil {
		return p.mu.closed
	}
	return p.leadsIn(epoch)
}

// leadsIn returns ErrNotLeader unless this node still leads in an epoch.
func (p *Partition) leadsIn(epoch batch.LeaderEpoch) error {
	if p.leads.Load() && p.LeaderEpoch() == epoch {
		return nil
	}
	return p.notLeader()
}

func (p *Partition) notLeader() error {
	return fmt.Errorf("%w: %s; ask for its leader", ErrNotLeader, p.Name())
}

// servesIn returns why nothing is read in an epoch, if that is so.
func (p *Partition) servesIn(epoch batch.LeaderEpoch) error {
	if err := p.inService(); err != nil {
		return err
	}
	return p.leadsIn(epoch)
}

// Prepare makes a follower ready to lead in an epoch, and to answer for its names. All that its
// logs have is committed, and it has been told so. It reads only what open transactions hold, and
// what other partitions have to hear.
func (p *Partition) Prepare(epoch batch.LeaderEpoch) error {
	p.work.Lock()
	defer p.work.Unlock()
	if err := p.inService(); err != nil {
		return err
	}
	p.mu.Lock()
	agreed := p.mu.shared.agreed
	p.mu.Unlock()
	p.resigned.Store(true) // Follow undoes what an error leaves half done.
	nowDone := batch.Offset(0)
	if s := p.stage.Load(); s != nil {
		err := s.schedule.CatchUp()
		if err == nil {
			err = p.learnUnreleased(s.log)
		}
		if err == nil && agreed.Untold {
			err = p.learnUntold(s.log, agreed.UntoldFrom)
		}
		if err != nil {
			return p.readError(err)
		}
		if nowDone = s.schedule.NowDone(); mutant.On(mutant.DueNowForgotten) {
			nowDone = s.log.End()
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.nowDone, p.mu.shared.wanted = nowDone, agreed
	p.epoch.Store(int32(epoch))
	return nil
}

// Lead lets a partition append, once all are prepared.
func (p *Partition) Lead() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.resigned.Store(false)
	p.leads.Store(true)
	p.milestonesLocked(p.log.End()) // The leader before may not have come to it.
	if p.mu.shared.agreed.Untold {
		p.group.Grown(p.id(), 0)
	}
}

// Retell gives other partitions the commands that the leader before may have kept from them. They
// count from their append on, so no partition delivers what was replaced or cancelled in this one.
// Tell does the rest, and waits for their commit.
func (p *Partition) Retell() error {
	p.mu.Lock()
	var tells []staging.Tell
	for i := range p.mu.untold {
		tells = append(tells, p.mu.untold[i].tells...)
	}
	p.mu.Unlock()
	if len(tells) == 0 {
		return nil
	}
	p.node.WantTelling(p)
	_, err := p.command(tells)
	return err
}

// Deliver lets the schedule of a partition that leads deliver.
func (p *Partition) Deliver() {
	if s := p.stage.Load(); s != nil {
		p.mu.Lock()
		last := p.mu.lastDeliveryMs
		p.mu.Unlock()
		s.schedule.Lead(last)
	}
}

// Resign ends the leadership: nothing is appended after it, and nobody waits any more. Those who
// had appended cannot know what becomes of it. It does not block.
func (p *Partition) Resign() {
	p.mu.Lock()
	led := p.leads.Swap(false)
	if led {
		p.resigned.Store(true)
		if !mutant.On(mutant.LoserKeepsWaiters) {
			p.wakeWaitersLocked()
		}
	}
	p.mu.Unlock()
	if !led {
		return
	}
	if s := p.stage.Load(); s != nil {
		s.schedule.Resign()
	}
	p.failWaiting(p.leadsIn(p.LeaderEpoch()))
}

// Follow makes a partition that has resigned forget what was not committed. The error is
// group.ErrBusy until its jobs have noticed.
func (p *Partition) Follow() error {
	if !p.resigned.Load() || p.closed.Load() {
		return nil
	}
	if !p.telling.TryLock() {
		return group.ErrBusy
	}
	defer p.telling.Unlock()
	if !p.work.TryLock() {
		return group.ErrBusy
	}
	defer p.work.Unlock()
	committed := p.highWatermarks()
	p.mu.Lock()
	p.mu.arriving, p.mu.sizes, p.mu.untold = progress.Arriving{}, progress.Sizes{}, nil
	p.mu.doubted, p.mu.milestones = doubted{}, slices.Clone(p.mu.shared.agreed.Milestones)
	window := p.mu.window
	p.mu.Unlock()
	if !mutant.On(mutant.LoserKeepsIDs) {
		p.ids.Cut(dedup.Ends(committed))
	}
	r, err := p.beginReplay(false)
	if err == nil && !p.hasSnapshotFor(r) {
		err = p.lostSnapshot()
	}
	if err == nil {
		err = p.followAnew(r, committed, true)
	}
	if err != nil {
		return p.readError(err)
	}
	if mutant.On(mutant.LoserKeepsWindow) {
		p.mu.window, p.following.replay.Window = window, window
	}
	p.resigned.Store(false)
	return nil
}

// uncommitted says why a wait for a commit has ended without it.
func (p *Partition) uncommitted() error {
	if err := p.servesIn(p.LeaderEpoch()); err != nil {
		return err
	}
	return fmt.Errorf("%w: the group of partition %s has not committed it yet; ask again", ErrStorage,
		p.Name())
}

// highWatermarks returns those of both logs.
func (p *Partition) highWatermarks() group.Ends { return p.marks().HighWatermarks }

// awaitCommit waits until the group of a leader has committed both logs up to there.
func (p *Partition) awaitCommit(ends group.Ends, quit <-chan struct{}) (bool, error) {
	return p.await(quit, func() bool {
		return group.Ends(p.marksLocked().HighWatermarks).Covers(ends)
	})
}

// position returns both ends of a leader, and its bounds, as they are at one moment.
func (p *Partition) position() group.Position {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &p.mu.shared
	if !p.leads.Load() { // A group adopts what a single node has left.
		s.wanted.Start = p.log.Start()
	}
	s.wanted.UntoldFrom = p.owedFromLocked()
	s.wanted.Untold = s.wanted.UntoldFrom != staging.NoneOpen
	if !mutant.On(mutant.MilestonesUnshared) {
		s.wanted.Milestones = p.mu.milestones
		s.wanted.AppendedBy = p.appendedByLocked(s.wanted.AppendedBy)
	}
	var room [64]byte
	if text := s.wanted.Append(room[:0]); string(text) != s.wantedText {
		s.wantedText = string(text)
	}
	return group.Position{Ends: p.endsLocked(), Bounds: s.wantedText}
}

// idLeewayMs is by how much longer a message id may count on a replica that has got it late. The
// bounds of a partition with ids change that often.
const idLeewayMs = 1000

// appendedByLocked returns a time by which all message ids were appended: before, if that will do.
func (p *Partition) appendedByLocked(before clock.UnixMs) clock.UnixMs {
	if p.mu.idsFrom[progress.Visible] == producers.NoIDs {
		return 0
	}
	if now := max(clock.ToMs(p.node.Clock.Now()), p.ids.Stats().LatestMs); now > before {
		return now + idLeewayMs
	}
	return before
}

// want changes the bounds of a leader, unless its epoch is over.
func (p *Partition) want(epoch batch.LeaderEpoch, change func(b *bounds.Bounds)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.refusalInLocked(epoch); err != nil {
		return err
	}
	change(&p.mu.shared.wanted)
	p.shareLocked()
	return nil
}

// shareLocked asks for a mark with other bounds.
func (p *Partition) shareLocked() {
	if p.isReplica() && p.leads.Load() {
		p.group.Grown(p.id(), 0)
	}
}

// agreed returns the bounds that are committed.
func (p *Partition) agreed() bounds.Bounds {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.shared.agreed
}

// agreeLocked takes bounds that are committed. After a start they may be older than some that it
// has acted on.
func (p *Partition) agreeLocked(text string) error {
	s := &p.mu.shared
	if text == s.agreedText {
		return nil
	}
	b, err := bounds.Read([]byte(text))
	if err != nil {
		return fmt.Errorf("partition %s: %w", p.Name(), err)
	}
	s.agreed, s.agreedText = b, text
	p.agreedStart.Store(int64(b.Start))
	p.wakeWaitersLocked()
	if !p.leads.Load() && b.Start > p.log.Start() {
		p.node.WantCheckpoint(p)
	}
	return nil
}

// commitAsLeader moves both high watermarks: the partition log's first, so that nobody finds a
// cancel committed and not the delivery that came before it.
func (p *Partition) commitAsLeader(at group.Position) error {
	p.mu.Lock()
	err := p.agreeLocked(at.Bounds)
	reached := p.advanceLocked(progress.Visible, at.Ends[progress.Visible])
	reached = append(reached, p.advanceLocked(progress.Staging, at.Ends[progress.Staging])...)
	p.mu.Unlock()
	p.announce(progress.Visible, reached)
	return err
}

// errUnproven means that a replica may not drop anything yet. It passes.
var errUnproven = errors.New("the group has not committed it yet")

// unlessUnproven is for jobs that come back by themselves.
func unlessUnproven(err error) error {
	if errors.Is(err, errUnproven) {
		return nil
	}
	return err
}

// proveOwned comes before a replica drops bytes. It writes a producer snapshot of all that is
// committed, with the schedule followed that far. A start knows an older commit than this life
// does; but it derives everything from the snapshot on, where the settlements and record states are
// that stand for what was dropped. The caller holds work.
func (p *Partition) proveOwned(quit <-chan struct{}, upTo group.Ends) error {
	if mutant.On(mutant.DropUnproven) {
		return nil
	}
	if err := p.checkpointOwned(quit); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !group.Ends(p.mu.checkpointedEnds).Covers(upTo) {
		return errUnproven
	}
	return nil
}

// hasSnapshotFor says whether a replay begins where the logs still have everything.
func (p *Partition) hasSnapshotFor(r *producers.Replay) bool {
	return group.Ends(r.Snapshot.Ends).Covers(p.droppedBelow())
}

// droppedBelow returns the offsets below which the logs may have lost what was appended.
func (p *Partition) droppedBelow() (ends group.Ends) {
	for kind, l := range p.logs() {
		if l != nil {
			ends[kind] = max(l.Start(), l.GapsBelow())
		}
	}
	return ends
}
