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

// The first event is logged immediately, a summary follows after one period, and Close flushes the
// remainder.
func TestLogSummarizesRepetitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, seen := observer.New(zap.InfoLevel)
		l := New(zap.New(core), clock.Real())
		e := refused("shop", "orders", "bad")
		for range 3 {
			l.Report(e)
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
		l.Report(e)
		e.Level = zapcore.DebugLevel
		l.Report(e)
		l.Close()
		l.Close()
		if lines := seen.TakeAll(); len(lines) != 1 {
			t.Errorf("Close logged %v", lines)
		}
		l.Report(refused("shop", "orders", "worse")) // Must not block after Close.
	})
}

// blockedCore blocks writes until free is closed, like a full pipe.
type blockedCore struct {
	zapcore.Core
	free chan struct{}
}

func (s blockedCore) Check(e zapcore.Entry, c *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return c.AddCore(e, s)
}

func (s blockedCore) Write(e zapcore.Entry, fields []zapcore.Field) error {
	<-s.free
	return s.Core.Write(e, fields)
}

// While the logger is blocked, callers continue and dropped events are counted.
func TestReportNeverBlocks(t *testing.T) {
	core, seen := observer.New(zap.InfoLevel)
	s := blockedCore{Core: core, free: make(chan struct{})}
	l := New(zap.New(s), clock.Real())
	const events = 10 * queueMax
	for range events {
		l.Report(refused("shop", "orders", "bad"))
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

// A nil Log is safe to use.
func TestNilLog(t *testing.T) {
	var l *Log
	l.Notice(Client{}, NoResource, "nothing waits under this name")
	l.Close()
	if l.Enabled(zapcore.ErrorLevel) {
		t.Error("a nil Log reports that it is enabled")
	}
	New(zap.NewNop(), clock.Real()).Close() // An unused Log has no goroutine to wait for.
}
