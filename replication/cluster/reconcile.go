package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/scrub"
)

// tending is what tend remembers.
type tending struct {
	failed error // it is to be tried again
	wanted map[*runner]string
}

// Open makes the members that the store's image names, has the host open their partitions, and
// opens the groups over those.
func (b *Broker) Open(
	node *partition.Node, store *metadata.Store, host Host, isSettled bool,
) error {
	b.node, b.store, b.host, b.disk.Settled = node, store, host, isSettled
	b.stalls = vfs.TimerOf(node.FS)
	c := &commands{store: store, onApplied: b.applied}
	c.node, c.host, c.onStatus = node, c, b.tell
	c.onImage = func() {
		b.tender.nudge()
		b.announce()
	}
	b.commands, b.tending.wanted = c, map[*runner]string{}
	b.serveRecovery()
	image, self := store.Image(), b.identity()
	o := b.groupOptions(metadata.MetadataGroup, image,
		metadata.Member{Node: self.Node, Life: self.Life})
	if err := c.open(b.disk, ownFolder(metadata.MetadataGroup, 0), b.o.Limits, o); err != nil {
		return err
	}
	err := b.follow(image, true)
	if b.disk.Settled = false; log.IsReadError(err) {
		b.tending.failed, err = err, nil // The other groups start meanwhile.
	}
	return err
}

func ownFolder(id metadata.ReplicaGroupID, renewal metadata.Life) string {
	return datadir.Groups + "/" + datadir.Renewed(fmt.Sprint(id), renewal)
}

func (b *Broker) groupOptions(
	id metadata.ReplicaGroupID, image *metadata.Image, self metadata.Member,
) group.Options {
	o := group.Options{
		ID: memberID(self), Transport: transport{b, id}, Prefers: true, Succeeds: b.supersedes,
		IsQuiet: id != metadata.MetadataGroup, Logger: b.o.Logger.With(zap.Uint32("group", uint32(id))),
		PeerKind:      func(peer group.MemberID) group.PeerKind { return b.peerKind(id, peer) },
		CheckPosition: checkPosition,
		PrepareTransfer: func(term group.Term) bool {
			hook := b.transferHook.Load()
			return hook == nil || (*hook)(id, term)
		},
	}
	g := image.ReplicaGroup(id)
	if g == nil {
		return o
	}
	first := g.First
	if mutant.On(mutant.FirstAsOfNow) {
		first = g.Members
	}
	if slices.Contains(first, self) {
		o.First = memberIDs(first)
	}
	if len(o.First) == 1 {
		o.AdoptsAt = group.Term(g.AdoptsAt)
	}
	return o
}

// tend follows the store's image. It is the only one that opens and closes partitions and members.
func (b *Broker) tend() {
	if err := b.reopenCommands(); err != nil {
		b.node.OnFailure(err)
		return
	}
	image, before := b.store.Image(), b.tending.failed
	if image != b.followed.Load() || before != nil || b.hasMemberToReopen() {
		b.tending.failed = b.follow(image, before != nil)
	}
	switch err := b.tending.failed; {
	case err != nil && !partition.IsTransient(err):
		b.node.OnFailure(err)
	case err != nil && before == nil:
		b.o.Logger.Warn("partitions cannot be opened because disk space or file descriptors have run"+
			" out, or reads fail; their groups go on without this broker meanwhile", zap.Error(err))
	}
	b.finishRecovery(b.followed.Load())
	b.commands.Enlist()
	if err := b.store.Tidy(); err != nil {
		b.o.Logger.Warn("metadata snapshot was not written; the log stays longer", zap.Error(err))
	}
}

// follow makes members and partitions those of an image, as far as it can.
func (b *Broker) follow(image *metadata.Image, isAll bool) error {
	isOther, err := b.makeMembers(image)
	if err != nil {
		return err
	}
	err = b.host.Follow(image, isAll || isOther)
	if err != nil && !b.isOpen.Load() && !log.IsReadError(err) {
		return err // At a start, a group would take a partition that is not there for lost.
	}
	errs := []error{err}
	for _, g := range image.ReplicaGroups() {
		m := b.Member(g.ID)
		if m != nil {
			m.know(image.NextPartition())
			errs = append(errs, b.openMember(m, g, image))
		}
		if r := b.runnerOf(g.ID); r != nil && r.Group() != nil {
			errs = append(errs, b.want(r, g, image))
		}
	}
	b.isUntidy.Store(err != nil)
	b.followed.Store(image)
	b.steerer.nudge()
	b.tell()
	return errors.Join(errs...)
}

