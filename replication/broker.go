package replication

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/index"
)

// In a cluster nobody opens or closes a partition on a request. A change is decided by the
// metadata's group, and every broker then follows the image, the one that was asked like the
// others.

// Broker returns the node's part in its cluster; nil on a single node.
func (m *Manager) Broker() *cluster.Broker { return m.broker }

// knowsConfigs is false for a broker that may not have heard of changes while it was down: it must
// drop nothing by the old ones.
func (m *Manager) knowsConfigs() bool { return m.broker == nil || m.broker.Serves() }

// enter finds the cluster, or makes one of what a single node has left.
func (m *Manager) enter(ctx context.Context) error {
	has := func(name string) bool {
		_, err := m.o.FS.Stat(m.o.FS.PathJoin(m.o.DataDir, name))
		return !errors.Is(err, fs.ErrNotExist)
	}
	entry, err := m.broker.Enter(ctx, m.disk(), has(datadir.Metadata))
	if err == nil && entry == cluster.Founds && has(datadir.Metadata) {
		err = m.settleSingle()
	}
	if err != nil ||
		entry != cluster.Founds && !m.broker.IsFounding(has(datadir.Groups)) {
		return err
	}
	store, err := metadata.OpenStore(m.storeOptions(false))
	if err != nil {
		return err
	}
	return errors.Join(m.broker.Found(store), store.Close())
}

// adviseBroker adds to damage that stops a start what a broker does about it. The texts below are
// for a single node, whose directory it still is if it has not got as far as to found a cluster.
func (m *Manager) adviseBroker(err error) error {
	const advice = "empty data directory"
	isDamage := errors.Is(err, log.ErrCorrupt) || errors.Is(err, journal.ErrCorrupt) ||
		errors.Is(err, metadata.ErrCorruptSnapshot)
	if m.broker == nil || !isDamage || strings.Contains(err.Error(), advice) {
		return err
	}
	if _, none := m.o.FS.Stat(m.o.FS.PathJoin(m.o.DataDir, datadir.Broker)); none != nil {
		return err
	}
	return fmt.Errorf("%w; but this is a broker: if others have copies, restore nothing, move the"+
		" directory away and start it with an %s, which they fill again", err, advice)
}

// adviseFormat adds the remedy to an error about the file FORMAT of a broker. That file has no
// checksum, so a flipped bit looks like another version.
func adviseFormat(o *Options, err error) error {
	isOfFormat := errors.Is(err, log.ErrFormatUnknown) || errors.Is(err, log.ErrFormatNewer)
	if o.Broker == nil || !isOfFormat {
		return err
	}
	if _, none := datadir.ReadIdentity(o.FS, o.FS.PathJoin(o.DataDir, datadir.Broker)); none == nil {
		return fmt.Errorf("%w; if no newer chronos has used this broker's directory, FORMAT is corrupt:"+
			" replace its content with the line %q", err, log.BrokerFormat)
	}
	_, none := o.FS.Stat(o.FS.PathJoin(o.DataDir, datadir.Metadata))
	if errors.Is(none, fs.ErrNotExist) {
		return fmt.Errorf("%w; it has no metadata, so start this broker with an empty directory", err)
	}
	return err
}

// settleSingle starts and stops the node as the single one that it was. Then all that its logs have
// is durable, and each partition has a producer snapshot of all of it, as a replica needs.
func (m *Manager) settleSingle() error {
	single := &Manager{o: m.o, reads: m.reads}
	single.o.Broker, single.o.ScrubInterval = nil, 0
	err := single.open(context.Background())
	if offline := single.OfflinePartitions(); err == nil && offline.Count > 0 {
		err = fmt.Errorf("%w: %d partitions are offline (%s); restore them or delete their topics before"+
			" this node begins a cluster", cluster.ErrRefused, offline.Count, strings.Join(offline.Names,
			", "))
	}
	return errors.Join(err, single.Close())
}

// host is a Manager as its broker sees it.
type host struct {
	*Manager
	purged map[metadata.TopicID]bool // of the image's deleted topics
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

// Follow implements cluster.Host.
func (h *host) Follow(image *metadata.Image, isAll bool) error {
	old := h.Image()
	isAll = isAll || !maps.Equal(old.Defaults(), image.Defaults())
	var topics []*metadata.Topic
	for t := range image.EachTopic() {
		if isAll || old.TopicByID(t.ID) != t {
			topics = append(topics, t)
		}
	}
	slices.SortFunc(topics, byAge)
	slots, todo := make([][]slot, len(topics)), []opening(nil)
	for i, t := range topics {
		slots[i], todo = h.planSlots(t, todo)
	}
	err := h.makeReplicaFolders(todo)
	if err != nil {
		for _, o := range todo {
			h.lack(o, fmt.Errorf("%w: %v", partition.ErrStorage, err.Error()))
		}
	} else {
		h.openSlots(todo)
	}
	for _, o := range todo {
		if s := o.slot; s.offline != nil && (s.isMissing() || damageOf(s.offline) == nil) {
			if err == nil || partition.IsTransient(err) { // The worst one counts.
				err = s.offline
			}
		} else if s.offline == nil && h.opened {
			s.partition.Start()
		}
	}
	for i, t := range topics {
		h.introduceInGroups(t, slots[i])
	}
	gone := h.show(image, topics, slots)
	for _, t := range topics {
		h.configure(t)
	}
	return errors.Join(err, h.removeDeleted(image, old, gone))
}

// planSlots returns the slots of a topic, and adds those to todo that are to be opened. A partition
// whose member was replaced is closed.
func (h *host) planSlots(t *metadata.Topic, todo []opening) ([]slot, []opening) {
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
		if s.member == member && !s.isMissing() {
			continue
		}
		if s.partition != nil {
			h.retire(t.ID, int32(i))
			h.closeReplaced(*s, member)
		}
		if siblings[member] == nil {
			siblings[member] = partition.NewGroupSiblings()
		}
		*s = slot{member: member, siblings: siblings[member]}
		todo = append(todo, opening{t, int32(i), s})
	}
	return slots, todo
}

