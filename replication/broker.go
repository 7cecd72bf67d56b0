package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/index"
)

// In a cluster, a request never opens or closes a partition directly. The metadata Raft group
// commits the change, and every broker then applies the new image, including the broker that
// received the request.

// Broker returns the node's cluster component, or nil on a single node.
func (m *Manager) Broker() *cluster.Broker { return m.broker }

// Peers reaches all nodes, also if this is the only one.
func (m *Manager) Peers() *cluster.Peers { return m.peers }

// knowsConfigs reports whether the topic configs are current. A restarted broker may have missed
// config changes, so it must not delete any data until it has caught up.
func (m *Manager) knowsConfigs() bool { return m.broker == nil || m.broker.Serves() }

// checkMembership rejects periodic fsync mode on a broker. It also refuses to open a broker's data
// directory as a single node, because the tails of its logs may be uncommitted, and the other
// replicas may have advanced.
func (m *Manager) checkMembership() error {
	if err := datadir.CheckIdentityExists(m.o.FS, m.o.DataDir); err != nil {
		return err
	}
	if m.broker != nil {
		if m.o.FsyncMode == log.Periodic {
			return errors.New("a broker in a cluster must sync writes before it acknowledges them; use an " +
				"fsync mode other than periodic")
		}
		return nil
	}
	path := m.o.FS.PathJoin(m.o.DataDir, datadir.Broker)
	_, err := m.o.FS.Stat(path)
	if err == nil {
		return fmt.Errorf("%w: %s belongs to a broker of a cluster; start it with its --peer-addr",
			ErrOtherNode, m.o.DataDir)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("stat %s: %w", path, err)
	}
	return nil
}

func (m *Manager) disk() cluster.Disk {
	return cluster.Disk{
		FS: m.o.FS, Dir: m.o.DataDir, CleanShutdown: m.cleanShutdown, Scrub: m.scrubber,
	}
}

// corruptionOf returns an ErrCorrupt error if offline means that the replica's data is corrupt or
// missing, and otherwise nil. Other errors must not be reported to the Raft group, which would
// consider the replica lost and have the member replaced.
func corruptionOf(offline error) error {
	is := func(target error) bool { return errors.Is(offline, target) }
	if is(log.ErrCorrupt) || is(datadir.ErrInconsistent) || is(fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", log.ErrCorrupt, offline)
	}
	return nil
}

// joinCluster joins an existing cluster or bootstraps a new one. A bootstrap keeps any data that
// the node has written as a single node.
func (m *Manager) joinCluster(ctx context.Context) error {
	entry, err := m.broker.Join(ctx, m.disk(), m.has(datadir.Metadata))
	if err == nil && entry == cluster.MustBootstrap && m.has(datadir.Metadata) {
		err = m.checkpointAsSingleNode()
	}
	if err != nil || entry != cluster.MustBootstrap && !m.broker.IsBootstrapping(m.isPastBootstrap()) {
		return err
	}
	if m.broker.HasFoundItsCluster() {
		return fmt.Errorf("%w: %s is missing, although this broker has created its cluster. Finish the "+
			"copy or put the original back. If it is lost, start with an empty data directory",
			cluster.ErrRefused, m.o.FS.PathJoin(m.o.DataDir, datadir.Groups))
	}
	store, err := metadata.OpenStore(m.storeOptions(false))
	if err != nil {
		return err
	}
	return errors.Join(m.broker.Bootstrap(store), store.Close())
}

// adviseBroker adds the remedy for a broker to a corruption error that prevents startup. The errors
// of the lower layers give the remedy for a single node. That remedy still applies if the directory
// has no broker identity file yet.
func (m *Manager) adviseBroker(err error) error {
	const advice = "empty data directory"
	isCorrupt := errors.Is(err, log.ErrCorrupt) || errors.Is(err, journal.ErrCorrupt) ||
		errors.Is(err, metadata.ErrCorruptSnapshot)
	if m.broker == nil || !isCorrupt || strings.Contains(err.Error(), advice) {
		return err
	}
	if _, statErr := m.o.FS.Stat(m.o.FS.PathJoin(m.o.DataDir, datadir.Broker)); statErr != nil {
		return err
	}
	return fmt.Errorf("%w; but this is a broker: if other brokers have replicas, do not restore a "+
		"backup or an old copy; move the directory away and start with an %s, which is rebuilt from "+
		"them. If files were only moved or replaced, put the originals back instead", err, advice)
}

