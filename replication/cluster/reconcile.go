package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/scrub"
)

// This file makes the local Raft members and partitions match the metadata. An image is one
// immutable version of the metadata. A disk incarnation is the unique number that the metadata
// assigns to a data directory. A member that is rebuilt on the same disk gets a new incarnation of
// its own.

// reconcileState is the state of the reconciler, the loop that applies metadata images.
type reconcileState struct {
	failed error // error of the last attempt, which will be retried
	// desired is the membership that was last passed to each Raft group.
	desired map[*runner]string
	// sourceRaftLogs holds the Raft logs of former groups until their successors are open.
	sourceRaftLogs map[metadata.ReplicaGroupID]*raftgroup.SourceRaftLog
}

// Open creates the members that the store's image assigns to this broker, lets the host open their
// partitions, and then opens the Raft groups.
func (b *Broker) Open(
	node *partition.Node, store *metadata.Store, host Host, cleanShutdown bool,
) error {
	b.node, b.store, b.host, b.disk.CleanShutdown = node, store, host, cleanShutdown
	b.stalls = vfs.TimerOf(node.FS)
	c := &metadataMember{store: store, onApplied: b.onApplied}
	c.node, c.host, c.onStatus = node, c, b.triggerHeartbeat
	c.onImage = func() {
		b.reconciler.signal()
		b.notifyChanged()
	}
	b.meta, b.reconciling.desired = c, map[*runner]string{}
	b.reconciling.sourceRaftLogs = map[metadata.ReplicaGroupID]*raftgroup.SourceRaftLog{}
	b.serveRecovery()
	image, self := store.Image(), b.identity()
	o := b.groupOptions(metadata.MetadataGroup, image,
		metadata.Member{Node: self.Node, Incarnation: self.Incarnation})
	if err := c.open(b.disk, raftLogDir(metadata.MetadataGroup, 0), b.o.Limits, o); err != nil {
		return err
	}
	err := b.applyImage(image, true)
	b.disk.CleanShutdown = false
	if log.IsReadError(err) {
		b.reconciling.failed, err = err, nil // Retry later, and start the other Raft groups now.
	}
	return err
}

func raftLogDir(id metadata.ReplicaGroupID, rebuild metadata.DiskIncarnation) string {
	return datadir.Groups + "/" + datadir.WithIncarnation(fmt.Sprint(id), rebuild)
}

func (b *Broker) groupOptions(
	id metadata.ReplicaGroupID, image *metadata.Image, self metadata.Member,
) raftgroup.Options {
	o := raftgroup.Options{
		ID: topology.MemberID(self), Transport: transport{b, id}, PreferLeaders: true,
		Replaces:      b.supersedes,
		MuteClockLog:  id != metadata.MetadataGroup,
		Logger:        b.o.Logger.With(zap.Uint32("group", uint32(id))),
		IsGone:        func(peer raftgroup.MemberID) bool { return b.isGone(id, peer) },
		CheckPosition: checkPosition, Throttle: b.throttleOf(id),
		PrepareTransfer: func(term raftgroup.Term) bool {
			hook := b.transferHook.Load()
			return hook == nil || (*hook)(id, term)
		},
	}
	g := image.ReplicaGroup(id)
	if g == nil {
		return o
	}
	if slices.Contains(g.InitialMembers, self) {
		o.InitialVoters = topology.MemberIDs(g.InitialMembers)
	}
	if len(o.InitialVoters) == 1 {
		o.AdoptsAt = raftgroup.Term(g.AdoptTerm)
	}
	return o
}

