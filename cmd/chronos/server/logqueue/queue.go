package logqueue

import (
	"bytes"
	"context"
	"io"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// ordinaryBytesMax limits the lines that may be dropped, and reserveBytesMax the others.
	ordinaryBytesMax, reserveBytesMax = 4 << 20, 2 << 20
	// lineBytesMin is the least that a line counts for, which limits the number of lines.
	lineBytesMin = 256
	// writeWaitMax limits the wait of Write. It is far below an election timeout.
	writeWaitMax = 100 * time.Millisecond
	// flushWaitMax limits Flush, and lastWaitMax limits WriteLast.
	flushWaitMax, lastWaitMax = 5 * time.Second, time.Second
)

// Queue passes lines to an output, in order and each in one write. It is safe for concurrent use.
// It has no mutex, because callers log under locks of every rank.
type Queue struct {
	out    io.Writer
	notice func(dropped int64) []byte
	clock  clock.Clock

	lines             chan *line // has room for all that the semaphores admit
	ordinary, reserve *semaphore.Weighted
	wakes             atomic.Int64 // the calls of wake that the writer has not served

	running context.Context // ends at Release
	release context.CancelFunc

	writingSince atomic.Pointer[time.Duration] // nil between writes
	isBehind     atomic.Bool                   // a wait has timed out since the queue was empty
	gap          atomic.Int64                  // lines without room since the queue was empty
	unreported   atomic.Int64                  // dropped lines that await a notice
	dropped      atomic.Int64
	waiting      atomic.Int64
}

type line struct {
	text []byte // empty for a line that only marks a position
	room *semaphore.Weighted
	done chan struct{}
}

// cost returns the room that a line takes. A huge line must still fit.
func cost(text []byte) int64 { return int64(min(max(len(text), lineBytesMin), reserveBytesMax)) }

// New returns a queue before out. notice returns the line that stands for a number of dropped
// lines. A queue needs no closing, but a process must call Flush before it exits.
func New(out io.Writer, notice func(dropped int64) []byte) *Queue {
	q := &Queue{
		out: out, notice: notice, clock: clock.Real(),
		lines:    make(chan *line, (ordinaryBytesMax+reserveBytesMax)/lineBytesMin),
		ordinary: semaphore.NewWeighted(ordinaryBytesMax),
		reserve:  semaphore.NewWeighted(reserveBytesMax),
	}
	q.running, q.release = context.WithCancel(context.Background())
	return q
}

// Write takes one line. It never fails, and returns within writeWaitMax. If the queue stays full
// for that long, it drops all lines until the queue is empty, so that the log has one gap.
func (q *Queue) Write(text []byte) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), writeWaitMax)
	defer cancel()
	hasRoom := q.gap.Load() == 0 && acquire(ctx, q.ordinary, text)
	if !hasRoom {
		q.drop()
		return len(text), nil
	}
	q.awaitUnlessBehind(ctx, q.add(q.ordinary, text))
	return len(text), nil
}

// writeKept is like Write, but for a line that must not be dropped. If the reserve is full, it
// waits until Release.
func (q *Queue) writeKept(text []byte) {
	q.waiting.Add(1)
	hasRoom := acquire(q.running, q.reserve, text)
	q.waiting.Add(-1)
	if !hasRoom {
		q.drop()
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), writeWaitMax)
	defer cancel()
	q.awaitUnlessBehind(ctx, q.add(q.reserve, text))
}

// acquire takes the room for a line. It takes free room even if ctx has ended.
func acquire(ctx context.Context, room *semaphore.Weighted, text []byte) bool {
	return room.TryAcquire(cost(text)) || room.Acquire(ctx, cost(text)) == nil
}

func (q *Queue) add(room *semaphore.Weighted, text []byte) *line {
	l := &line{text: bytes.Clone(text), room: room, done: make(chan struct{})}
	q.lines <- l
	q.wake()
	return l
}

func (q *Queue) drop() {
	q.dropped.Add(1)
	q.gap.Add(1)
	q.wake() // The writer may just have emptied the queue, and only it ends a gap.
}

