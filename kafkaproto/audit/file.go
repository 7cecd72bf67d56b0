package audit

import (
	"errors"
	"fmt"
	"os"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

// A path such as /dev/stdout can be a pipe, whose reader may hang. A write then fails after
// pipeWaitMax, and the following ones after pipeRetryWaitMax, until one succeeds.
const pipeWaitMax, pipeRetryWaitMax = 2 * time.Second, 10 * time.Millisecond

// file appends JSON lines to a path. It reopens the path when the file has been rotated.
type file struct {
	path    string
	encoder zapcore.Encoder

	mu struct {
		lockorder.Mutex[lockorder.Files]
		open     *os.File
		identity os.FileInfo
		isClosed bool
		isHung   bool // the last write has timed out
		isTorn   bool // the file ends within a line
	}
}

func openFile(path string) (*file, error) {
	f := &file{path: path, encoder: zapcore.NewJSONEncoder(zapcore.EncoderConfig{
		TimeKey: "time", EncodeTime: zapcore.RFC3339NanoTimeEncoder,
	})}
	return f, f.reopenLocked()
}

func (f *file) reopenLocked() error {
	next, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		return fmt.Errorf("cannot open the audit log: %w; check --audit-log", err)
	}
	if f.mu.open != nil {
		_ = f.mu.open.Close() // Each write has reported its own error.
	}
	f.mu.open, f.mu.isTorn = next, false
	f.mu.identity, _ = next.Stat() // Without an identity, the next write opens the path again.
	return nil
}

func (f *file) write(entry zapcore.Entry, fields []zap.Field) error {
	entry.Time = entry.Time.UTC()
	line, err := f.encoder.EncodeEntry(entry, fields)
	if err != nil {
		return err
	}
	defer line.Free()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.isClosed {
		return os.ErrClosed
	}
	if current, err := os.Stat(f.path); err != nil || !os.SameFile(current, f.mu.identity) {
		if err := f.reopenLocked(); err != nil {
			return err
		}
	}
	return f.appendLocked(line.Bytes())
}

func (f *file) appendLocked(line []byte) error {
	wait := pipeWaitMax
	if f.mu.isHung {
		wait = pipeRetryWaitMax
	}
	if f.mu.isTorn {
		line = append([]byte{'\n'}, line...)
	}
	_ = f.mu.open.SetWriteDeadline(clock.Real().Now().Add(wait)) // A regular file has no deadlines.
	n, err := f.mu.open.Write(line)
	f.mu.isHung = errors.Is(err, os.ErrDeadlineExceeded)
	if n > 0 {
		f.mu.isTorn = line[n-1] != '\n'
	}
	return err
}

func (f *file) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.isClosed = true
	_ = f.mu.open.Close() // Each write has reported its own error.
}
