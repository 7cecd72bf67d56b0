package journal

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	smallFile = 32 * blockBytes
	largeFile = 8 * smallFile
)

// growing drives a journal with its goroutine inside a synctest bubble, as its owner would.
type growing struct {
	t        *testing.T
	j        *Journal
	commits  int64
	releases int
}

func startGrowing(t *testing.T, fs vfs.FS) *growing {
	o := testOptions(fs)
	o.FileBytesMin, o.FileBytes, o.FilesMax, o.Manual = smallFile, largeFile, 8, false
	g := &growing{t: t, j: start(t, o)}
	t.Cleanup(func() { _ = g.j.Close() }) // The test may have closed it.
	return g
}

// commit commits n records, each with one entry of the given size. The logs take turns.
func (g *growing) commit(n, logs, size int, releases bool) {
	g.t.Helper()
	for range n {
		synctest.Wait()
		g.commits++
		_, err := g.j.Commit([]Entry{entry(fmt.Sprint("log-", g.commits%int64(logs)), g.commits, size)})
		must(g.t, err)
		synctest.Wait()
		if releases && len(g.j.NeedsRelease()) > 0 {
			<-g.j.NeedsRelease()
			g.j.Release(g.j.OldestFileEnd())
			g.releases++
		}
	}
	synctest.Wait()
}

// expect checks the number of files, and their size in the statistics and on the disk.
func (g *growing) expect(files int, size int64) {
	g.t.Helper()
	var sizes []int64
	for slot := range uint32(files) {
		info, err := g.j.o.FS.Stat(g.j.o.FS.PathJoin(testDir, fileName(slot)))
		must(g.t, err)
		sizes = append(sizes, info.Size())
	}
	s := g.j.Stats()
	if s.Files != files || s.FileBytes != int64(files)*size || s.Waits > 0 ||
		slices.Min(sizes) != size || slices.Max(sizes) != size {
		g.t.Fatalf("want %d files of %d bytes and no wait; got %v and %+v", files, size, sizes, s)
	}
}

func TestALightLoadKeepsTwoSmallFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startGrowing(t, newFS(t, 1))
		g.commit(500, fewLogs, 100, true)
		g.expect(2, smallFile)
	})
}

func TestALargerFileIsLightWithMoreLogs(t *testing.T) {
	for _, c := range []struct {
		mib, logs int64
		want      bool
	}{{4, 8, true}, {4, 9, false}, {8, 15, true}, {8, 17, false}, {16, 31, true}, {32, 33, false}} {
		var load fileLoad
		for i := range c.mib<<20/blockBytes - firstRecord/blockBytes {
			load.add([]Entry{{Log: fmt.Sprint(i % c.logs)}})
		}
		if got := load.isLight(c.mib << 20); got != c.want {
			t.Errorf("%d MiB with %d logs: light is %v", c.mib, c.logs, got)
		}
	}
}

func TestALateReleaseDelaysNoCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startGrowing(t, newFS(t, 1))
		g.commit(80, 1, 100, false)
		g.expect(4, smallFile)
	})
}

func TestAHeavyLoadGetsTheWholeJournal(t *testing.T) {
	for name, load := range map[string]struct{ logs, blocks int }{
		"many logs": {fewLogs + 1, 1}, "large records": {1, 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := newFS(t, 1)
				g := startGrowing(t, fs)
				perFile, size := (largeFile-firstRecord)/blockBytes/load.blocks, load.blocks*blockBytes-200
				g.commit(8*perFile, load.logs, size, true)
				g.expect(6, largeFile)
				g.releases = 0
				g.commit(3*perFile, load.logs, size, true)
				if g.releases != 3 {
					t.Errorf("%d releases while three large files were filled", g.releases)
				}
				must(t, g.j.Close())
				g = startGrowing(t, fs)
				g.commit(10, 1, 100, true)
				g.expect(6, largeFile)
			})
		})
	}
}

func TestAFileThatCannotGrowIsRecycled(t *testing.T) {
	fs := newFS(t, 1)
	faulty := vfs.NewFaulty(fs)
	o := testOptions(faulty)
	o.FileBytesMin, o.FileBytes = smallFile, largeFile
	j := start(t, o)
	_, err := j.Commit([]Entry{entry("a", 0, smallFile/2)})
	must(t, err)
	j.Release(1)
	faulty.Add(vfs.Fault{Op: vfs.OpWrite, Times: 1, Err: syscall.ENOSPC, Written: blockBytes})
	e := entry("a", 3, smallFile/2)
	_, err = j.Commit([]Entry{e})
	must(t, err)
	info, err := fs.Stat(fs.PathJoin(testDir, fileName(0)))
	must(t, err)
	if s := j.Stats(); s.Files != 1 || s.Recycled != 1 || info.Size() != smallFile {
		t.Errorf("the file has %d bytes; %+v", info.Size(), s)
	}
	o.FS = fs.Crash(0, nil)
	j, err = Open(o)
	must(t, err)
	if got := replayAll(t, j, 0)["a"]; len(got) != 1 || got[0].text != stored(e) {
		t.Errorf("replayed %d entries, want the second commit", len(got))
	}
}

// TestACrashWhileAFileGrows cuts the power at each operation of a commit that extends a file.
func TestACrashWhileAFileGrows(t *testing.T) {
	fs := newFS(t, 1)
	faulty, rng := vfs.NewFaulty(fs), rand.New(rand.NewPCG(1, 2))
	o := testOptions(faulty)
	o.FileBytesMin, o.FileBytes = 4*blockBytes, 8*blockBytes
	j := start(t, o)
	entries := []Entry{entry("a", 0, blockBytes)} // The file is too short for a second such record.
	for i := range fewLogs {
		entries = append(entries, entry(fmt.Sprint("log-", i), 0, 10))
	}
	_, err := j.Commit(entries)
	must(t, err)
	j.Release(1)
	var crashed []vfs.FS
	faulty.Add(vfs.Fault{Op: vfs.OpAny, Before: func(string) {
		for range 30 {
			crashed = append(crashed, fs.CrashClone(0.5, rng))
		}
	}})
	_, err = j.Commit(entries)
	must(t, err)
	if s := j.Stats(); s.Files != 1 || s.FileBytes != o.FileBytes {
		t.Errorf("the file has not grown: %+v", s)
	}
	for _, o.FS = range crashed {
		if s, err := start(t, o).Commit(entries); err != nil || s < 2 {
			t.Fatalf("the commit after the crash has sequence %d and error %v", s, err)
		}
	}
}

func TestSlowGrowthDelaysNoCommit(t *testing.T) {
	const least = 1 << 20
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewFaulty(newFS(t, 1))
		o := testOptions(fs)
		o.FileBytesMin, o.FileBytes, o.FilesMax, o.Manual = least, 4*least, 8, false
		g := &growing{t: t, j: start(t, o)}
		defer g.j.Close()
		// The third file should get twice the size, but its first zeros take until the second is nearly full.
		slow := make(chan struct{})
		fs.Add(vfs.Fault{Op: vfs.OpWrite, Glob: fileName(2), Times: 1, Before: func(string) { <-slow }})
		g.commit(9+8, 1, least/10, false)
		close(slow)
		g.commit(2, 1, least/10, false)
		info, err := fs.Stat(fs.PathJoin(testDir, fileName(2)))
		must(t, err)
		if s := g.j.Stats(); info.Size() != least || s.Waits > 0 {
			t.Errorf("the third file has %d bytes, want %d and no wait: %+v", info.Size(), least, s)
		}
	})
}
