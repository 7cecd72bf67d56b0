package groups

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// Coordinator serves all groups. It is safe for concurrent use. A method that takes a reply
// function calls it exactly once and without holding a lock. The call may come from any goroutine,
// possibly before the method returns.
//
// The coordinator copies the byte slices that it retains from requests. Callers must not modify the
// byte slices in responses.
type Coordinator struct {
	o     Options
	env   *env
	count counters
	run   *coordinator.Runtime[*group]
	// open holds the open transactions of each shard, indexed by partition. The loader sets an
	// element, and afterwards the shard's lock guards it.
	open []openTransactions
}

// Short names for the types of the coordinator runtime.
type (
	shard   = coordinator.Shard[*group]
	effects = coordinator.Effects
)

// Open validates the options and starts loading all shards in the background. A shard returns
// ErrCoordinatorLoading until its log is replayed. See Ready.
func Open(o Options) (*Coordinator, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	c := &Coordinator{o: o, open: make([]openTransactions, o.Partitions)}
	c.env = &env{
		o: &c.o, log: o.Logger.Named("groups"), count: &c.count, newMemberID: newMemberID,
		shareGroupAdded: task.NewSignal(),
	}
	c.run = coordinator.Open(coordinator.Options[*group]{
		Partitions: o.Partitions, OpenLog: o.OpenLog, Clustered: o.Clustered, Replay: c.replay,
		Check: checkAll, CheckInterval: o.OffsetRetentionCheck,
		Memory: o.Memory, WritesMax: o.WritesMax, Clock: o.Clock, Logger: c.env.log,
	})
	return c, nil
}

// checkAll retries failed writes and expires offsets in all groups of a shard.
func checkAll(s *shard, fx *effects) {
	for g := range s.All() {
		g.retryFailedWrites(fx)
		g.expire(fx)
	}
}

// Close fails all waiting requests with ErrCoordinatorNotAvailable, stops the timers and waits for
// the goroutines. It does not close the logs, which must stay usable until it returns.
func (c *Coordinator) Close() error {
	c.run.Close()
	return nil
}

// Lead loads a shard after this broker has become the leader of its partition. Lead, Resign and
// Close must not be called concurrently.
func (c *Coordinator) Lead(partition int32, log coordinator.LeaderLog) {
	c.run.Lead(partition, log)
}

// Resign unloads a shard after this broker has lost the leadership of its partition.
func (c *Coordinator) Resign(partition int32) { c.run.Resign(partition) }

// Ready is closed once every shard is loaded.
func (c *Coordinator) Ready() <-chan struct{} { return c.run.Ready() }

// PartitionFor returns the partition of the offsets topic that holds the group.
func (c *Coordinator) PartitionFor(groupID string) int32 {
	return coordinator.PartitionFor(groupID, c.o.Partitions)
}

// update validates the group ID and runs transition under the shard's lock. g is nil if the group
// does not exist.
func (c *Coordinator) update(
	groupID string, transition func(fx *effects, g *group) error,
) error {
	return c.updateAs("", groupID, transition)
}

// updateAs is like update, for a request of a principal who may become the group's owner.
func (c *Coordinator) updateAs(
	principal, groupID string, transition func(fx *effects, g *group) error,
) error {
	if err := checkGroupID(groupID); err != nil {
		return err
	}
	return c.run.UpdateAs(principal, groupID, transition)
}

func checkGroupID(groupID string) error {
	if groupID == "" || len(groupID) > groupIDBytesMax {
		return fmt.Errorf("group ID has %d bytes; want 1 to %d: %w",
			len(groupID), groupIDBytesMax, ErrInvalidGroupID)
	}
	return nil
}

// updateOffsets is like updateAs but accepts the empty group ID, under which very old clients
// commit offsets.
func (c *Coordinator) updateOffsets(
	principal, groupID string, transition func(fx *effects, g *group) error,
) error {
	if groupID == "" {
		return c.run.UpdateAs(principal, groupID, transition)
	}
	return c.updateAs(principal, groupID, transition)
}

// create adds a group, or fails at the memory limit. The group is removed again if it holds no
// state at the end of the transition.
func (c *Coordinator) create(fx *effects, id string) (*group, error) {
	g := newGroup(c.env, id, fx.NowMs())
	return g, c.run.Add(fx, g)
}

// Join handles JoinGroup. It replies when the join phase of the rebalance completes.
func (c *Coordinator) Join(r JoinRequest, reply func(JoinResponse)) {
	reject := func(err error) {
		reply(JoinResponse{Err: err, Generation: -1, MemberID: r.MemberID})
	}
	if err := c.o.checkJoin(&r); err != nil {
		reject(err)
		return
	}
	r.InstanceID = cloneString(r.InstanceID)
	r.Protocols = cloneProtocols(r.Protocols)
	call := &joinCall{JoinRequest: r, reply: reply}
	if err := c.updateAs(r.Principal, r.GroupID, func(fx *effects, g *group) (err error) {
		if g == nil {
			if r.MemberID != "" {
				return ErrUnknownMember
			}
			if g, err = c.create(fx, r.GroupID); err != nil {
				return asMemoryError(ErrGroupMaxSizeReached, err)
			}
		}
		g.join(fx, call)
		return nil
	}); err != nil {
		reject(err)
	}
}