// awaitUnlessBehind keeps the log synchronous while the output works, so a crash loses no line.
func (q *Queue) awaitUnlessBehind(ctx context.Context, l *line) {
	if q.isBehind.Load() {
		return
	}
	select {
	case <-l.done:
	case <-ctx.Done():
		q.isBehind.Store(true)
		q.wake() // The writer may just have emptied the queue.
	}
}

// awaitWritten waits until the earlier lines are written, and reports false if ctx ends first.
func (q *Queue) awaitWritten(ctx context.Context) bool {
	hasRoom := acquire(ctx, q.reserve, nil)
	if !hasRoom {
		return false
	}
	mark := q.add(q.reserve, nil)
	select {
	case <-mark.done:
		return true
	case <-ctx.Done():
		return false
	}
}

// Sync waits until the earlier lines are written. After Release, it waits no longer than Flush.
func (q *Queue) Sync() {
	q.waiting.Add(1)
	defer q.waiting.Add(-1)
	isWritten := q.awaitWritten(q.running)
	if !isWritten {
		q.Flush()
	}
}

// Flush waits for the earlier lines, for flushWaitMax less the time that the output has hung.
func (q *Queue) Flush() {
	ctx, cancel := context.WithTimeout(context.Background(), flushWaitMax-q.stall())
	defer cancel()
	q.awaitWritten(ctx)
}

// Release ends all waits without a limit, so that the process can stop. q may be nil.
func (q *Queue) Release() {
	if q != nil {
		q.release()
	}
}

// WriteLast writes the reason for an exit, ahead of any lines that a Flush has left.
func (q *Queue) WriteLast(text []byte) {
	done := make(chan struct{})
	// The goroutine ends with its write, or else with the process.
	go func() {
		defer close(done)
		_, _ = q.out.Write(text) // There is no other place to report an error.
	}()
	timer := q.clock.NewTimer(lastWaitMax)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C():
	}
}

// wake starts the writer, or makes it look at the queue once more.
func (q *Queue) wake() {
	pending := q.wakes.Add(1)
	if pending == 1 {
		// The goroutine ends when the queue is empty. Flush waits for its writes.
		go q.run()
	}
}

func (q *Queue) run() {
	for pending := q.wakes.Load(); pending > 0; pending = q.wakes.Add(-pending) {
		for len(q.lines) > 0 {
			q.writeLine(<-q.lines)
		}
		q.catchUp()
	}
}

func (q *Queue) writeLine(l *line) {
	isWritten := len(l.text) == 0 || q.write(l.text)
	if !isWritten {
		q.dropped.Add(1)
		q.unreported.Add(1)
	}
	l.room.Release(cost(l.text))
	if len(q.lines) == 0 {
		q.catchUp() // A Flush must cover the notice too.
	}
	close(l.done)
}

// catchUp runs when the queue is empty. It ends a gap, and reports the dropped lines.
func (q *Queue) catchUp() {
	q.isBehind.Store(false)
	dropped := q.unreported.Add(q.gap.Swap(0))
	if dropped == 0 {
		return
	}
	isReported := q.write(q.notice(dropped))
	if isReported {
		q.unreported.Store(0)
	}
}

func (q *Queue) write(text []byte) bool {
	_, now := q.clock.Read()
	q.writingSince.Store(&now)
	defer q.writingSince.Store(nil)
	_, err := q.out.Write(text)
	return err == nil
}

func (q *Queue) stall() time.Duration {
	since := q.writingSince.Load()
	if since == nil {
		return 0
	}
	_, now := q.clock.Read()
	return now - *since
}

// Stats describes a queue.
type Stats struct {
	Dropped  int64         // the lines that found no room, or whose write failed
	IsLosing bool          // the output has not recovered since the last of them
	Stall    time.Duration // how long the write in progress has taken
	Waiting  int64         // the callers that wait without a limit
}

// Check returns the state of the queue, which may be nil. It also makes the writer try a failed
// output again, because an idle server logs nothing that would show a repair.
func (q *Queue) Check() Stats {
	if q == nil {
		return Stats{}
	}
	s := Stats{Dropped: q.dropped.Load(), Stall: q.stall(), Waiting: q.waiting.Load()}
	s.IsLosing = q.gap.Load() > 0 || q.unreported.Load() > 0
	if s.IsLosing {
		q.wake()
	}
	return s
}
