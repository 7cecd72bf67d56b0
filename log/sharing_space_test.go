package log

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/log/vfs"
)

func TestSharedBytesAreWrittenAndAllocatedOnce(t *testing.T) {
	n := newSharedNode(t, withBlocks)
	n.write(1, 100, 0, 1) // The journal fills its first files.
	written, used := n.fs.Stats().BytesWritten, n.blocks.used()
	const payload = 8 * 2 * 100_000
	n.write(8, 100_000, 0, 1)
	mustFlush(t, n.logs[0])
	mustFlush(t, n.logs[1])
	if got := n.fs.Stats().BytesWritten - written; got < payload || got > payload*12/10 {
		t.Errorf("%d bytes were written for %d", got, payload)
	}
	if got := n.blocks.used() - used; got > payload*11/10 {
		t.Errorf("%d bytes take %d of the disk", payload, got)
	}
	n.checkUnshares()
	if n.c.Stats().UnsharedBytes > payload*101/100 {
		t.Errorf("%d bytes were copied for %d", n.c.Stats().UnsharedBytes, payload)
	}
}

func TestAWriteBackSkipsSharedBlocks(t *testing.T) {
	const k = 1 << 10
	for name, c := range map[string]struct {
		extents []shared.Extent
		want    []blockRange
	}{
		"none":       {nil, []blockRange{{0, 200 * k}}},
		"all":        {[]shared.Extent{{Length: 199 * k}}, nil},
		"the middle": {[]shared.Extent{{Pos: 5 * k, Length: 100 * k}}, []blockRange{{0, 8 * k}, {104 * k, 200 * k}}},
		"a few":      {[]shared.Extent{{Pos: 5 * k, Length: 20 * k}}, []blockRange{{0, 200 * k}}},
	} {
		if got := ownBlocks(0, 199*k, c.extents); !slices.Equal(got, c.want) {
			t.Errorf("%s shared: %v, want %v", name, got, c.want)
		}
	}
}

func TestWhatIsNotShared(t *testing.T) {
	for name, prepare := range map[string]func(n *sharedNode){
		"calm disk":     func(n *sharedNode) { n.isCalm = true },
		"kind of log":   func(n *sharedNode) { n.logs[0].AllowSharing(false) },
		"small commits": func(n *sharedNode) { n.c.o.Sharing.o.Tuning.PartBytesMin = 2000 },
		"low disk":      func(n *sharedNode) { n.leave(2 * sharedFileBytes) },
	} {
		n := newSharedNode(t, withBlocks)
		prepare(n)
		n.c.checkLoad()
		n.write(3, 300, 0)
		if len(n.files()) > 0 {
			t.Errorf("%s: the node has %v", name, n.files())
		}
	}
}

func TestASharedWriteWithoutSpaceGoesToTheSegments(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpOpen, vfs.OpAllocate, vfs.OpWrite} {
		n := newSharedNode(t)
		n.fs.Add(vfs.Fault{Op: op, Glob: "*.shared", Err: vfs.ErrNoSpace})
		n.write(1, 3000, 0, 1)
		if n.c.Stats().DirectBytes < 6000 {
			t.Errorf("%v: %d bytes were written directly", op, n.c.Stats().DirectBytes)
		}
		n.afterPowerCut(0).checkUnshares()
	}
}

func TestALogThatIsNotOpenKeepsItsSharedFiles(t *testing.T) {
	for name, hide := range map[string]func(n *sharedNode){
		"closed":   func(n *sharedNode) { n.collect(false); n.closeLog(0) },
		"unopened": func(n *sharedNode) { n.leftClosed = 0; n.restart() },
		"unreplayed": func(n *sharedNode) {
			n.leftClosed = 0
			n.open(vfs.Fault{Op: vfs.OpRead, Glob: sharedLogDir(0) + "/*", Err: vfs.ErrIO})
			n.fs.Clear()
			n.readFile(sharedLogDir(0) + "/" + unreplayedName)
		},
	} {
		for _, isDeleted := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				n := newSharedNode(t)
				n.write(1, 300, 0)
				n.checkUnshares() // The log has files, but no map.
				n.write(3, 3000, 0, 1)
				hide(n)
				n.expire(1)
				n.collect(true)
				if len(n.files()) == 0 {
					t.Fatal("the files are gone")
				}
				if !isDeleted {
					n.openLog(0)
					n.checkUnshares()
					return
				}
				n.must(n.fs.RemoveAll(sharedLogDir(0)))
				n.collect(false)
				if len(n.files()) > 0 {
					t.Fatalf("the deleted log keeps %v", n.files())
				}
				if _, err := n.disk.CrashClone(0, nil).Stat(sharedLogDir(0)); err == nil {
					t.Error("a power cut restores the log without its shared files")
				}
			})
		}
	}
}