func cloneString(s *string) *string {
	if s == nil {
		return nil
	}
	return new(strings.Clone(*s))
}

// Sync handles SyncGroup. It replies with the member's assignment once the leader's assignments are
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

// Heartbeat extends a member's session. Its error tells the member whether to rejoin. As in Kafka,
// every heartbeat succeeds while the shard loads, because some clients treat any error as the end
// of their session. Members get a full session timeout after the load.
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

// Leave handles LeaveGroup, which removes members immediately. If that changes the stored state, it
// replies when the write has completed, so that the next coordinator does not restore the members.
//
// A failed write is an error only if this broker has lost the shard. Otherwise the request
// succeeds, so that members can leave while the disk is full, and the coordinator retries the
// write. If it stops first, the restored members time out.
func (c *Coordinator) Leave(r LeaveRequest, reply func(LeaveResponse)) {
	if err := c.update(r.GroupID, func(fx *effects, g *group) error {
		resp := rejectLeave(r.Members, ErrUnknownMember)
		if g != nil {
			resp = g.leave(fx, r.Members)
		}
		fx.RespondAfterWrites(func(err error) {
			if errors.Is(err, ErrNotCoordinator) {
				resp = LeaveResponse{Err: err}
			}
			reply(resp)
		})
		return nil
	}); err != nil {
		reply(LeaveResponse{Err: err})
	}
}

// Commit handles OffsetCommit. It replies when the offsets are durable.
func (c *Coordinator) Commit(r CommitRequest, reply func(CommitResponse)) {
	if err := c.updateOffsets(r.Principal, r.GroupID, func(fx *effects, g *group) (err error) {
		if g == nil {
			if g, err = c.createForCommit(fx, &r); err != nil {
				return err
			}
		}
		return g.commit(fx, &r, reply)
	}); err != nil {
		reply(commitResponse(&r, err))
	}
}

// createForCommit handles a commit to an unknown group. It creates the group for a client that does
// not use membership, and rejects a commit that names a generation.
func (c *Coordinator) createForCommit(fx *effects, r *CommitRequest) (*group, error) {
	switch {
	case r.Generation < 0:
		g, err := c.create(fx, r.GroupID)
		return g, asMemoryError(ErrCommitTooLarge, err)
	case r.SupportsGroupNotFound:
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
	if err := c.updateOffsets("", r.GroupID, func(_ *effects, g *group) error {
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

// List returns the groups that match the filter, sorted by ID. It fails with ErrCoordinatorLoading
// while any shard is loading.
func (c *Coordinator) List(f ListFilter) ([]Listing, error) {
	var all []Listing
	if err := c.run.UpdateAll(func(_ *effects, g *group) {
		l := Listing{
			GroupID: g.id, ProtocolType: g.protocolType, State: g.stateName(), Type: g.typeName(),
		}
		if f.matches(&l) {
			all = append(all, l)
		}
	}); err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b Listing) int { return strings.Compare(a.GroupID, b.GroupID) })
	return all, nil
}

func (f *ListFilter) matches(l *Listing) bool {
	return matchesFold(f.States, l.State) && matchesFold(f.Types, l.Type)
}

func matchesFold(list []string, s string) bool {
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

// DeleteGroup deletes an empty group and its offsets, and replies when the tombstones are durable.
// Its errors include ErrNonEmptyGroup and ErrGroupNotFound.
func (c *Coordinator) DeleteGroup(groupID string, reply func(error)) {
	if err := c.run.Update(groupID, func(fx *effects, g *group) error {
		if err := g.checkDelete(); err != nil {
			return err
		}
		clear(g.pending) // pending member IDs do not prevent a deletion
		g.delete(fx, func(fx *effects, err error) { fx.Respond(func() { reply(err) }) })
		return nil
	}); err != nil {
		reply(err)
	}
}

// DeleteOffsets deletes committed offsets and replies when the tombstones are durable. Topics that
// the group subscribes to fail with ErrGroupSubscribed.
func (c *Coordinator) DeleteOffsets(r DeleteOffsetsRequest, reply func(CommitResponse)) {
	if err := c.update(r.GroupID, func(fx *effects, g *group) error {
		return g.deleteOffsets(fx, &r, reply)
	}); err != nil {
		reply(deleteResponse(&r, err))
	}
}

// ForgetTopic removes all groups' offsets for a deleted topic. A zero ID matches every topic with
// that name. It fails if a shard is not loaded. It does not wait for the tombstones: if a crash
// loses them, the next load or retention removes the offsets.
func (c *Coordinator) ForgetTopic(name string, id TopicID) error {
	return c.run.UpdateAll(func(fx *effects, g *group) { g.forgetTopic(fx, name, id) })
}
