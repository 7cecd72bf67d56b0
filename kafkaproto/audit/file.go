package audit

import (
	"fmt"
	"os"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// file appends JSON lines to a path. It reopens the path when the file has been rotated.
type file struct {
	path    string
	encoder zapcore.Encoder

	mu struct {
		lockorder.Mutex[lockorder.Files]
		open     *os.File
		identity os.FileInfo
		isClosed bool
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
	f.mu.open = next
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
	_, err = f.mu.open.Write(line.Bytes())
	return err
}

func (f *file) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.isClosed = true
	_ = f.mu.open.Close() // Each write has reported its own error.
}