func TestReadersOfSharedFilesSurviveRetention(t *testing.T) {
	n := newSharedNode(t)
	n.write(8, 100_000, 0)
	n.write(8, 100_000, 1)
	n.restart()
	frozen := n.logs[0].Freeze()
	extent := n.logs[1].Extent(ReadRequest{Bound: 8, MaxBytes: 1 << 20}, 1)
	if extent == nil {
		t.Fatal("no extent")
	}
	n.expire(0)
	n.expire(1)
	n.collect(true)
	if got, err := frozen.Read(nil, 0, 1<<20); err != nil || !bytes.Equal(got, slices.Concat(n.want[0]...)) {
		t.Errorf("the frozen log has %d bytes: %v", len(got), err)
	}
	if got, err := readExtent(t, extent); err != nil || !bytes.Equal(got, slices.Concat(n.want[1]...)) {
		t.Errorf("the extent has %d bytes: %v", len(got), err)
	}
	frozen.Release()
	extent.Release()
	n.collect(false)
	if len(n.files()) > 0 {
		t.Errorf("%v are left", n.files())
	}
}

func TestMixedRetentionsLeaveFewDeadBytes(t *testing.T) {
	n := newSharedNode(t, func(n *sharedNode) { n.segmentBytes = 64 << 10 })
	for round := range 30 {
		n.write(3, 9000, 0, 1, 2)
		for i, kept := range []Offset{4, 30} {
			n.must(n.logs[i].AdvanceStart(max(0, n.logs[i].End()-kept)))
		}
		n.collect(false)
		var size int64
		for _, name := range n.files() {
			size += int64(len(n.readFile(name)))
		}
		if s := n.c.Stats(); s.SharedFileBytes != size || size > s.SharedLiveBytes*13/10 {
			t.Fatalf("round %d: %d bytes in files, counted %d, live %d", round, size, s.SharedFileBytes, s.SharedLiveBytes)
		}
	}
	if s := n.c.Stats(); s.UnsharedBytes == 0 || s.UnsharedBytes > s.SharedBytes*2/3 {
		t.Errorf("%d of %d bytes were copied", s.UnsharedBytes, s.SharedBytes)
	}
	n.check()
}

// leave lets another program fill the disk until so many bytes are free.
func (n *sharedNode) leave(bytes int64) {
	n.blocks.capacity = n.blocks.used() + bytes
	n.must(n.reserve.Keep(0))
}

// fullNode returns a node on a full disk, whose shared files hold logs 1 and 2 and the dead bytes of log 0.
func fullNode(t *testing.T) *sharedNode {
	n := newSharedNode(t, withBlocks)
	n.write(40, 10_000, 0, 1, 2)
	n.expire(0)
	n.c.o.Sharing.store.Seal()
	mustFlush(t, n.logs[1])
	mustFlush(t, n.logs[2])
	n.leave(0)
	if n.reserve.Level() != space.Full {
		t.Fatalf("the disk is not full: %+v", n.reserve.Usage())
	}
	return n
}

func TestAFullDiskFreesItsSharedFiles(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		n := fullNode(t)
		if restarts {
			n.open()
		}
		n.collect(false)
		if len(n.files()) > 0 || n.reserve.Level() >= space.Full {
			t.Errorf("restart %t: %d files are left: %+v", restarts, len(n.files()), n.reserve.Usage())
		}
		n.write(1, 10_000, 0)
		n.check()
	}
}

