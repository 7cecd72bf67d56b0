package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// pairedFile is one file, opened in a pool and in a file system without one.
type pairedFile struct{ pooled, plain LogFile }

// pairedTest runs every operation with and without a pool, and compares the results.
type pairedTest struct {
	t      *testing.T
	rng    *rand.Rand
	pool   *Pool
	plain  FS
	opened []pairedFile
}

func (p *pairedTest) name() string { return fmt.Sprintf("/d%d/f%d", p.rng.IntN(2), p.rng.IntN(5)) }

// both runs do on both file systems, which must agree on whether it succeeds.
func (p *pairedTest) both(what string, do func(fsys FS) error) {
	p.t.Helper()
	got, want := do(p.pool), do(p.plain)
	if (got == nil) != (want == nil) {
		p.t.Fatalf("%s: %v in the pool, %v without", what, got, want)
	}
}

func (p *pairedTest) open() {
	name := p.name()
	p.opened = append(p.opened, pairedFile{openLog(p.t, p.pool, name), openLog(p.t, p.plain, name)})
}

func (p *pairedTest) close(i int) {
	must(p.t, p.opened[i].pooled.Close())
	must(p.t, p.opened[i].plain.Close())
	p.opened = slices.Delete(p.opened, i, i+1)
}

// use runs a random operation on an open file, which may have been renamed or removed.
func (p *pairedTest) use(f pairedFile) {
	switch off := int64(p.rng.IntN(3 * DirectAlign)); p.rng.IntN(6) {
	case 0:
		for _, file := range []LogFile{f.pooled, f.plain} {
			must(p.t, file.Truncate(off))
		}
	case 1:
		must(p.t, f.pooled.SyncData())
		must(p.t, f.plain.SyncData())
	case 2:
		page := pages(1, byte(p.rng.IntN(250)))
		must(p.t, f.pooled.WriteDirectAll([][]byte{page}, DirectAlign))
		must(p.t, f.plain.WriteDirectAll([][]byte{page}, DirectAlign))
	default:
		text := fmt.Sprint(p.rng.Uint64())
		writeAt(p.t, f.pooled, text, off)
		writeAt(p.t, f.plain, text, off)
	}
}

func (p *pairedTest) check(f pairedFile) {
	p.t.Helper()
	var content [2][]byte
	for i, file := range []LogFile{f.pooled, f.plain} {
		size, err := file.Size()
		must(p.t, err)
		content[i] = make([]byte, size)
		if size > 0 {
			_, err = file.ReadAt(content[i], 0)
			must(p.t, err)
		}
	}
	if !bytes.Equal(content[0], content[1]) {
		p.t.Fatalf("content differs: %d bytes in the pool, %d without", len(content[0]), len(content[1]))
	}
}

func (p *pairedTest) step() {
	switch op := p.rng.IntN(100); {
	case len(p.opened) == 0 || op < 10 && len(p.opened) < 12:
		p.open()
	case op < 20:
		p.close(p.rng.IntN(len(p.opened)))
	case op < 25:
		name := p.name()
		p.both("remove", func(fsys FS) error { return fsys.Remove(name) })
	case op < 32:
		from, to := p.name(), p.name()
		p.both("rename", func(fsys FS) error { return fsys.Rename(from, to) })
	case op < 36:
		name, text := p.name(), []byte(fmt.Sprint(p.rng.Uint64()))
		p.both("replace", func(fsys FS) error { return fsys.WriteFileAtomic(name, text) })
	case op < 37:
		dir := fmt.Sprintf("/d%d", p.rng.IntN(2))
		p.both("remove all", func(fsys FS) error {
			return errors.Join(fsys.RemoveAll(dir), fsys.MkdirAll(dir, 0o755))
		})
	case op < 65:
		p.check(p.opened[p.rng.IntN(len(p.opened))])
	default:
		p.use(p.opened[p.rng.IntN(len(p.opened))])
	}
}

