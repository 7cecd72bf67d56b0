package clientlog

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/clock"
)

// TestLogTellsRepetitionsWithTime goes through a log's life: a line at once, one with the count
// after a period, and the rest with Close.
func TestLogTellsRepetitionsWithTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, seen := observer.New(zap.InfoLevel)
		l := New(zap.New(core), clock.Real())
		e := refused("shop", "orders", "bad")
		for range 3 {
			l.Tell(e)
		}
		synctest.Wait()
		if n := seen.Len(); n != 1 {
			t.Fatalf("%d lines at once", n)
		}
		<-time.After(period + time.Second)
		synctest.Wait()
		lines := seen.TakeAll()
		if len(lines) != 2 || lines[1].ContextMap()["times"] != int64(2) {
			t.Fatalf("after a period: %v", lines)
		}
		l.Tell(e)
		e.Level = zapcore.DebugLevel
		l.Tell(e)
		l.Close()
		l.Close()
		if lines := seen.TakeAll(); len(lines) != 1 {
			t.Errorf("Close has told %v", lines)
		}
		l.Tell(refused("shop", "orders", "worse")) // Nobody listens any more, and nobody waits.
	})
}

// stuck is a destination that takes nothing until it is let go, as a pipe that nobody reads.
type stuck struct {
	zapcore.Core
	free chan struct{}
}

func (s stuck) Check(e zapcore.Entry, c *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return c.AddCore(e, s)
}

func (s stuck) Write(e zapcore.Entry, fields []zapcore.Field) error {
	<-s.free
	return s.Core.Write(e, fields)
}

// TestTellNeverWaits floods a log that cannot write: everybody goes on, and what found no room is
// counted.
func TestTellNeverWaits(t *testing.T) {
	core, seen := observer.New(zap.InfoLevel)
	s := stuck{Core: core, free: make(chan struct{})}
	l := New(zap.New(s), clock.Real())
	const events = 10 * queueMax
	for range events {
		l.Tell(refused("shop", "orders", "bad"))
	}
	close(s.free)
	l.Close()
	total := int64(0)
	for _, line := range seen.All() {
		if times, ok := line.ContextMap()["times"].(int64); ok {
			total += times
		} else {
			total++
		}
	}
	if total != events {
		t.Errorf("%d events are accounted for, of %d: %v", total, events, seen.All())
	}
}

// TestNilLog: who has no log need not ask.
func TestNilLog(t *testing.T) {
	var l *Log
	l.Notice(Client{}, Nowhere, "nothing waits under this name")
	l.Close()
	if l.Enabled(zapcore.ErrorLevel) {
		t.Error("nobody would read it")
	}
	New(zap.NewNop(), clock.Real()).Close() // It has no goroutine to wait for.
}
