package replication

import (
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/index"
)

// A replica has departed when the Raft group of its partition no longer lists this broker.

// closeDeparted closes the departed replicas of the given topics and empties their slots. It
// reports whether there were any.
func (h *host) closeDeparted(topics []*metadata.Topic) (hasClosed bool) {
	var departed []slot
	h.mu.Lock()
	for _, t := range topics {
		slots := h.mu.slots[t.ID]
		for i, s := range slots {
			if s.member == nil || h.broker.Member(t.Partitions[i].Group) != nil {
				continue
			}
			if s.isServed() {
				h.mu.retired.retire(t.ID, s.partition)
			}
			departed, slots[i] = append(departed, s), slot{}
		}
	}
	h.mu.Unlock()
	h.closeDeleted(departed)
	return len(departed) > 0
}

// removeDeparted removes the files and index entries of all departed replicas, including those that
// a crash has left behind.
func (h *host) removeDeparted(image *metadata.Image) error {
	if !image.IsRaised() {
		return nil
	}
	departed, err := h.findDeparted(image)
	if err == nil && len(departed) > 0 {
		err = h.removeReplicas(departed)
	}
	if err != nil {
		h.o.Logger.Warn("cannot remove the files of replicas that have moved away", zap.Error(err))
		return fmt.Errorf("%w: remove the files of replicas that have moved away: %v",
			partition.ErrStorage, err.Error())
	}
	return nil
}

// departedDir is the directory of a departed replica.
type departedDir struct {
	path   string
	number metadata.PartitionNumber
}

func (h *host) findDeparted(image *metadata.Image) (departed []departedDir, _ error) {
	topics := h.o.FS.PathJoin(h.o.DataDir, datadir.Topics)
	names, err := h.o.FS.List(topics)
	slices.Sort(names)
	for _, name := range names {
		id, i, ok := datadir.ParsePartitionDir(name)
		t := image.TopicByID(id)
		if ok && t != nil && int(i) < len(t.Partitions) &&
			h.broker.Member(t.Partitions[i].Group) == nil && h.broker.KnowsDir(image, name) {
			departed = append(departed, departedDir{h.o.FS.PathJoin(topics, name), t.Partitions[i].Number})
		}
	}
	return departed, err
}

// removeReplicas removes the files first, because a full disk must have room before the index can
// write. It removes the directories last, because they tell the next startup what is left to do.
func (h *host) removeReplicas(departed []departedDir) (err error) {
	fs := h.o.FS
	for _, dir := range departed {
		names, listErr := fs.List(dir.path)
		slices.Sort(names)
		for _, name := range names {
			err = errors.Join(err, fs.RemoveAll(fs.PathJoin(dir.path, name)))
		}
		err = errors.Join(err, listErr)
	}
	for _, dir := range departed {
		err = errors.Join(err, h.index.Purge(index.PartitionNumber(dir.number)))
	}
	if err = errors.Join(err, h.index.Flush()); err != nil {
		return err
	}
	for _, dir := range departed {
		err = errors.Join(err, fs.RemoveAll(dir.path))
	}
	return errors.Join(err, fs.SyncDir(fs.PathJoin(h.o.DataDir, datadir.Topics)))
}