// A copy frees nothing while another log cannot leave the file. The reserve must last for the deletion of that log.
func TestFutileUnsharingDoesNotFillTheDisk(t *testing.T) {
	for _, obstacle := range []string{"closed log", "backup", "unwritable map"} {
		t.Run(obstacle, func(t *testing.T) {
			n := fullNode(t)
			worst, remove := space.Full, func() { n.openLog(2) }
			switch obstacle {
			case "closed log":
				n.closeLog(2)
			case "backup":
				remove = n.logs[2].Freeze().Release
				n.expire(2)
			default:
				n.fs.Add(vfs.Fault{Op: vfs.OpCreate, Glob: sharedLogDir(2) + "/*", Err: vfs.ErrIO})
				worst, remove = space.HalfSpent, n.fs.Clear
			}
			for range 3 {
				n.collect(false)
				if n.reserve.Level() > worst {
					t.Fatalf("the copies have spent the reserve: %+v", n.reserve.Usage())
				}
			}
			remove()
			n.collect(false)
			if len(n.files()) > 0 {
				t.Errorf("%d files are left: %+v", len(n.files()), n.reserve.Usage())
			}
			n.check()
		})
	}
}

func TestLoadGauge(t *testing.T) {
	const ms, large = time.Millisecond, 512 << 10
	type phase struct {
		lasts, commit, pause time.Duration
		bytes                int64
		isBusy               bool // at its end
	}
	burst, saturating := phase{300 * ms, 10 * ms, 0, large, false}, phase{600 * ms, 10 * ms, 0, large, true}
	for name, phases := range map[string][]phase{
		"short burst":   {burst},
		"two bursts":    {burst, {450 * ms, ms, 9 * ms, 0, false}, burst},
		"small commits": {{time.Second, ms, 0, 64 << 10, false}},
		"spare time":    {{time.Second, 6 * ms, 4 * ms, large, false}},
		"relieved":      {saturating, {5 * time.Second, ms, 9 * ms, large * 6 / 10, true}},
		"load passes": {
			saturating, {500 * ms, ms, 19 * ms, large / 2, true}, {time.Second, ms, 19 * ms, large / 2, false},
		},
		"disk was slow": {saturating, {2 * time.Second, ms, ms, large / 5, false}},
		"load ends":     {saturating, {3 * time.Second, ms, 3 * time.Second, 0, false}},
	} {
		var g loadGauge
		var now time.Duration
		for i, p := range phases {
			for end := now + p.lasts; now < end; now += p.commit + p.pause {
				g.observe(now, now+p.commit, p.bytes)
			}
			if g.isBusy(now) != p.isBusy {
				t.Errorf("%s: busy after phase %d: %t", name, i, !p.isBusy)
			}
		}
	}
}

func TestAnUnreadableMapKeepsOnlyItsOwnFiles(t *testing.T) {
	n := newSharedNode(t)
	n.write(1, 300, 2)
	n.checkUnshares() // The first count takes a closed map to refer to any file, until it has read it.
	n.write(3, 3000, 0)
	_, err := n.logs[0].Flush()
	n.must(err)
	n.collect(false)
	kept := n.files()
	n.write(3, 3000, 1)
	n.fs.Add(vfs.Fault{Op: vfs.OpRead, Glob: firstMapOf(0), Err: vfs.ErrIO})
	n.expire(1)
	n.c.o.Sharing.store.Seal()
	n.closeLog(0) // This makes the collector count its files again.
	n.collect(false)
	if !slices.Equal(n.files(), kept) {
		t.Fatalf("the files are %v, want %v", n.files(), kept)
	}
	n.fs.Clear()
	n.openLog(0)
	n.checkUnshares()
}

func TestALateReaderDoesNotHideTheFilesOfALaterOpen(t *testing.T) {
	n := newSharedNode(t)
	n.write(3, 3000, 0)
	n.collect(false)
	reader, err := n.logs[0].pin(0)
	n.must(err)
	n.closeLog(0)
	n.openLog(0)
	n.write(3, 3000, 0, 1)
	n.closeLog(0)
	reader.release()
	n.collect(false)
	n.expire(1) // Only the newer file is counted.
	n.collect(false)
	n.openLog(0)
	n.check()
}

func TestAMapThatIsMovedWhileItsLogIsOpenKeepsItsSharedFiles(t *testing.T) {
	n := newSharedNode(t)
	n.write(3, 3000, 0, 1)
	n.restart()
	n.must(n.fs.Rename(firstMapOf(0), "/away"))
	n.expire(1)
	n.collect(true)
	n.must(n.fs.Rename("/away", firstMapOf(0)))
	n.restart()
	n.checkUnshares()
}