// reconcile applies the store's latest image and retries failed work. While the broker runs, no
// other goroutine opens or closes partitions and members.
func (b *Broker) reconcile() {
	if err := b.reopenMetadata(); err != nil {
		b.node.OnFailure(err)
		return
	}
	image, prevErr := b.store.Image(), b.reconciling.failed
	if image != b.applied.Load() || prevErr != nil || b.hasMemberToReopen() {
		b.reconciling.failed = b.applyImage(image, prevErr != nil)
	}
	switch err := b.reconciling.failed; {
	case err != nil && !partition.IsTransient(err):
		b.node.OnFailure(err)
	case err != nil && prevErr == nil:
		b.o.Logger.Warn("partitions cannot be opened because disk space or file descriptors have run "+
			"out, or reads fail; their replica groups continue without this broker", zap.Error(err))
	}
	b.finishRecovery(b.applied.Load())
	b.meta.AddToCommit()
	if err := b.store.MaybeSnapshot(); err != nil {
		b.o.Logger.Warn("cannot write a metadata snapshot; the metadata log is not truncated",
			zap.Error(err))
	}
}

// applyImage brings members and partitions in line with image, as far as errors allow.
func (b *Broker) applyImage(image *metadata.Image, isAll bool) error {
	hasChanged, err := b.makeMembers(image)
	if err != nil {
		return err
	}
	err = b.host.ApplyImage(image, isAll || hasChanged)
	if err != nil && !b.isOpen.Load() && !log.IsReadError(err) {
		return err // At startup, a Raft group would treat a missing partition as lost.
	}
	errs := []error{err}
	for _, g := range image.ReplicaGroups() {
		m := b.Member(g.ID)
		if m != nil {
			m.setNextID(image.NextPartition())
			errs = append(errs, b.openMember(m, g, image))
		}
		if r := b.runnerOf(g.ID); r != nil && r.Group() != nil {
			errs = append(errs, b.setMembership(r, g, image))
		}
	}
	if isAll || hasChanged {
		errs = append(errs, b.removeUnlistedRaftLogs(image))
		b.dropSourceRaftLogs()
	}
	b.applyFailed.Store(err != nil)
	b.applied.Store(image)
	b.maintainer.signal()
	b.triggerHeartbeat()
	return errors.Join(errs...)
}

// makeMembers creates a Member for each Raft group that image assigns to this broker. It closes
// members that have left, have been replaced or must be reopened, and reports whether any member
// has changed.
func (b *Broker) makeMembers(image *metadata.Image) (hasChanged bool, err error) {
	self := b.identity()
	if why := topology.BanReason(image, b.member()); why != "" {
		return false, fmt.Errorf("%w: %s", ErrRefused, why)
	}
	members := maps.Clone(*b.members.Load())
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if _, ok := b.ownMember(image.ReplicaGroup(id)); !ok {
			delete(b.reconciling.desired, &members[id].runner)
			err, hasChanged = errors.Join(err, members[id].Close()), true
			b.keepSourceRaftLog(members[id])
			delete(members, id)
		}
	}
	for _, g := range image.ReplicaGroups() {
		own, ok := b.ownMember(g)
		old := members[g.ID]
		if !ok || g.ID == metadata.MetadataGroup ||
			old != nil && old.self == own && !old.repair.reopens.Load() {
			continue
		}
		m := NewMember(b.node)
		m.rack, m.view = b.o.Rack, b.View
		m.id = g.ID
		if slices.Contains(g.Origin.Successors(), own) {
			m.origin = g.Origin
		}
		if old != nil {
			delete(b.reconciling.desired, &old.runner)
			err = errors.Join(err, m.replace(old, own))
		}
		m.self, m.onStatus = own, b.triggerHeartbeat
		if own.Incarnation != self.Incarnation {
			m.rebuild = own.Incarnation
		}
		members[g.ID], hasChanged = m, true
	}
	b.members.Store(&members)
	return hasChanged, err
}

// ownMember returns the member that this disk has in g, which is nil for a deleted Raft group.
func (b *Broker) ownMember(g *metadata.ReplicaGroup) (own metadata.Member, ok bool) {
	if g != nil {
		own, ok = g.ReplicaOn(b.o.Node)
	}
	// An image that predates this disk's registration lists the previous incarnation.
	return own, ok && own.Incarnation >= b.identity().Incarnation
}

