package groups

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// Coordinator serves all groups. Its methods may be called from any goroutine;
// those that take a reply function call it exactly once, from any goroutine, possibly
// before they return, and never under a lock.
//
// Byte slices of requests are copied where they are kept; those of answers belong to
// the coordinator and must not be changed.
type Coordinator struct {
	o     Options
	env   *env
	count counters
	run   *coordinator.Runtime[*group]
	// open are the transactions of each shard, by partition: set while it loads, from then on owned by
	// whoever holds the shard's lock.
	open []openTransactions
}

// What this package says most often of its frame.
type (
	shard   = coordinator.Shard[*group]
	effects = coordinator.Effects
)

// Open validates the options and starts loading every shard in the background. A shard
// answers ErrCoordinatorLoading until its log is replayed; Ready tells when all are.
func Open(o Options) (*Coordinator, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	c := &Coordinator{o: o, open: make([]openTransactions, o.Partitions)}
	c.env = &env{
		o: &c.o, log: o.Logger.Named("groups"), count: &c.count, newMemberID: newMemberID,
		shareGroupAdded: make(chan struct{}, 1),
	}
	c.run = coordinator.Open(coordinator.Options[*group]{
		Partitions: o.Partitions, OpenLog: o.OpenLog, Moves: o.Moves, Replay: c.replay,
		Check: checkAll, CheckPause: o.OffsetRetentionCheck,
		Memory: o.Memory, WritesMax: o.WritesMax, Clock: o.Clock, Logger: c.env.log,
	})
	return c, nil
}

// checkAll looks for expired offsets, and stores what earlier writes should have.
func checkAll(s *shard, fx *effects) {
	for g := range s.All() {
		g.saveAgain(fx)
		g.expire(fx)
	}
}

// Close answers every waiting request with ErrCoordinatorNotAvailable, stops all timers
// and waits for the goroutines. The logs stay with their owner, and must still answer:
// close the coordinator before them.
func (c *Coordinator) Close() error {
	c.run.Close()
	return nil
}

// Lead loads a shard whose partition this node has begun to lead. Lead, Resign and Close are called
// one at a time.
func (c *Coordinator) Lead(partition int32, log coordinator.LedLog) { c.run.Lead(partition, log) }

// Resign unloads it.
func (c *Coordinator) Resign(partition int32) { c.run.Resign(partition) }

// Ready is closed once every shard is loaded.
func (c *Coordinator) Ready() <-chan struct{} { return c.run.Ready() }

// PartitionFor returns the partition of the offsets topic that holds the group.
func (c *Coordinator) PartitionFor(groupID string) int32 {
	return coordinator.PartitionFor(groupID, c.o.Partitions)
}

// update runs a transition for a group, which is nil if there is none of that id.
func (c *Coordinator) update(
	groupID string, transition func(fx *effects, g *group) error,
) error {
	if err := checkGroupID(groupID); err != nil {
		return err
	}
	return c.run.Update(groupID, transition)
}

func checkGroupID(groupID string) error {
	if groupID == "" || len(groupID) > groupIDBytesMax {
		return fmt.Errorf("group id of %d bytes, allowed are 1 to %d: %w",
			len(groupID), groupIDBytesMax, ErrInvalidGroupID)
	}
	return nil
}

// updateOffsets is update for requests that only concern offsets. Very old clients keep some under
// the empty group id.
func (c *Coordinator) updateOffsets(
	groupID string, transition func(fx *effects, g *group) error,
) error {
	if groupID == "" {
		return c.run.Update(groupID, transition)
	}
	return c.update(groupID, transition)
}

// create makes a group unless there is no memory for a new one. If nothing comes of it, it is
// forgotten again.
func (c *Coordinator) create(fx *effects, id string) (*group, error) {
	g := newGroup(c.env, id, fx.NowMs())
	return g, c.run.Add(fx, g)
}

// Join adds or keeps a member; the answer comes when the rebalance is complete.
func (c *Coordinator) Join(r JoinRequest, reply func(JoinResponse)) {
	refuse := func(err error) {
		reply(JoinResponse{Err: err, Generation: -1, MemberID: r.MemberID})
	}
	if err := c.o.checkJoin(&r); err != nil {
		refuse(err)
		return
	}
	r.InstanceID = ownString(r.InstanceID)
	r.Protocols = ownProtocols(r.Protocols)
	call := &joinCall{JoinRequest: r, reply: reply}
	if err := c.update(r.GroupID, func(fx *effects, g *group) (err error) {
		if g == nil {
			if r.MemberID != "" {
				return ErrUnknownMember
			}
			if g, err = c.create(fx, r.GroupID); err != nil {
				return refuseAs(ErrGroupMaxSizeReached, err)
			}
		}
		g.join(fx, call)
		return nil
	}); err != nil {
		refuse(err)
	}
}

func ownString(s *string) *string {
	if s == nil {
		return nil
	}
	own := strings.Clone(*s)
	return &own
}

// Sync hands out a member's assignment, once the leader has brought it and it is
// durable.
func (c *Coordinator) Sync(r SyncRequest, reply func(SyncResponse)) {
	if err := c.update(r.GroupID, func(fx *effects, g *group) error {
		if g == nil {
			return ErrUnknownMember
		}
		g.sync(fx, &r, reply)
		return nil
	}); err != nil {
		reply(SyncResponse{Err: err})
	}
}

