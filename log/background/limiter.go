package background

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// The width without pressure lies between these bounds. A cloud volume transfers widthMin in about
	// a millisecond.
	widthMin, widthMax = 128 << 10, 2 << 20
	// That width grows after a piece that took less than fastPiece, and is halved after one that took
	// more than slowPiece.
	fastPiece, slowPiece = 750 * time.Microsecond, 1500 * time.Microsecond
	// pressureSteps is how often the width doubles while the pressure rises from 0 to 1.
	pressureSteps = 6
	// Commits grow when the disk is saturated, and small pieces would then only cost throughput. The
	// width is at least commitFactor times the amount by which the average commit exceeds widthMin.
	commitFactor, commitsAveraged = 16, 32
	// costMin is the least that an operation counts as, because disks also limit their operations.
	costMin = 32 << 10
	// unlimited is the width while the limit is lifted.
	unlimited = math.MaxInt32 &^ (widthMin - 1)
	// idleAfter is how long after the last commit the limit is lifted.
	idleAfter = 250 * time.Millisecond
	// waitMax bounds the wait for a turn, so that one hung operation does not stop all others.
	waitMax = 100 * time.Millisecond
)

// Limiter bounds the bytes of background I/O that are in flight on one disk. That bound is its
// width. It has no goroutine, and is safe for concurrent use. A nil Limiter limits nothing.
type Limiter struct {
	clock clock.Clock
	steps atomic.Int32 // the pressure, from 0 to pressureSteps

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		base        int           // the width without pressure
		busyUntil   time.Duration // the running time from which commits count as paused
		commitBytes int           // the moving average of the commits' sizes
		inFlight    int
		hurries     int
		waiting     []*turn // in the order of their grants; at most one for each goroutine
	}
}

// turn is the permission for one operation.
type turn struct {
	bytes   int // what the caller has left, and once granted, what it may transfer
	granted chan struct{}
	yields  bool // it is a consumer's read, which lets all other turns go first
}

// NewLimiter returns a limiter that measures the disk with c.
func NewLimiter(c clock.Clock) *Limiter {
	l := &Limiter{clock: c}
	l.mu.base = widthMin
	l.mu.busyUntil = math.MinInt64
	return l
}

// Do transfers n bytes in pieces. It waits for a turn before each call of op, which reads or writes
// the bytes [from, to), and returns op's first error. All pieces but the last are multiples of
// 128 KiB. op must not call Do.
func (l *Limiter) Do(n int, op func(from, to int) error) error { return l.do(n, false, op) }

// DoLast is like Do for the reads of consumers. They would take any share of the disk, and commits
// stop if write-back or the journal falls behind, so all other waiting work goes first.
func (l *Limiter) DoLast(n int, op func(from, to int) error) error { return l.do(n, true, op) }

func (l *Limiter) do(n int, yields bool, op func(from, to int) error) error {
	if l == nil && n > 0 {
		return op(0, n)
	}
	for from := 0; from < n; {
		bytes := l.acquire(n-from, yields)
		began := l.now()
		err := op(from, from+bytes)
		l.release(bytes, l.now()-began)
		if err != nil {
			return err
		}
		from += bytes
	}
	return nil
}

// Hurry lifts the limit until done is called. It is for a commit that has to wait for background
// work, and which the limit would therefore delay.
func (l *Limiter) Hurry() (done func()) {
	if l == nil {
		return func() {}
	}
	l.addHurries(1)
	return func() { l.addHurries(-1) }
}

func (l *Limiter) addHurries(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.hurries += n
	l.admitLocked()
}

// NoteCommit records a commit of the given size. The limit applies only while there are commits.
func (l *Limiter) NoteCommit(bytes int) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.busyUntil = l.now() + idleAfter
	l.mu.commitBytes += (min(bytes, widthMax) - l.mu.commitBytes) / commitsAveraged
}

// SetPressure says how far write-back has fallen behind. The width grows from a pressure of 0 on,
// and is unlimited from 1 on. It takes no lock, and applies when an operation next starts or ends.
func (l *Limiter) SetPressure(pressure float64) {
	if l != nil {
		l.steps.Store(int32(min(max(pressure, 0), 1) * pressureSteps))
	}
}

// Width returns the bytes that may be in flight now. It is about 2 GiB while the limit is lifted.
func (l *Limiter) Width() int {
	if l == nil {
		return unlimited
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.widthLocked()
}

func (l *Limiter) widthLocked() int {
	steps := l.steps.Load()
	if l.mu.hurries > 0 || steps == pressureSteps || l.now() >= l.mu.busyUntil {
		return unlimited
	}
	return max(l.mu.base<<steps, (commitFactor*(l.mu.commitBytes-widthMin))&^(widthMin-1))
}

func (l *Limiter) now() time.Duration {
	_, running := l.clock.Read()
	return running
}

// acquire waits for a turn, and returns how many of n bytes it covers.
func (l *Limiter) acquire(n int, yields bool) int {
	t := &turn{bytes: n, granted: make(chan struct{}), yields: yields}
	l.mu.Lock()
	at := len(l.mu.waiting)
	for !yields && at > 0 && l.mu.waiting[at-1].yields {
		at--
	}
	l.mu.waiting = slices.Insert(l.mu.waiting, at, t)
	l.admitLocked()
	mustWait := slices.Contains(l.mu.waiting, t)
	l.mu.Unlock()
	if mustWait {
		defer l.clock.AfterFunc(waitMax, func() { l.force(t) }).Stop()
		<-t.granted
	}
	return t.bytes
}

// force grants a turn that is still waiting, even though it exceeds the width.
func (l *Limiter) force(t *turn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.mu.waiting, t); i >= 0 {
		l.grantLocked(i, l.widthLocked())
	}
}

// release ends a turn, and adapts the width to the time that a full piece took.
func (l *Limiter) release(bytes int, took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.inFlight -= max(bytes, costMin)
	switch {
	case bytes >= l.mu.base && took < fastPiece:
		l.mu.base = min(l.mu.base+widthMin, widthMax)
	case bytes <= l.mu.base && took > slowPiece:
		l.mu.base = max((l.mu.base/2)&^(widthMin-1), widthMin)
	}
	l.admitLocked()
}

// admitLocked grants turns in order for as long as they fit.
func (l *Limiter) admitLocked() {
	width := l.widthLocked()
	for len(l.mu.waiting) > 0 &&
		min(max(l.mu.waiting[0].bytes, costMin), width) <= width-l.mu.inFlight {
		l.grantLocked(0, width)
	}
}

func (l *Limiter) grantLocked(i, width int) {
	t := l.mu.waiting[i]
	l.mu.waiting = slices.Delete(l.mu.waiting, i, i+1)
	t.bytes = min(t.bytes, width)
	l.mu.inFlight += max(t.bytes, costMin)
	close(t.granted)
}
