package budget

import (
	"runtime"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Turns keeps long pieces of work out of the Go scheduler's queues, where each of them would delay
// every request and commit. Only a few run at once. Topics alternate, however many partitions they
// have, and the pieces of one topic run in the order of their arrival. A piece may also block on
// the disk or a replica, so one that takes long lets the next begin.
type Turns struct {
	admitted, running chan struct{} // semaphores
	patience          time.Duration

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		lines map[string]*line // of the topics with a waiting piece
	}
}

// line is the waiting pieces of one topic. Only the one that holds first competes for a turn.
type line struct {
	first   chan struct{}
	waiting int
}

// NewTurns returns Turns that run usual pieces at once, and up to most if pieces take longer than
// patience.
func NewTurns(usual, most int, patience time.Duration) *Turns {
	t := &Turns{patience: patience}
	t.admitted, t.running = make(chan struct{}, most), make(chan struct{}, usual)
	t.mu.lines = map[string]*line{}
	return t
}

// Do runs work in its turn, unless stop is closed first. The turn begins with await, however long
// that takes, which is for a wait that all later pieces would have too.
func (t *Turns) Do(topic string, stop <-chan struct{}, await, work func()) {
	if !t.enter(topic, stop) {
		return
	}
	defer func() { <-t.admitted }()
	await()
	next := sync.OnceFunc(func() { <-t.running })
	defer next()
	defer clock.Real().AfterFunc(t.patience, next).Stop() // Work does not depend on the node's clock.

	runtime.Gosched() // A goroutine that a channel wakes would run before all that are runnable.
	work()
}

// enter acquires both semaphores, or neither.
func (t *Turns) enter(topic string, stop <-chan struct{}) bool {
	l := t.count(topic, 1)
	defer t.count(topic, -1)
	if !acquire(l.first, stop) {
		return false
	}
	defer func() { <-l.first }()
	if !acquire(t.admitted, stop) {
		return false
	}
	if !acquire(t.running, stop) {
		<-t.admitted
		return false
	}
	return true
}

// count changes the number of pieces in a topic's line.
func (t *Turns) count(topic string, change int) *line {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.mu.lines[topic]
	if l == nil {
		l = &line{first: make(chan struct{}, 1)}
		t.mu.lines[topic] = l
	}
	l.waiting += change
	if l.waiting == 0 {
		delete(t.mu.lines, topic)
	}
	return l
}

func acquire(semaphore chan<- struct{}, stop <-chan struct{}) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	case <-stop:
		return false
	}
}
