package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/index"
)

// eraseInterval is how often the eraser runs. Each run writes back all logs, and writes up to the
// size of the commit journal.
const eraseInterval = time.Hour

// eraseAllEvery is the number of runs from one erasure of all finished IDs to the next.
const eraseAllEvery = 24

// eraser removes the copies of deleted data that would otherwise stay until new data replaces them:
// records in the commit journal, and IDs in the index. It keeps no state on disk, so it first runs
// soon after each start.
type eraser struct {
	m       *Manager
	tasks   *task.Group
	problem atomic.Pointer[error]
	deleted []*metadata.Topic // the topics that were not purged yet at the previous run
	runs    int               // those that have erased in the index
}

func startEraser(m *Manager) *eraser {
	e := &eraser{m: m, tasks: task.NewGroup()}
	if m.o.Manual {
		return e
	}
	soon := min(m.o.RetentionInterval, eraseInterval)
	e.tasks.Loop(m.o.Clock, soon, nil, func() time.Duration {
		if e.erase(e.tasks.Context()) != nil {
			return soon
		}
		return eraseInterval
	})
	return e
}

func (e *eraser) erase(ctx context.Context) error {
	m, image := e.m, e.m.store.Image()
	err := errors.Join(m.forgetDeadLogs(), m.committer.EraseJournal())
	if m.reserve.Level() == space.Ample { // A compaction needs space, and health asks for it.
		// The first run leaves the larger erasure to the second, because a start has enough to do.
		indexErr := m.index.Erase(ctx, usedNumbers(image), e.runs%eraseAllEvery == 1)
		if indexErr == nil {
			e.runs++
		}
		err = errors.Join(err, indexErr)
	}
	if errors.Is(err, index.ErrInUse) { // That is no problem, and the next run comes soon.
		return err
	}
	problem := err // Erasing again does not help against the next one.
	stays := func(t *metadata.Topic) bool { return image.IsDeleted(t.ID) }
	if i := slices.IndexFunc(e.deleted, stays); i >= 0 && err == nil {
		problem = fmt.Errorf("a node has not removed the files of topic %s", e.deleted[i].Name)
	}
	e.deleted = image.Deleted()
	e.problem.Store(&problem)
	return err
}

// usedNumbers returns the numbers of all partitions and that of the next one, in ascending order.
func usedNumbers(image *metadata.Image) []index.PartitionNumber {
	numbers := []index.PartitionNumber{index.PartitionNumber(image.NextPartition())}
	for t := range image.EachTopic() {
		for _, p := range t.Partitions {
			numbers = append(numbers, index.PartitionNumber(p.Number))
		}
	}
	slices.Sort(numbers)
	return numbers
}

// CleanupProblem returns why deleted data stays on a disk, or nil.
func (m *Manager) CleanupProblem() error {
	if files, live := m.sharing.Sizes(); files > live && m.hasUnaccountedLogs() {
		return errors.New("the shared files are kept while a partition is offline")
	}
	if problem := m.eraser.problem.Load(); problem != nil && *problem != nil {
		return *problem
	}
	for _, p := range m.partitions() {
		if problem := p.ErasureProblem(); problem != nil {
			return problem
		}
	}
	return m.sharing.Problem()
}