// Heartbeat keeps a member alive and tells it whether it has to join again. While the shard loads,
// all members are taken to be well, as in Kafka: after that they have a session timeout to be heard
// of, and some clients take any other answer for the end of their session.
func (c *Coordinator) Heartbeat(r HeartbeatRequest) error {
	err := c.update(r.GroupID, func(fx *effects, g *group) error {
		if g == nil {
			return ErrUnknownMember
		}
		return g.heartbeat(fx, &r)
	})
	if errors.Is(err, ErrCoordinatorLoading) {
		return nil
	}
	return err
}

// Leave takes members out of their group at once.
func (c *Coordinator) Leave(r LeaveRequest) (resp LeaveResponse) {
	if err := c.update(r.GroupID, func(fx *effects, g *group) error {
		if g == nil {
			resp = refuseLeave(r.Members, ErrUnknownMember)
			return nil
		}
		resp = g.leave(fx, r.Members)
		return nil
	}); err != nil {
		return LeaveResponse{Err: err}
	}
	return resp
}

// Commit stores offsets and answers when they are durable.
func (c *Coordinator) Commit(r CommitRequest, reply func(CommitResponse)) {
	if err := c.updateOffsets(r.GroupID, func(fx *effects, g *group) (err error) {
		if g == nil {
			if g, err = c.createForCommit(fx, &r); err != nil {
				return err
			}
		}
		return g.commit(fx, &r, reply)
	}); err != nil {
		reply(refuseCommit(&r, err))
	}
}

// createForCommit makes a group for a commit to an unknown one: a client without
// membership may, a member of a generation that is gone may not.
func (c *Coordinator) createForCommit(fx *effects, r *CommitRequest) (*group, error) {
	switch {
	case r.Generation < 0:
		g, err := c.create(fx, r.GroupID)
		return g, refuseAs(ErrCommitTooLarge, err)
	case r.CanTellGroupNotFound:
		return nil, ErrGroupNotFound
	default:
		return nil, ErrIllegalGeneration
	}
}

// Fetch returns committed, durable offsets.
func (c *Coordinator) Fetch(r FetchRequest) (resp FetchResponse) {
	if err := c.run.Confirmed(r.GroupID, func() { resp = c.fetch(r) }); err != nil {
		return FetchResponse{Err: err}
	}
	return resp
}

func (c *Coordinator) fetch(r FetchRequest) (resp FetchResponse) {
	if err := c.updateOffsets(r.GroupID, func(_ *effects, g *group) error {
		if err := g.checkFetch(&r); err != nil {
			return err
		}
		resp = g.fetch(&r)
		return nil
	}); err != nil {
		return FetchResponse{Err: err}
	}
	return resp
}

// List returns the groups that pass the filter, by id. It fails with
// ErrCoordinatorLoading while any shard is still loading.
func (c *Coordinator) List(f ListFilter) ([]Listing, error) {
	var all []Listing
	if err := c.run.UpdateAll(func(_ *effects, g *group) {
		l := Listing{
			GroupID: g.id, ProtocolType: g.protocolType, State: g.stateName(), Type: g.typeName(),
		}
		if f.passes(&l) {
			all = append(all, l)
		}
	}); err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b Listing) int { return strings.Compare(a.GroupID, b.GroupID) })
	return all, nil
}

func (f *ListFilter) passes(l *Listing) bool {
	return holdsFold(f.States, l.State) && holdsFold(f.Types, l.Type)
}

func holdsFold(list []string, s string) bool {
	return len(list) == 0 ||
		slices.ContainsFunc(list, func(e string) bool { return strings.EqualFold(e, s) })
}

// Describe returns a classic group's state, or ErrGroupNotFound.
func (c *Coordinator) Describe(groupID string) (d Description, err error) {
	err = c.run.Update(groupID, func(_ *effects, g *group) error {
		if g == nil || g.consumers != nil || g.shares != nil {
			return fmt.Errorf("group %q: %w", groupID, ErrGroupNotFound)
		}
		d = g.describe()
		return nil
	})
	return d, err
}

// DeleteGroup removes a group without members and its offsets; the answer comes when
// the tombstones are durable. ErrNonEmptyGroup, ErrGroupNotFound.
func (c *Coordinator) DeleteGroup(groupID string, reply func(error)) {
	if err := c.run.Update(groupID, func(fx *effects, g *group) error {
		if err := g.checkDelete(); err != nil {
			return err
		}
		clear(g.pending) // nobody who has an id yet is a member
		g.die(fx, func(fx *effects, err error) { fx.Answer(func() { reply(err) }) })
		return nil
	}); err != nil {
		reply(err)
	}
}

// DeleteOffsets removes committed offsets and answers when that is durable.
// ErrGroupSubscribed for topics the group consumes.
func (c *Coordinator) DeleteOffsets(r DeleteOffsetsRequest, reply func(CommitResponse)) {
	if err := c.update(r.GroupID, func(fx *effects, g *group) error {
		return g.deleteOffsets(fx, &r, reply)
	}); err != nil {
		reply(refuseDelete(&r, err))
	}
}

// ForgetTopic removes the offsets that any group committed for a deleted topic. A zero
// id means every topic of that name. It fails if a shard is not loaded, and does not
// wait for the disk: what a crash brings back, loading or retention removes.
func (c *Coordinator) ForgetTopic(name string, id TopicID) error {
	return c.run.UpdateAll(func(fx *effects, g *group) { g.forgetTopic(fx, name, id) })
}