// makeMembers gives the broker a member for each group that names it, and says whether one is new.
// A member that has been replaced is closed, and so is one that is to be opened again.
func (b *Broker) makeMembers(image *metadata.Image) (isOther bool, err error) {
	self := b.identity()
	if why := banOf(image, b.member()); why != "" {
		return false, fmt.Errorf("%w: %s", ErrRefused, why)
	}
	members := maps.Clone(*b.members.Load())
	for _, g := range image.ReplicaGroups() {
		own, ok := g.MemberOn(self.Node)
		old := members[g.ID]
		// An image from before this disk's admission names the one before it.
		if !ok || own.Life < self.Life || g.ID == metadata.MetadataGroup || old != nil &&
			old.self == own && !old.healing.reopens.Load() {
			continue
		}
		m := NewMember(b.node)
		if old != nil {
			delete(b.tending.wanted, &old.runner)
			err = errors.Join(err, m.succeed(old, own))
		}
		if m.self, m.onStatus = own, b.tell; own.Life != self.Life {
			m.renewal = own.Life
		}
		members[g.ID], isOther = m, true
	}
	b.members.Store(&members)
	return isOther, err
}

// openMember opens a member's group, unless it is open.
func (b *Broker) openMember(m *Member, g *metadata.ReplicaGroup, image *metadata.Image) error {
	if m.Group() != nil || m.awaitsPartition() {
		return nil
	}
	if err := b.removeEarlierLives(g.ID, m.renewal); err != nil {
		return err
	}
	folder, o := ownFolder(g.ID, m.renewal), b.groupOptions(g.ID, image, m.self)
	// Only a member that is opened again after a repair has been open in this process.
	o.SurvivesCorruptLog = !m.healing.isVerified.Load()
	raftLog := replicaLog{Stored: log.StoredIn(b.disk.FS, b.disk.FS.PathJoin(b.disk.Dir, folder))}
	o.HasBadSector = slices.ContainsFunc(b.failuresIn(raftLog), scrub.ReadFailure.IsLasting)
	if err := m.Open(b.disk, folder, b.o.Limits, o); err != nil {
		return err
	}
	// Twice, for Serve or Leave may come in between.
	for was := !b.isAside(g.ID); was != b.isAside(g.ID); {
		was = b.isAside(g.ID)
		m.Group().StandAside(was)
	}
	if b.isOpen.Load() {
		m.Start()
	}
	return nil
}

// removeEarlierLives removes the own logs of members that were replaced on this disk.
func (b *Broker) removeEarlierLives(id metadata.ReplicaGroupID, renewal metadata.Life) error {
	if renewal == 0 {
		return nil
	}
	dir := b.disk.FS.PathJoin(b.disk.Dir, datadir.Groups)
	names, err := b.disk.FS.List(dir)
	for _, name := range names {
		stem := datadir.WithoutLife(name)
		if stem == fmt.Sprint(id) && name != datadir.Renewed(stem, renewal) {
			err = errors.Join(err, b.disk.FS.RemoveAll(b.disk.FS.PathJoin(dir, name)))
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// want tells a group which members it should have, if that has changed.
func (b *Broker) want(r *runner, g *metadata.ReplicaGroup, image *metadata.Image) error {
	var learners []group.MemberID
	if g.ID == metadata.MetadataGroup {
		for _, known := range image.Brokers() {
			learners = append(learners, memberID(known.Member()))
		}
	}
	text := fmt.Sprint(g.Members, learners)
	if b.tending.wanted[r] == text {
		return nil
	}
	b.tending.wanted[r] = text
	return r.Group().Want(memberIDs(g.Members), learners...)
}
