package replication

import (
	"errors"
	"fmt"
	"io/fs"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// cleanStopFile need not be removed on a single node. Every start begins with a metadata command,
// even in a version that ignores this file, so the file is valid for the next start only.
const cleanStopFile = datadir.CleanStop

func cleanStopText(end batch.Offset) string { return fmt.Sprintf(datadir.CleanStopText, end) }

// wasStoppedCleanly reports whether the previous run closed all logs, which means that they are
// durable. It must be called before the first metadata command of this run.
func (m *Manager) wasStoppedCleanly() bool {
	text, err := m.o.FS.ReadFile(m.o.FS.PathJoin(m.o.DataDir, cleanStopFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.o.Logger.Warn("cannot read the clean-stop file; syncing every log, as after a crash",
			zap.Error(err))
	}
	return err == nil && string(text) == cleanStopText(m.store.End())
}

// removeCleanStop durably removes cleanStopFile. A broker must do so, because its start writes no
// metadata command that would invalidate the file.
func (m *Manager) removeCleanStop() error {
	err := m.o.FS.Remove(m.o.FS.PathJoin(m.o.DataDir, cleanStopFile))
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = m.o.FS.SyncDir(m.o.DataDir)
	}
	if err != nil {
		return fmt.Errorf("remove the clean-stop file: %w", err)
	}
	return nil
}

// writeCleanStop writes cleanStopFile after all logs are closed. A failure only makes the next
// start slower.
func (m *Manager) writeCleanStop(end batch.Offset) {
	path := m.o.FS.PathJoin(m.o.DataDir, cleanStopFile)
	if err := m.o.FS.WriteFileAtomic(path, []byte(cleanStopText(end))); err != nil {
		m.o.Logger.Warn("cannot write the clean-stop file; the next start will sync every log",
			zap.Error(err))
	}
}