// closeReplaced closes a partition whose member another one replaces. A later life drops the files.
// The same life opens them again, so they must have all that the commit journal has.
func (h *host) closeReplaced(s slot, next *cluster.Member) {
	if next == nil || next.Renewal() != s.member.Renewal() {
		h.closeDeleted([]slot{s})
	} else if err := s.partition.Close(); err != nil && s.offline == nil ||
		errors.Is(err, log.ErrFailed) {
		h.fail(err)
	}
}

// retire takes a partition out of service that is to be closed.
func (h *host) retire(id metadata.TopicID, index int32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := &h.mu.slots[id][index]; s.isServed() {
		h.mu.retired.retire(id, s.partition)
		*s = slot{}
	}
}

// makeReplicaFolders makes those that are not there, durably. One that somebody has taken away is
// made, too: its group finds out what is missing.
func (h *host) makeReplicaFolders(todo []opening) error {
	if len(todo) == 0 {
		return nil
	}
	var renewed []opening
	for _, o := range todo {
		if o.slot.member.Renewal() != 0 {
			if _, err := h.o.FS.Stat(h.dirOf(o)); errors.Is(err, fs.ErrNotExist) {
				renewed = append(renewed, o)
			}
		}
	}
	// Before the new folder: a crash must not leave it beside what the index has of the old one.
	if err := h.removeFiles(renewed); err != nil {
		return err
	}
	for _, o := range todo {
		if err := h.o.FS.MkdirAll(h.dirOf(o), 0o755); err != nil {
			return fmt.Errorf("make %s: %w", h.dirOf(o), err)
		}
	}
	return h.o.FS.SyncDir(h.o.FS.PathJoin(h.o.DataDir, datadir.Topics))
}

// removeFiles removes all that any life has left of some partitions, which are closed.
func (h *host) removeFiles(all []opening) error {
	if len(all) == 0 {
		return nil
	}
	dir := h.o.FS.PathJoin(h.o.DataDir, datadir.Topics)
	names, err := h.o.FS.List(dir)
	errs, doomed := []error{err}, map[string]bool{}
	for _, o := range all {
		doomed[datadir.PartitionFolder(o.topic.ID, o.index)] = true
		errs = append(errs, h.index.Purge(index.PartitionNumber(o.topic.Partitions[o.index].Number)))
	}
	for _, name := range names {
		if doomed[datadir.WithoutLife(name)] {
			errs = append(errs, h.o.FS.RemoveAll(h.o.FS.PathJoin(dir, name)))
		}
	}
	return errors.Join(append(errs, h.index.Flush(), h.o.FS.SyncDir(dir))...)
}

// introduceInGroups tells the partitions of a topic in each group of each other, and of the rest.
func (h *host) introduceInGroups(t *metadata.Topic, slots []slot) {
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
		s.siblings.SetAbroad(h.broker.Abroad(t, t.Partitions[i].Group))
		introduceTo(s.siblings, own)
	}
}

// show puts an image into service with the slots of some topics, and returns those of topics that
// it has no more.
func (h *host) show(
	image *metadata.Image, topics []*metadata.Topic, slots [][]slot,
) map[metadata.TopicID][]slot {
	h.mu.Lock()
	defer h.mu.Unlock()
	gone := map[metadata.TopicID][]slot{}
	for id := range h.mu.slots {
		if image.TopicByID(id) == nil {
			gone[id] = h.forgetLocked(id)
		}
	}
	for i, t := range topics {
		was := h.mu.slots[t.ID]
		if was == nil {
			h.mu.retired.admit(t)
		}
		for k := range was {
			if was[k].partition != nil && was[k].partition == slots[i][k].partition {
				slots[i][k] = was[k] // It may have gone offline meanwhile.
			}
		}
		h.mu.slots[t.ID] = slots[i]
	}
	h.image.Store(image)
	return gone
}

// removeDeleted closes the partitions of topics that are gone, and removes the files of those that
// a command has deleted, also while this broker was down.
func (h *host) removeDeleted(image, old *metadata.Image, gone map[metadata.TopicID][]slot) error {
	for id, slots := range gone {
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
	// A restored disk may skip from an image with a topic to one that has forgotten its deletion.
	for id := range gone {
		if !image.IsDeleted(id) {
			deleted = append(deleted, old.TopicByID(id))
		}
	}
	slices.SortFunc(deleted, byAge)
	var all []opening
	for _, t := range deleted {
		for i := range t.Partitions {
			all = append(all, opening{topic: t, index: int32(i)})
		}
	}
	if err := h.removeFiles(all); err != nil {
		h.o.Logger.Warn("files of deleted topics remain", zap.Error(err))
		return fmt.Errorf("%w: remove the files of deleted topics: %v", partition.ErrStorage, err.Error())
	}
	for _, t := range deleted {
		h.purged[t.ID] = true
	}
	return nil
}

// changeCluster has the cluster make the commands of a plan, and waits until they are in force.
func (m *Manager) changeCluster(
	ctx context.Context, validateOnly bool, plan func(*metadata.Image) ([]metadata.Command, error),
) error {
	older := m.Image()
	image, err := m.broker.Change(ctx, func(image *metadata.Image) ([]metadata.Command, error) {
		commands, err := plan(image)
		if validateOnly {
			return nil, err
		}
		return commands, err
	})
	if err != nil {
		return err
	}
	return m.broker.Spread(ctx, older, image)
}
