package vfs

import (
	"errors"
	"testing"
	"time"
)

const stallTick = 100 * time.Millisecond

func tickFor(timer *StallTimer, d time.Duration) {
	for range d / stallTick {
		timer.Tick(stallTick)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestEveryKindOfOperationIsTimed(t *testing.T) {
	onLog := func(do func(f LogFile) error) func(FS) error {
		return func(fs FS) error {
			f, err := fs.OpenLog("/file")
			if err != nil {
				return err
			}
			return errors.Join(do(f), f.Close())
		}
	}
	for op, do := range map[Op]func(fs FS) error{
		OpOpen:     onLog(func(LogFile) error { return nil }),
		OpWrite:    onLog(func(f LogFile) error { return f.WriteDirect(AlignedBuffer(DirectAlign), 0) }),
		OpSync:     onLog(LogFile.SyncData),
		OpTruncate: onLog(func(f LogFile) error { return f.Truncate(0) }),
		OpAllocate: onLog(func(f LogFile) error { return f.Allocate(0, 1) }),
		OpRead:     onLog(func(f LogFile) error { _, err := f.ReadAt(make([]byte, 1), 0); return err }),
		OpCreate:   func(fs FS) error { return fs.WriteFileAtomic("/other", nil) },
		OpSyncDir:  func(fs FS) error { return fs.SyncDir("/") },
		OpRename:   func(fs FS) error { return fs.Rename("/file", "/other") },
		OpRemove:   func(fs FS) error { return fs.Remove("/file") },
		OpMkdir:    func(fs FS) error { return fs.MkdirAll("/dir", 0o755) },
		OpList:     func(fs FS) error { _, err := fs.List("/"); return err },
		OpStat:     func(fs FS) error { _, err := fs.Stat("/file"); return err },
	} {
		t.Run(op.String(), func(t *testing.T) {
			inner := NewFaulty(NewCrash(1))
			if err := inner.WriteFileAtomic("/file", []byte("x")); err != nil {
				t.Fatal(err)
			}
			fs := WithStallTimer(inner)
			timer := TimerOf(fs)
			stalled := timer.Stalled()
			inner.Add(Fault{Op: op, Times: 1, Before: func(string) {
				tickFor(timer, StallAfter-stallTick)
				if timer.Stall() != 0 {
					t.Error("the stall is reported early")
				}
				timer.Tick(stallTick)
				if timer.Stall() != StallAfter {
					t.Errorf("the stall is %v, want %v", timer.Stall(), StallAfter)
				}
			}})
			if err := do(fs); err != nil || !isClosed(stalled) {
				t.Fatalf("error %v; stall reported: %v", err, isClosed(stalled))
			}
			timer.Tick(stallTick)
			if timer.Stall() != 0 || isClosed(timer.Stalled()) {
				t.Error("the stall outlasts the operation")
			}
		})
	}
}

func TestASlowDiskDoesNotHang(t *testing.T) {
	timer := NewStallTimer()
	// Overlapping operations keep the disk busy all the time, and none is a sync.
	for last, i := timer.Begin(), 0; i <= 50; i++ {
		tickFor(timer, 2*time.Second)
		next := timer.Begin()
		last.End()
		if timer.Stall() != 0 {
			t.Fatal("a busy disk counts as hung")
		}
		if last = next; i == 50 {
			last.End()
		}
	}
	tickFor(timer, stallTick)
	timer.Begin()
	for elapsed := time.Second; elapsed <= stallAnywayAfter; elapsed += time.Second {
		timer.endSync(timer.Begin())
		tickFor(timer, time.Second)
		if (timer.Stall() != 0) != (elapsed == stallAnywayAfter) {
			t.Fatalf("%v into a long operation beside short syncs, the stall is %v", elapsed, timer.Stall())
		}
	}
}

func TestAStallLastsUntilTheOperationReturns(t *testing.T) {
	timer := NewStallTimer()
	first := timer.Begin()
	var others []Operation
	for range 3 * stallSlots {
		others = append(others, timer.Begin())
		timer.Tick(stallTick)
	}
	for _, o := range others {
		timer.endSync(o)
	}
	timer.Tick(stallTick)
	if timer.Stall() != (3*stallSlots+1)*stallTick {
		t.Fatalf("the stall is %v", timer.Stall())
	}
	first.End()
	timer.Tick(stallTick)
	timer.beginBulk()
	tickFor(timer, 2*StallAfter)
	if timer.Stall() != 0 {
		t.Fatal("removing a large directory counts as a stall")
	}
}

func BenchmarkStallTimer(b *testing.B) {
	timer := NewStallTimer()
	for b.Loop() {
		timer.Begin().End()
	}
}