// adviseFormat adds the remedy to an error about the file FORMAT of a broker. That file has no
// checksum, so a flipped bit looks like another version.
func adviseFormat(o *Options, err error) error {
	isOfFormat := errors.Is(err, log.ErrFormatUnknown) || errors.Is(err, log.ErrFormatNewer)
	if o.Broker == nil || !isOfFormat {
		return err
	}
	if _, statErr := datadir.ReadIdentity(o.FS,
		o.FS.PathJoin(o.DataDir, datadir.Broker)); statErr == nil {
		return fmt.Errorf("%w; if no newer chronos has used this broker's directory, FORMAT is corrupt:"+
			" replace its content with the line %q", err, log.Format)
	}
	_, statErr := o.FS.Stat(o.FS.PathJoin(o.DataDir, datadir.Metadata))
	if errors.Is(statErr, fs.ErrNotExist) {
		return fmt.Errorf("%w; it has no metadata, so start this broker with an empty directory", err)
	}
	return err
}

// checkpointAsSingleNode opens and closes the directory as a single node. Afterwards all logs are
// durable, and each partition has a producer snapshot that covers them, as a replica requires.
func (m *Manager) checkpointAsSingleNode() error {
	single := &Manager{o: m.o, reads: m.reads}
	single.o.Broker, single.o.ScrubInterval = nil, 0
	err := single.open(context.Background())
	if offline := single.OfflinePartitions(); err == nil && offline.Count > 0 {
		err = fmt.Errorf("%w: %d partitions are offline (%s); restore them or delete their topics "+
			"before this node bootstraps a cluster", cluster.ErrRefused, offline.Count,
			strings.Join(offline.Names,
				", "))
	}
	if err = errors.Join(err, single.Close()); err == nil {
		m.inventory, err = inventory.Read(m.o.FS, m.o.DataDir, m.o.Logger)
	}
	return err
}

// host adapts a Manager to the cluster.Host interface.
type host struct {
	*Manager
	purged map[metadata.TopicID]bool // deleted topics whose files have been removed
}

// Siblings implements cluster.Host.
func (h *host) Siblings(id metadata.TopicID, g metadata.ReplicaGroupID) (*partition.Siblings, int) {
	member := h.broker.Member(g)
	h.mu.RLock()
	defer h.mu.RUnlock()
	slots := h.mu.slots[id]
	if i := slices.IndexFunc(slots, func(s slot) bool { return s.member == member }); i >= 0 {
		return slots[i].siblings, len(slots)
	}
	return nil, len(slots)
}

// hasForcedRecovery reports whether a Raft group may have gone back to older logs. Linking the
// siblings again drops the marks that they know of the longer logs.
func hasForcedRecovery(old, image *metadata.Image) bool {
	return slices.ContainsFunc(image.ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
		was := old.ReplicaGroup(g.ID)
		return was != nil && was.AdoptTerm != g.AdoptTerm
	})
}

// ApplyImage implements cluster.Host.
func (h *host) ApplyImage(image *metadata.Image, isAll bool) error {
	h.noteMetadata()
	h.followRestore(image) // A new broker learns of the restore together with its first partitions.
	h.incoming.Follow(image.Incoming())
	old := h.Image()
	isAll = isAll || !maps.Equal(old.Defaults(), image.Defaults()) ||
		!maps.Equal(old.InheritedDefaults(), image.InheritedDefaults()) || old.Level() != image.Level() ||
		hasForcedRecovery(old, image)
	var topics []*metadata.Topic
	for t := range image.EachTopic() {
		if isAll || old.TopicByID(t.ID) != t {
			topics = append(topics, t)
		}
	}
	slices.SortFunc(topics, byAge)
	hasClosed := h.closeDeparted(topics)
	slots, todo := make([][]slot, len(topics)), []openTask(nil)
	for i, t := range topics {
		slots[i], todo = h.planSlots(t, todo)
	}
	err := h.makeReplicaDirs(todo)
	if err != nil {
		for _, o := range todo {
			h.markOpenFailed(o, fmt.Errorf("%w: %v", partition.ErrStorage, err.Error()))
		}
	} else {
		h.openSlots(todo)
	}
	for _, o := range todo {
		if s := o.slot; s.offline != nil && (s.needsReopen() || corruptionOf(s.offline) == nil) {
			if err == nil || partition.IsTransient(err) { // A permanent error takes precedence.
				err = s.offline
			}
		} else if s.offline == nil && h.opened {
			s.partition.Start()
		}
	}
	for i, t := range topics {
		h.linkSiblingsByGroup(t, slots[i])
	}
	removed := h.publish(image, topics, slots)
	for _, t := range topics {
		h.configure(t)
	}
	if hasClosed || isAll {
		err = errors.Join(err, h.removeDeparted(image))
	}
	return errors.Join(err, h.removeDeleted(image, old, removed))
}