// TestPoolIsTransparent randomly writes, reads, renames, removes and replaces many files in a pool
// of two descriptors, and compares the results with an unpooled file system.
func TestPoolIsTransparent(t *testing.T) {
	seed := seeds.New(t)
	for run := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, run))
		inner := NewFaulty(NewCrash(1))
		p := &pairedTest{t: t, rng: rng, pool: NewPool(inner, 2), plain: NewCrash(1)}
		for _, fsys := range []FS{p.pool, p.plain} {
			must(t, errors.Join(fsys.MkdirAll("/d0", 0o755), fsys.MkdirAll("/d1", 0o755)))
		}
		for range 300 {
			p.step()
		}
		for _, f := range p.opened {
			p.check(f)
		}
		for len(p.opened) > 0 {
			p.close(0)
		}
		if open, _ := p.pool.FDs(); open != 0 || inner.OpenFDs() != 0 || len(p.pool.mu.named) > 0 ||
			p.pool.mu.ring.Len() > 0 {
			t.Fatalf("leak: %d descriptors counted, %d open, %d paths and %d files tracked", open,
				inner.OpenFDs(), len(p.pool.mu.named), p.pool.mu.ring.Len())
		}
	}
}

// TestPoolKeepsItsBound opens far more synced and unsynced files than the pool has descriptors. The
// slightly higher limit of the wrapped file system must never be hit.
func TestPoolKeepsItsBound(t *testing.T) {
	inner := NewFaulty(NewCrash(1))
	pool := NewPool(inner, 20)
	dir := newDir(t, pool)
	inner.SetFDLimit(20 + 2)
	var files []LogFile
	for i := range 500 {
		f := openLog(t, pool, pool.PathJoin(dir, fmt.Sprint(i)))
		writeAt(t, f, fmt.Sprint(i), 0)
		if i%3 > 0 {
			must(t, f.SyncData())
		}
		files = append(files, f)
		if open := inner.OpenFDs(); open > 20 {
			t.Fatalf("%d descriptors after %d files", open, i+1)
		}
	}
	if n := inner.Stats().Injected; n > 0 {
		t.Errorf("%d opens failed with EMFILE", n)
	}
	for i, f := range files {
		want := fmt.Sprint(i)
		got := make([]byte, len(want))
		if _, err := f.ReadAt(got, 0); err != nil || string(got) != want {
			t.Fatalf("file %d has %q, %v", i, got, err)
		}
	}
}

// TestPoolEvictsOnEMFILE exhausts the process's descriptors. Any open must evict log files, and
// fail only if none is left to evict. The pool must recover once descriptors are available.
func TestPoolEvictsOnEMFILE(t *testing.T) {
	inner := NewFaulty(NewCrash(1))
	pool := NewPool(inner, 100)
	dir := newDir(t, pool)
	f := openLog(t, pool, pool.PathJoin(dir, "log"))
	writeAt(t, f, "text", 0)
	must(t, f.SyncData())
	inner.SetFDLimit(1)
	must(t, pool.SyncDir(dir))
	if n := inner.OpenFDs(); n != 0 {
		t.Fatalf("%d descriptors are open", n)
	}
	other, err := inner.OpenDir(dir)
	must(t, err)
	if _, err := f.ReadAt(make([]byte, 4), 0); !IsOutOfFDs(err) {
		t.Errorf("read without a free descriptor: %v", err)
	}
	if err := pool.SyncDir(dir); !IsOutOfFDs(err) {
		t.Errorf("SyncDir without a free descriptor: %v", err)
	}
	must(t, other.Close())
	got := make([]byte, 4)
	if _, err := f.ReadAt(got, 0); err != nil || string(got) != "text" {
		t.Errorf("read %q, %v", got, err)
	}
}

// TestPoolReportsAFailedSync fails the sync during an eviction. Every later sync of that file must
// return the error, although the disk would report success.
func TestPoolReportsAFailedSync(t *testing.T) {
	inner := NewFaulty(NewCrash(1))
	pool := NewPool(inner, 1)
	dir := newDir(t, pool)
	f := openLog(t, pool, pool.PathJoin(dir, "log"))
	writeAt(t, f, "text", 0)
	inner.Add(Fault{Op: OpSync, Times: 1, Err: ErrIO})
	must(t, openLog(t, pool, pool.PathJoin(dir, "other")).Close())
	if inner.Stats().Injected != 1 {
		t.Fatal("nothing was synced")
	}
	for range 2 {
		if err := f.SyncData(); !errors.Is(err, ErrIO) {
			t.Errorf("synced: %v", err)
		}
	}
}

