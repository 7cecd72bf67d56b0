package crash

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	// recoveryPointHistories is the number of histories that TestCorruptRecoveryPoints runs.
	recoveryPointHistories = 20
	// recoveryPointBytes is the size of a recovery-point file.
	recoveryPointBytes = 2048
)

// TestCorruptRecoveryPoints overwrites the whole recovery-point file of each log, after a simulated
// kill or power cut that follows each operation. Recovery must still find all acknowledged data in
// the segments and the journal. The histories omit truncations, because only the recovery-point
// file records them.
func TestCorruptRecoveryPoints(t *testing.T) {
	seeds := manySeeds(recoveryPointHistories)
	if *seedFlag != 0 {
		seeds = []uint64{*seedFlag}
	}
	for _, seed := range seeds {
		w := newWorld(seed)
		w.o.writePath, w.o.replays = journaled, true
		if err := w.run(func() error { return w.corruptRecoveryPoints() }); err != nil {
			t.Error(err)
		}
	}
}

func (w *world) corruptRecoveryPoints() error {
	if err := w.open(); err != nil {
		return err
	}
	for range historyOps {
		c := w.random()
		if c.name == "truncation" {
			continue
		}
		if err := w.do(c); err != nil {
			return err
		}
		for i := range logCount {
			for _, keep := range keepFractions {
				for _, with := range []byte{0, 0xa5} {
					if err := w.corruptRecoveryPoint(w.fs.CrashClone(keep, w.rng), i, with); err != nil {
						return fmt.Errorf("the recovery-point file of log %d was filled with %#x, %v was kept: %w", i, with, keep, err)
					}
				}
			}
		}
	}
	return nil
}

// corruptRecoveryPoint fills the recovery-point file of log i with one byte value, and checks the
// recovery.
func (w *world) corruptRecoveryPoint(fs *vfs.Crash, i int, with byte) error {
	if err := overwrite(fs, fs.PathJoin(logDir(i), recoveryPointName), bytes.Repeat([]byte{with}, recoveryPointBytes),
		0); err != nil {
		return err
	}
	n, err := openNode(fs, w.o, nil)
	if err != nil {
		return err
	}
	defer n.abandon()
	for k, p := range w.promises() {
		l := n.logs[k]
		if k == i && int64(l.Start()) < p.start {
			p.start, p.startTo = int64(l.Start()), int64(l.Start())
		}
		if err := p.checkOpened(l); err != nil {
			return fmt.Errorf("log %d: %w", k, err)
		}
	}
	return nil
}