// planSlots returns the new slots of a topic, and appends the partitions that must be opened to
// todo. It closes each partition whose Raft group member was replaced, except that a successor
// takes over the partitions of a regroup while they are open.
func (h *host) planSlots(t *metadata.Topic, todo []openTask) ([]slot, []openTask) {
	slots := make([]slot, len(t.Partitions))
	h.mu.RLock()
	copy(slots, h.mu.slots[t.ID])
	h.mu.RUnlock()
	siblings := map[*cluster.Member]*partition.Siblings{}
	for i := range slots {
		s, member := &slots[i], h.broker.Member(t.Partitions[i].Group)
		if s.member == member {
			siblings[member] = s.siblings
		}
		if s.member == member && !s.needsReopen() {
			continue
		}
		if siblings[member] == nil {
			siblings[member] = partition.NewGroupSiblings()
		}
		if s.isServed() && member.Succeeds(s.member) {
			s.member, s.siblings = member, siblings[member]
			member.Add(s.partition)
			continue
		}
		if s.partition != nil {
			h.retire(t.ID, int32(i))
			h.closeReplaced(*s, member)
		}
		*s = slot{member: member, siblings: siblings[member], incarnation: member.RebuildIncarnation()}
		todo = append(todo, openTask{t, int32(i), s})
	}
	return slots, todo
}

// closeReplaced closes a partition whose Raft group member is replaced by next. If the replica is
// rebuilt, its files are discarded. Otherwise next reopens the same files, so all data
// in the commit journal must be written back to them first.
func (h *host) closeReplaced(s slot, next *cluster.Member) {
	if !next.IsSuccessor() && next.RebuildIncarnation() != s.member.RebuildIncarnation() {
		h.closeDeleted([]slot{s})
	} else if err := s.partition.Close(); err != nil && s.offline == nil ||
		errors.Is(err, log.ErrFailed) {
		h.fail(err)
	}
}

// retire takes a partition out of service before it is closed.
func (h *host) retire(id metadata.TopicID, index int32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := &h.mu.slots[id][index]; s.isServed() {
		h.mu.retired.retire(id, s.partition)
		*s = slot{}
	}
}

// makeReplicaDirs durably creates the missing partition directories. It also recreates a directory
// that was removed externally, because the log and the Raft group detect the missing data.
func (h *host) makeReplicaDirs(todo []openTask) error {
	if len(todo) == 0 {
		return nil
	}
	if err := h.findInherited(todo); err != nil {
		return err
	}
	var rebuilt []openTask
	for _, o := range todo {
		if o.slot.incarnation != 0 {
			if _, err := h.o.FS.Stat(h.dirOf(o)); errors.Is(err, fs.ErrNotExist) {
				rebuilt = append(rebuilt, o)
			}
		}
	}
	// Remove the old replica's data first. Otherwise a crash could leave the new directory together
	// with index entries of the old replica.
	if err := h.removeFiles(rebuilt); err != nil {
		return err
	}
	for _, o := range todo {
		if err := h.o.FS.MkdirAll(h.dirOf(o), 0o755); err != nil {
			return fmt.Errorf("make %s: %w", h.dirOf(o), err)
		}
	}
	return h.o.FS.SyncDir(h.o.FS.PathJoin(h.o.DataDir, datadir.Topics))
}

// findInherited points the slots of successors to the directories that their partitions already
// have. Those may be named after the member of any former Raft group.
func (h *host) findInherited(todo []openTask) error {
	isInherited := func(o openTask) bool { return o.slot.member.IsSuccessor() }
	if !slices.ContainsFunc(todo, isInherited) {
		return nil
	}
	names, err := h.o.FS.List(h.o.FS.PathJoin(h.o.DataDir, datadir.Topics))
	if err != nil {
		return fmt.Errorf("list the directories of partitions: %w", err)
	}
	present := datadir.Incarnations(names, h.store.Image())
	for _, o := range todo {
		if found, ok := present[datadir.PartitionDir(o.topic.ID, o.index)]; ok && isInherited(o) {
			o.slot.incarnation = found
		}
	}
	return nil
}