// openMember opens a member's Raft group, unless it is open or still waits for a partition.
func (b *Broker) openMember(m *Member, g *metadata.ReplicaGroup, image *metadata.Image) error {
	if m.Group() != nil || m.awaitsPartition() {
		return nil
	}
	if err := b.removeOldRaftLogs(g.ID, m.rebuild); err != nil {
		return err
	}
	dir, o := raftLogDir(g.ID, m.rebuild), b.groupOptions(g.ID, image, m.self)
	if err := b.checkRaftLog(g, dir); err != nil {
		return err
	}
	b.addInheritance(&o, m, image)
	addRestoredLogs(&o, m, g)
	// A member that is reopened after a repair may have entries in the commit journal, so its Raft
	// log must not be replaced.
	o.SurvivesCorruptLog = !m.repair.isVerified.Load()
	raftLog := replicaLog{Stored: log.StoredIn(b.disk.FS, b.disk.FS.PathJoin(b.disk.Dir, dir))}
	o.HasBadSector = slices.ContainsFunc(b.failuresIn(raftLog), scrub.ReadFailure.IsPermanent)
	o.Disks = memberDisks{b, m}
	if err := m.Open(b.disk, dir, b.o.Limits, o); err != nil {
		return err
	}
	// Repeat until the value is stable, because Serve or Leave may run concurrently.
	for prev := !b.isNotServing(g.ID); prev != b.isNotServing(g.ID); {
		prev = b.isNotServing(g.ID)
		m.Group().SetNotServing(prev)
	}
	if b.isOpen.Load() {
		m.Start()
	}
	return nil
}

// removeOldRaftLogs removes the Raft logs of members that were rebuilt on this disk.
func (b *Broker) removeOldRaftLogs(
	id metadata.ReplicaGroupID, rebuild metadata.DiskIncarnation,
) error {
	if rebuild == 0 {
		return nil
	}
	dir := b.disk.FS.PathJoin(b.disk.Dir, datadir.Groups)
	names, err := b.disk.FS.List(dir)
	for _, name := range names {
		if datadir.WithoutIncarnation(name) == fmt.Sprint(id) && datadir.IncarnationOf(name) < rebuild {
			err = errors.Join(err, b.disk.FS.RemoveAll(b.disk.FS.PathJoin(dir, name)))
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// KnowsDir reports whether image has issued the incarnation of a partition's or Raft log's
// directory. An older image does not list that member, which is no proof that it has left.
func (b *Broker) KnowsDir(image *metadata.Image, name string) bool {
	return max(datadir.IncarnationOf(name), b.identity().Incarnation) < image.NextIncarnation()
}

// removeUnlistedRaftLogs removes the Raft logs of the groups that this broker has left, and of
// deleted groups.
func (b *Broker) removeUnlistedRaftLogs(image *metadata.Image) error {
	if !image.IsRaised() {
		return nil
	}
	dir := b.disk.FS.PathJoin(b.disk.Dir, datadir.Groups)
	names, err := b.disk.FS.List(dir)
	for _, name := range names {
		number, parseErr := strconv.ParseUint(datadir.WithoutIncarnation(name), 10, 32)
		id := metadata.ReplicaGroupID(number)
		if parseErr == nil && id < image.NextReplicaGroup() && b.runnerOf(id) == nil &&
			!b.awaitsSuccessor(id) && b.KnowsDir(image, name) {
			err = errors.Join(err, b.disk.FS.RemoveAll(b.disk.FS.PathJoin(dir, name)))
		}
	}
	if err != nil {
		return fmt.Errorf("%w: remove the Raft logs of former replicas: %v", partition.ErrStorage,
			err.Error())
	}
	return nil
}

// setMembership passes the desired membership to a Raft group if it has changed.
func (b *Broker) setMembership(r *runner, g *metadata.ReplicaGroup, image *metadata.Image) error {
	desired := topology.DesiredMembership(image, g)
	text := fmt.Sprint(desired)
	if b.reconciling.desired[r] == text {
		return nil
	}
	b.reconciling.desired[r] = text
	return r.Group().SetMembership(desired)
}
