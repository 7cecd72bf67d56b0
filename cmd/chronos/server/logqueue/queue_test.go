package logqueue

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// reader is an output that takes nothing until it is opened.
type reader struct {
	opened  chan struct{}
	pause   time.Duration // for each line
	isFull  atomic.Bool
	mu      lockorder.Mutex[lockorder.Leaf]
	written []string
}

func blockedReader() *reader { return &reader{opened: make(chan struct{})} }

func openReader(pause time.Duration) *reader {
	r := blockedReader()
	r.pause = pause
	close(r.opened)
	return r
}

func (r *reader) Write(p []byte) (int, error) {
	<-r.opened
	pass(r.pause)
	if r.isFull.Load() {
		return 0, syscall.ENOSPC
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.written = append(r.written, strings.TrimSpace(string(p)))
	return len(p), nil
}

func (r *reader) open() {
	close(r.opened)
	synctest.Wait()
}

func (r *reader) lines() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.written
}

// pass advances the time of a synctest bubble.
func pass(d time.Duration) {
	if d > 0 {
		task.Sleep(clock.Real(), d, nil)
	}
}

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// padded is the size of the numbered lines, and fitting is how many of them a queue holds.
const padded, fitting = 16 << 10, ordinaryBytesMax / (16 << 10)

func writeNumbered(q *Queue, n int) {
	for i := range n {
		fmt.Fprintf(q, "%-*d", padded, i)
	}
}

func wantNumbered(t *testing.T, lines []string, n int) {
	t.Helper()
	if len(lines) != n {
		t.Fatalf("%d lines, want %d", len(lines), n)
	}
	for i, line := range lines {
		if line != fmt.Sprint(i) {
			t.Fatalf("line %d is %q", i, line)
		}
	}
}

func TestALineIsWrittenWhenWriteReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openReader(time.Millisecond)
		writeNumbered(NewPlain(r), 3)
		wantNumbered(t, r.lines(), 3)
	})
}

func TestABlockedOutputLeavesOneCountedGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := blockedReader()
		q := NewPlain(r)
		if took := timed(func() { writeNumbered(q, fitting+7) }); took > 2*writeWaitMax {
			t.Errorf("the writes took %v", took)
		}
		pass(time.Minute)
		if s := q.Check(); s.Dropped != 7 || !s.IsLosing || s.Stall < time.Minute {
			t.Errorf("while blocked: %+v", s)
		}
		r.open()
		fmt.Fprintln(q, "later")
		wantNumbered(t, r.lines()[:fitting], fitting)
		if rest := r.lines()[fitting:]; len(rest) != 2 || rest[0] != "chronos: 7 "+droppedMessage {
			t.Errorf("the log ends with %q", rest)
		}
		synctest.Wait()
		if s := q.Check(); s != (Stats{Dropped: 7}) {
			t.Errorf("afterwards: %+v", s)
		}
	})
}

func TestASlowReaderLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := blockedReader()
		r.pause = writeWaitMax / 10
		q := NewPlain(r)
		time.AfterFunc(writeWaitMax*3/2, func() { close(r.opened) }) // The queue is full by then.
		writeNumbered(q, 3*fitting)
		q.Flush()
		wantNumbered(t, r.lines(), 3*fitting)
	})
}

func TestConcurrentWritersLoseNothing(t *testing.T) {
	r := openReader(0)
	q := New(r, func(int64) []byte { return []byte("gap") })
	var writers sync.WaitGroup
	for range 8 {
		writers.Go(func() {
			for range 500 {
				fmt.Fprintln(q, "line")
			}
		})
	}
	writers.Wait()
	q.Sync()
	if got := len(r.lines()); got != 4000 || q.Check().Dropped != 0 {
		t.Errorf("%d of 4000 lines, and %+v", got, q.Check())
	}
}

func TestAnExitWaitsWithinABound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := blockedReader()
		q := NewPlain(r)
		defer r.open()
		writeNumbered(q, fitting+1)
		if took := timed(q.Flush); took > flushWaitMax {
			t.Errorf("the first flush took %v", took)
		}
		if took := timed(q.Flush); took > 0 {
			t.Errorf("a flush after a long stall took %v", took)
		}
		if took := timed(func() { q.WriteLast([]byte("why")) }); took > lastWaitMax {
			t.Errorf("the last line took %v", took)
		}
	})
}

func TestFailedWritesAreReportedAfterTheRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openReader(0)
		r.isFull.Store(true)
		q := NewPlain(r)
		writeNumbered(q, 2)
		synctest.Wait()
		r.isFull.Store(false)
		if s := q.Check(); s.Dropped != 2 || !s.IsLosing {
			t.Errorf("after the failures: %+v", s)
		}
		synctest.Wait()
		if s := q.Check(); s.IsLosing || len(r.lines()) != 1 || !strings.Contains(r.lines()[0], "2 log lines") {
			t.Errorf("after the repair: %+v, %q", s, r.lines())
		}
	})
}

// fullAuditLog returns an audit log before a blocked output, whose queue drops ordinary lines.
func fullAuditLog(t *testing.T) (*reader, *Queue, *audit.Log) {
	r := blockedReader()
	q, core := NewCore(r, zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()))
	l, err := audit.Open(audit.Options{Logger: zap.New(core), Access: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	writeNumbered(q, fitting+1)
	return r, q, l
}

// startChange returns a channel that is closed when a change may be acknowledged.
func startChange(l *audit.Log) chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.Change(audit.Client{}, acl.Delete, acl.OfTopic("t"), "super user", "topic deleted")
	}()
	pass(time.Minute)
	return done
}

func TestAuditLinesAreNotDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, q, l := fullAuditLog(t)
		l.Login(audit.Client{Principal: "User:alice"}, "PLAIN") // It does not wait.
		change := startChange(l)
		if task.IsClosed(change) || q.Check().Waiting != 1 {
			t.Errorf("a change does not wait for its line: %+v", q.Check())
		}
		r.open()
		<-change
		rest := strings.Join(r.lines()[fitting:], "\n")
		for _, want := range []string{"User:alice", "topic deleted", droppedMessage + `","lines":1}`} {
			if !strings.Contains(rest, want) {
				t.Errorf("no %q in\n%s", want, rest)
			}
		}
	})
}

func TestAFullReserveWaitsUntilRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, q, l := fullAuditLog(t)
		defer r.open()
		q.writeKept(make([]byte, reserveBytesMax))
		change := startChange(l)
		if task.IsClosed(change) || q.Check().Dropped != 1 {
			t.Errorf("a line without room does not wait: %+v", q.Check())
		}
		q.Release()
		<-change
	})
}
