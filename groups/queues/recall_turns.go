package queues

import (
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// recallsMax bounds the running recalls of a node, each of which has a filter. A topic gets only
// topicRecallsMax of them, because one stuck trail holds up every recall of its topic.
const recallsMax, topicRecallsMax = 4, 2

// recallTurns runs the recalls of a node, in the order of their requests.
type recallTurns struct {
	tasks   *task.Group
	clock   clock.Clock
	running chan struct{} // a semaphore

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		topics map[string]*topicTurns // those with a started partition
	}
}

type topicTurns struct {
	running chan struct{}  // a semaphore, which is taken before the node's
	started map[int32]bool // the partitions that have a goroutine; recallTurns.mu guards it
}

func newRecallTurns(tasks *task.Group, c clock.Clock) *recallTurns {
	t := &recallTurns{tasks: tasks, clock: c, running: make(chan struct{}, recallsMax)}
	t.mu.topics = map[string]*topicTurns{}
	return t
}

// start has recall called in the partition's turn. It does nothing until the partition's previous
// call has ended, and the pause that it has returned.
func (t *recallTurns) start(topic string, index int32, recall func() (pause time.Duration)) {
	own := t.enter(topic, index)
	if own == nil {
		return
	}
	t.tasks.Go(func() {
		defer t.leave(topic, index)
		var pause time.Duration
		t.holding(own.running, func() { t.holding(t.running, func() { pause = recall() }) })
		task.Sleep(t.clock, pause, t.tasks.Done())
	})
}

func (t *recallTurns) holding(semaphore chan struct{}, do func()) {
	select {
	case semaphore <- struct{}{}:
		do()
		<-semaphore
	case <-t.tasks.Done():
	}
}

// enter returns nil if the partition is started already.
func (t *recallTurns) enter(topic string, index int32) *topicTurns {
	t.mu.Lock()
	defer t.mu.Unlock()
	own := t.mu.topics[topic]
	if own == nil {
		own = &topicTurns{make(chan struct{}, topicRecallsMax), map[int32]bool{}}
		t.mu.topics[topic] = own
	}
	if own.started[index] {
		return nil
	}
	own.started[index] = true
	return own
}

func (t *recallTurns) leave(topic string, index int32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	started := t.mu.topics[topic].started
	delete(started, index)
	if len(started) == 0 {
		delete(t.mu.topics, topic)
	}
}
