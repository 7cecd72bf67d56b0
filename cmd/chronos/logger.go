package main

import (
	"os"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/logqueue"
	"github.com/chronosdb/chronosdb/kafkaproto/loglevel"
)

// Log lines are sampled, so that a client that repeats a rejected request cannot fill the disk.
// Each second, the logger prints the first logSampleFirst lines with the same message, and then one
// in every logSampleEvery.
const (
	logSampleFirst = 100
	logSampleEvery = 100
)

// processLog is the log of a server, a relay or an outbox's forwarder.
type processLog struct {
	logger *zap.Logger
	levels *loglevel.Levels
	queue  *logqueue.Queue
}

// newLog builds a log that writes to standard error, so that standard output contains only the
// startup banner. The caller flushes its queue.
func newLog(level, format string) (processLog, error) {
	root, err := loglevel.Parse(level)
	if err != nil {
		return processLog{}, err
	}
	config, newEncoder := zap.NewProductionEncoderConfig(), zapcore.NewJSONEncoder
	config.EncodeTime = zapcore.ISO8601TimeEncoder
	config.EncodeDuration = zapcore.StringDurationEncoder
	if format == "console" || format == "auto" && output.IsTerminal(os.Stderr) {
		config.EncodeLevel, newEncoder = zapcore.CapitalLevelEncoder, zapcore.NewConsoleEncoder
	}
	queue, core := logqueue.NewCore(os.Stderr, newEncoder(config))
	core = zapcore.NewSamplerWithOptions(core, time.Second, logSampleFirst, logSampleEvery)
	levels := loglevel.New(root)
	logger := zap.New(levels.Filter(core), zap.ErrorOutput(zapcore.AddSync(queue)))
	return processLog{logger: logger, levels: levels, queue: queue}, nil
}

// fail ends the process after a storage failure, without a shutdown. After a failed write or fsync
// the state of the disk is unknown, and a graceful shutdown would write more.
func (l processLog) fail(err error) {
	l.queue.Flush()
	exitWithError(l.queue, err)
}