// removeFiles removes the index entries of the given partitions, and their directories from all
// disk incarnations that the metadata has issued. The partitions must be closed.
func (h *host) removeFiles(all []openTask) error {
	if len(all) == 0 {
		return nil
	}
	dir := h.o.FS.PathJoin(h.o.DataDir, datadir.Topics)
	names, err := h.o.FS.List(dir)
	errs, toRemove := []error{err}, map[string]bool{}
	for _, o := range all {
		toRemove[datadir.PartitionDir(o.topic.ID, o.index)] = true
		errs = append(errs, h.index.Purge(index.PartitionNumber(o.topic.Partitions[o.index].Number)))
	}
	next := h.store.Image().NextIncarnation()
	for _, name := range names {
		if toRemove[datadir.WithoutIncarnation(name)] && datadir.IncarnationOf(name) < next {
			errs = append(errs, h.o.FS.RemoveAll(h.o.FS.PathJoin(dir, name)))
		}
	}
	return errors.Join(append(errs, h.index.Flush(), h.o.FS.SyncDir(dir))...)
}

// linkSiblingsByGroup links the partitions of a topic that share a Raft group, and gives them
// access to the topic's partitions in other Raft groups.
func (h *host) linkSiblingsByGroup(t *metadata.Topic, slots []slot) {
	done := map[*cluster.Member]bool{nil: true}
	for i, s := range slots {
		if done[s.member] {
			continue
		}
		done[s.member] = true
		own := make([]slot, len(slots))
		for k := range slots {
			if slots[k].member == s.member {
				own[k] = slots[k]
			}
		}
		s.siblings.SetRemote(h.broker.Remote(t, t.Partitions[i].Group))
		linkSiblingsTo(s.siblings, own)
		for _, one := range own {
			if one.partition != nil {
				one.partition.SetSiblings(s.siblings) // They differ only after a regroup.
			}
		}
	}
}

// publish installs a metadata image together with the new slots of the given topics. It returns the
// slots of the topics that the image no longer contains.
func (h *host) publish(
	image *metadata.Image, topics []*metadata.Topic, slots [][]slot,
) map[metadata.TopicID][]slot {
	h.mu.Lock()
	defer h.mu.Unlock()
	removed := map[metadata.TopicID][]slot{}
	for id := range h.mu.slots {
		if image.TopicByID(id) == nil {
			removed[id] = h.forgetLocked(id)
		}
	}
	for i, t := range topics {
		was := h.mu.slots[t.ID]
		if was == nil {
			h.mu.retired.register(t)
		}
		for k := range was {
			if was[k].partition != nil && was[k].partition == slots[i][k].partition {
				slots[i][k].offline = was[k].offline // The partition may have gone offline meanwhile.
			}
		}
		h.mu.slots[t.ID] = slots[i]
	}
	h.image.Store(image)
	return removed
}

// removeDeleted closes the partitions of the topics that have left the image. It then removes the
// files of all deleted topics, including topics that were deleted while this broker was down.
func (h *host) removeDeleted(
	image, old *metadata.Image, removed map[metadata.TopicID][]slot,
) error {
	for id, slots := range removed {
		done := map[*cluster.Member]bool{nil: true}
		for _, s := range slots {
			if !done[s.member] {
				s.member.Delete(old.TopicByID(id).Partitions)
				done[s.member] = true
			}
		}
		h.closeDeleted(slots)
	}
	maps.DeleteFunc(h.purged, func(id metadata.TopicID, _ bool) bool { return !image.IsDeleted(id) })
	deleted := slices.DeleteFunc(image.Deleted(), func(t *metadata.Topic) bool {
		return h.purged[t.ID]
	})
	// A broker with a restored disk may skip from an image that has the topic to an image that no
	// longer lists it as deleted.
	for id := range removed {
		if !image.IsDeleted(id) {
			deleted = append(deleted, old.TopicByID(id))
		}
	}
	slices.SortFunc(deleted, byAge)
	var all []openTask
	for _, t := range deleted {
		for i := range t.Partitions {
			all = append(all, openTask{topic: t, index: int32(i)})
		}
	}
	if err := h.removeFiles(all); err != nil {
		h.o.Logger.Warn("cannot remove the files of deleted topics", zap.Error(err))
		return fmt.Errorf("%w: remove the files of deleted topics: %v", partition.ErrStorage, err.Error())
	}
	for _, t := range deleted {
		h.purged[t.ID] = true
	}
	return nil
}

// changeCluster commits the metadata commands that plan returns, and waits until the brokers have
// applied them.
func (m *Manager) changeCluster(
	ctx context.Context, validateOnly bool, plan func(*metadata.Image) ([]metadata.Command, error),
) error {
	older := m.Image()
	image, err := m.broker.Change(ctx, func(image *metadata.Image) ([]metadata.Command, error) {
		commands, err := plan(image)
		if validateOnly {
			return nil, cmp.Or(err, image.CheckCommands(commands))
		}
		return commands, err
	})
	if err != nil {
		return err
	}
	return m.broker.AwaitPropagation(ctx, older, image)
}
