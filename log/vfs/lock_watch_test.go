package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func lockNewDir(t testing.TB) (dir string, _ *DirLock) {
	dir = filepath.Join(t.TempDir(), "data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	lock, err := NewDirLock(OS(), dir, Holder{Pid: 1})
	if err != nil {
		t.Fatal(err)
	}
	return dir, lock
}

func TestALockNoticesTheLossOfItsDirectory(t *testing.T) {
	var dir, name string
	rename := func() error { return os.Rename(dir, dir+".old") }
	for _, c := range []struct {
		name   string
		do     func() error
		isLost bool
	}{
		{"untouched", func() error { return nil }, false},
		{"renamed", rename, false},
		{"renamed and linked", func() error { return errors.Join(rename(), os.Symlink(dir+".old", dir)) }, false},
		{"touched", func() error { return os.Chtimes(name, time.Unix(1, 0), time.Unix(1, 0)) }, false},
		{"hard link", func() error { return os.Link(name, dir+".link") }, false},
		{"removed", func() error { return os.RemoveAll(dir) }, true},
		{"emptied", func() error { return os.Remove(name) }, true},
		{"emptied on NFS", func() error { return os.Rename(name, filepath.Join(dir, ".nfs0001")) }, true},
		{"renamed and removed", func() error { return errors.Join(rename(), os.RemoveAll(dir+".old")) }, true},
		{"replaced by an empty one", func() error { return errors.Join(rename(), os.Mkdir(dir, 0o700)) }, true},
		{"replaced by a copy", func() error { return errors.Join(rename(), os.CopyFS(dir, os.DirFS(dir+".old"))) }, true},
		{"overwritten in place", func() error { return os.WriteFile(name, nil, 0o600) }, true},
	} {
		var lock *DirLock
		dir, lock = lockNewDir(t)
		name = filepath.Join(dir, lockName)
		must(t, c.do())
		if err := lock.Check(); errors.Is(err, ErrRemoved) != c.isLost {
			t.Errorf("%s: the check gives %v", c.name, err)
		}
		_ = lock.Close() // It fails in a renamed directory.
	}
}

func TestALostLockLeavesItsSuccessorAlone(t *testing.T) {
	dir, old := lockNewDir(t)
	must(t, os.Remove(filepath.Join(dir, lockName)))
	next, err := NewDirLock(OS(), dir, Holder{Pid: 2})
	must(t, err)
	must(t, errors.Join(old.Close(), next.Check(), next.Close()))
}

func TestOnlyAnotherProgramUnlinksAFile(t *testing.T) {
	pool, name := OS(), filepath.Join(t.TempDir(), "log")
	for i, c := range []struct {
		do   func() error
		want error
	}{
		{func() error { return pool.Remove(name) }, nil},
		{func() error { return pool.WriteFileAtomic(name, nil) }, nil},
		{func() error { return os.Rename(name, name+".old") }, nil},
		{func() error { return os.Remove(name) }, ErrRemoved},
		{func() error { return OS().WriteFileAtomic(name, nil) }, ErrRemoved},
	} {
		f := openLog(t, pool, name)
		must(t, c.do())
		if err := CheckLinked(f); !errors.Is(err, c.want) {
			t.Errorf("case %d gives %v, want %v", i, err, c.want)
		}
		must(t, f.Close())
	}
}

// BenchmarkCommitChecks compares the two checks of a commit with its write and sync.
func BenchmarkCommitChecks(b *testing.B) {
	dir, lock := lockNewDir(b)
	defer lock.Close()
	f, err := OS().OpenLog(filepath.Join(dir, "journal"))
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()
	block := AlignedBuffer(DirectAlign)
	checks := func() error { return errors.Join(lock.Check(), CheckLinked(f)) }
	sync := func() error { return errors.Join(f.WriteDirect(block, 0), f.SyncData()) }
	both := func() error { return errors.Join(sync(), checks()) }
	for name, do := range map[string]func() error{"checks": checks, "sync": sync, "both": both} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if err := do(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
