package logqueue

import (
	"fmt"
	"io"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/log/clock"
)

const droppedMessage = "log lines were dropped, because the output did not take them"

// NewPlain returns a queue for lines of plain text.
func NewPlain(out io.Writer) *Queue {
	return New(out, func(dropped int64) []byte {
		return fmt.Appendf(nil, "chronos: %d %s\n", dropped, droppedMessage)
	})
}

// NewCore returns a queue, and a core for all levels that writes to it. The core drops no line of
// the audit log, and its Sync is that of the queue.
func NewCore(out io.Writer, encoder zapcore.Encoder) (*Queue, zapcore.Core) {
	q := New(out, func(dropped int64) []byte {
		entry := zapcore.Entry{Level: zap.WarnLevel, Time: clock.Real().Now(), Message: droppedMessage}
		text, err := encoder.EncodeEntry(entry, []zap.Field{zap.Int64("lines", dropped)})
		if err != nil {
			return nil
		}
		return text.Bytes()
	})
	return q, core{q, encoder}
}

type core struct {
	queue   *Queue
	encoder zapcore.Encoder
}

func (core) Enabled(zapcore.Level) bool { return true }

func (c core) With(fields []zap.Field) zapcore.Core {
	c.encoder = c.encoder.Clone()
	for _, f := range fields {
		f.AddTo(c.encoder)
	}
	return c
}

func (c core) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return checked.AddCore(entry, c)
}

func (c core) Write(entry zapcore.Entry, fields []zap.Field) error {
	text, err := c.encoder.EncodeEntry(entry, fields)
	if err != nil {
		return err
	}
	defer text.Free()
	if entry.LoggerName == audit.LoggerName {
		c.queue.writeKept(text.Bytes())
		return nil
	}
	_, err = c.queue.Write(text.Bytes())
	return err
}

func (c core) Sync() error {
	c.queue.Sync()
	return nil
}
