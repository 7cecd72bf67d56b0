package chronostest

import (
	"strings"
	"sync"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/kafkaproto/loglevel"
)

// keptLinesMax limits the log lines that are kept for a failing test. The oldest are dropped.
const keptLinesMax = 200

// testLog passes a server's log to a test. It ignores whatever arrives after close, because logging
// to a test that has ended panics.
type testLog struct {
	t        TB
	levels   *loglevel.Levels
	mu       sync.Mutex
	kept     []string // recent lines below warning level
	isClosed bool
}

// lineWriter receives one log line with each write.
type lineWriter func(line string)

func (w lineWriter) Write(p []byte) (int, error) {
	w(strings.TrimSuffix(string(p), "\n"))
	return len(p), nil
}

// logger returns a logger for the messages from the given --log-level upwards, and sets l.levels.
func (l *testLog) logger(level string) (*zap.Logger, error) {
	root, err := loglevel.Parse(level)
	if err != nil {
		return nil, err
	}
	l.levels = loglevel.New(root)
	core := func(w lineWriter, from, to zapcore.Level) zapcore.Core {
		return zapcore.NewCore(zapcore.NewConsoleEncoder(zap.NewDevelopmentEncoderConfig()),
			zapcore.AddSync(w),
			zap.LevelEnablerFunc(func(at zapcore.Level) bool { return from <= at && at <= to }))
	}
	return zap.New(l.levels.Filter(zapcore.NewTee(
		core(l.keep, zap.DebugLevel, zap.InfoLevel), core(l.print, zap.WarnLevel, zap.FatalLevel),
	))), nil
}

// whileOpen runs f under the lock, unless the test has ended.
func (l *testLog) whileOpen(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isClosed {
		f()
	}
}

func (l *testLog) keep(line string) {
	l.whileOpen(func() { l.kept = append(l.kept[max(0, len(l.kept)+1-keptLinesMax):], line) })
}

func (l *testLog) print(line string) {
	l.whileOpen(func() { l.t.Logf("chronostest: %s", line) })
}

// fail reports a storage failure.
func (l *testLog) fail(err error) {
	l.whileOpen(func() { l.t.Errorf("chronostest: the server has failed: %v", err) })
}

// close prints the kept lines if the test has failed.
func (l *testLog) close() {
	l.whileOpen(func() {
		l.isClosed = true
		if l.t.Failed() && len(l.kept) > 0 {
			l.t.Logf("chronostest: the end of the server's log:\n%s", strings.Join(l.kept, "\n"))
		}
	})
}
