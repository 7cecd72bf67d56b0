package replication

import (
	"errors"
	"fmt"
	"io/fs"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
)

// cleanStopFile says that every log was closed, and after how many metadata commands. The first
// thing that a start does is a command, also that of a version that knows nothing of the file. So
// it counts for the next start only, whatever becomes of that one, and nobody has to remove it.
const cleanStopFile = "clean-stop"

func cleanStopText(end batch.Offset) string {
	return fmt.Sprintf("closed cleanly after %d metadata commands\n", end)
}

// wasStoppedCleanly says that what lies in the logs is as their last owner has closed it, and
// durable. It is asked before the first command of this life.
func (m *Manager) wasStoppedCleanly() bool {
	text, err := m.o.FS.ReadFile(m.o.FS.PathJoin(m.o.DataDir, cleanStopFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.o.Logger.Warn("it is not known whether the last stop was clean; the start syncs every log",
			zap.Error(err))
	}
	return err == nil && string(text) == cleanStopText(m.store.End())
}

// forgetCleanStop is for a broker, whose start is no command.
func (m *Manager) forgetCleanStop() error {
	err := m.o.FS.Remove(m.o.FS.PathJoin(m.o.DataDir, cleanStopFile))
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = m.o.FS.SyncDir(m.o.DataDir)
	}
	if err != nil {
		return fmt.Errorf("forget the last clean stop: %w", err)
	}
	return nil
}

// noteCleanStop writes the file, after everything was closed. Without it the next start takes
// longer.
func (m *Manager) noteCleanStop(end batch.Offset) {
	path := m.o.FS.PathJoin(m.o.DataDir, cleanStopFile)
	if err := m.o.FS.WriteFileAtomic(path, []byte(cleanStopText(end))); err != nil {
		m.o.Logger.Warn("the clean stop was not noted; the next start syncs every log", zap.Error(err))
	}
}