// TestPoolWithoutAFile checks that an evicted file that was removed externally is not recreated.
func TestPoolWithoutAFile(t *testing.T) {
	dir := t.TempDir()
	pool := NewPool(OS(), 1)
	f := openLog(t, pool, filepath.Join(dir, "log"))
	must(t, openLog(t, pool, filepath.Join(dir, "other")).Close())
	must(t, os.Remove(filepath.Join(dir, "log")))
	if _, err := f.Size(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("size: %v", err)
	}
	// A file that is removed through the pool while no descriptor is available returns ErrGone.
	g := openLog(t, pool, filepath.Join(dir, "log"))
	must(t, openLog(t, pool, filepath.Join(dir, "other")).Close())
	pool.FS = NewFaulty(pool.FS, Fault{Op: OpOpen, Err: unix.EMFILE})
	must(t, pool.Remove(filepath.Join(dir, "log")))
	pool.FS = OS()
	if _, err := g.Size(); !errors.Is(err, ErrGone) {
		t.Errorf("size: %v", err)
	}
	must(t, errors.Join(f.Close(), g.Close()))
}

// TestPoolConcurrent uses private files and a shared file from more goroutines than there are
// descriptors.
func TestPoolConcurrent(t *testing.T) {
	pool := NewPool(OS(), 3)
	dir := t.TempDir()
	shared := openLog(t, pool, filepath.Join(dir, "shared"))
	var wg sync.WaitGroup
	for n := range 8 {
		wg.Go(func() { // ends by itself; Wait below waits for it
			own, err := pool.OpenLog(filepath.Join(dir, fmt.Sprint(n)))
			if err != nil {
				t.Error(err)
				return
			}
			for i := range 200 {
				text := []byte(fmt.Sprintf("%3d %3d", n, i))
				for _, f := range []LogFile{own, shared} {
					got := make([]byte, len(text))
					_, err := f.WriteAt(text, int64(n)*100)
					if err == nil && i%10 == 0 {
						err = f.SyncData()
					}
					if err == nil {
						_, err = f.ReadAt(got, int64(n)*100)
					}
					if err != nil || !bytes.Equal(got, text) {
						t.Errorf("read %q, want %q: %v", got, text, err)
						return
					}
				}
			}
			if err := own.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	must(t, shared.Close())
	if open, _ := pool.FDs(); open != 0 {
		t.Errorf("%d descriptors are still counted", open)
	}
}

// BenchmarkPool measures the overhead of the pool on a read.
func BenchmarkPool(b *testing.B) {
	for _, fsys := range []FS{NewPool(OS(), 100).FS.(*Pool).FS, OS()} {
		b.Run(fmt.Sprintf("%T", fsys), func(b *testing.B) {
			f, err := fsys.OpenLog(filepath.Join(b.TempDir(), "f"))
			if err != nil {
				b.Fatal(err)
			}
			defer f.Close()
			p := make([]byte, 512)
			if _, err := f.WriteAt(p, 0); err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				if _, err := f.ReadAt(p, 0); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// TestPoolEvictsForRemoveAll checks that RemoveAll is retried when it has no descriptor to list a
// directory.
func TestPoolEvictsForRemoveAll(t *testing.T) {
	inner := NewFaulty(NewCrash(1))
	pool := NewPool(inner, 100)
	dir := newDir(t, pool)
	kept := openLog(t, pool, pool.PathJoin(dir, "kept"))
	gone := pool.PathJoin(dir, "gone")
	must(t, pool.MkdirAll(gone, 0o755))
	inner.Add(Fault{Op: OpRemove, Times: 1, Err: unix.EMFILE})
	must(t, pool.RemoveAll(gone))
	if _, err := pool.Stat(gone); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the directory still exists: %v", err)
	}
	must(t, kept.Close())
}
