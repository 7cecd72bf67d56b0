package main

import (
	"os"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
)

// Log lines are sampled, so that a client that repeats a rejected request cannot fill the disk.
// Each second, the logger prints the first logSampleFirst lines with the same message, and then one
// in every logSampleEvery.
const (
	logSampleFirst = 100
	logSampleEvery = 100
)

// newLogger builds the server's logger. It writes to standard error, so that standard output
// contains only the startup banner.
func newLogger(level, format string) (*zap.Logger, error) {
	lowest, err := zapcore.ParseLevel(level)
	if err != nil {
		return nil, err
	}
	config := zap.NewProductionConfig()
	config.Level = zap.NewAtomicLevelAt(lowest)
	config.Sampling = &zap.SamplingConfig{Initial: logSampleFirst, Thereafter: logSampleEvery}
	config.DisableCaller = true
	config.DisableStacktrace = true
	config.EncoderConfig.EncodeTime = zapcore.ISO8601TimeEncoder
	config.EncoderConfig.EncodeDuration = zapcore.StringDurationEncoder
	if format == "console" || format == "auto" && output.IsTerminal(os.Stderr) {
		config.Encoding = "console"
		config.EncoderConfig.EncodeLevel = zapcore.CapitalLevelEncoder
	}
	return config.Build()
}
