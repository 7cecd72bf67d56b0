package log

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"testing"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	sharedLogs      = 3
	sharedFileBytes = 64 << 10
	sharedDir       = "/data/shared"
)

// sharedNode is a node that shares all appends, and what its logs must hold. Each batch has one record, so its
// offset is its index in want.
type sharedNode struct {
	t            *testing.T
	disk         *vfs.Crash
	fs           *vfs.Faulty
	blocks       *blockDisk // nil unless space is counted
	reserve      *space.Reserve
	clock        *clock.Manual
	segmentBytes int64
	isThreaded   bool
	leftClosed   int // the log that open leaves closed, or -1

	isCalm, isIdle bool

	journal      *journal.Journal
	c            *Committer
	logs         [sharedLogs]*Log
	participants [sharedLogs]*CommitParticipant
	want         [sharedLogs][][]byte
	acked        [sharedLogs]Offset
	mark         uint64
}

func newSharedNode(t *testing.T, changes ...func(n *sharedNode)) *sharedNode {
	t.Helper()
	n := &sharedNode{
		t: t, disk: vfs.NewCrash(1), clock: clock.NewManual(time.Unix(1e9, 0)), segmentBytes: 1 << 20, leftClosed: -1,
	}
	for _, change := range changes {
		change(n)
	}
	n.must(makeDir(n.disk, "/data/topics"))
	n.open()
	return n
}

func (n *sharedNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func sharedLogDir(i int) string { return fmt.Sprint("/data/topics/p", i) }

func firstMapOf(i int) string { return sharedLogDir(i) + "/00000000000000000000" + shared.MapSuffix }

// open starts a process as package replication does. It does not end the previous one, which counts as killed.
func (n *sharedNode) open(faults ...vfs.Fault) {
	n.t.Helper()
	n.fs = vfs.NewFaulty(n.disk, faults...)
	fs, err := vfs.FS(n.fs), error(nil)
	if n.blocks != nil {
		n.blocks.FS = fs
		n.reserve, err = space.Open(space.Options{
			FS: n.blocks, Dir: "/data", Bytes: 4 * sharedFileBytes, OnChange: func() {}, Logger: zap.NewNop(),
			ShareOf: func(name string, _ pebblevfs.DiskWriteCategory) space.Share {
				return map[string]space.Share{".log": space.ShareRecords}[path.Ext(name)]
			},
		})
		n.must(err)
		n.must(n.reserve.Keep(0))
		fs = n.reserve.FS()
	}
	n.must(makeDir(fs, "/data"))
	v, err := inventory.Read(fs, "/data", zap.NewNop())
	n.must(err)
	n.journal, err = journal.Open(journal.Options{
		FS: fs, Dir: "/data/journal", FileBytes: 128 << 10, FilesMax: 16, Manual: !n.isThreaded, Inventory: v,
	})
	n.must(err)
	for _, name := range n.journal.Logs() {
		n.must(Replay("/data/"+name, Options{FS: fs, Journal: n.journal, Name: name, Inventory: v}))
	}
	n.must(n.journal.Recovered())
	sharing, err := OpenSharing(SharingOptions{
		FS: fs, DataDir: "/data", LogsDir: "/data/topics", Manual: !n.isThreaded, Reserve: n.reserve,
		Inventory: v,
		Tuning: SharingTuning{
			IsBusy: func() bool { return !n.isCalm }, IsIdle: func() bool { return n.isIdle },
			PartBytesMin: 100, FileBytes: sharedFileBytes,
		},
	})
	n.must(err)
	buffers, err := NewBuffers(BuffersOptions{RecentBytesMax: 1, Reserve: n.reserve})
	n.must(err)
	n.c = NewCommitter(CommitterOptions{
		Manual: !n.isThreaded, Journal: n.journal, Buffers: buffers, Sharing: sharing, Clock: n.clock,
	})
	n.c.checkLoad()
	for i := range n.logs {
		n.logs[i] = nil
		if i != n.leftClosed {
			n.openLog(i)
		}
	}
}

func (n *sharedNode) openLog(i int) {
	n.t.Helper()
	o := n.c.o
	l, err := Open(sharedLogDir(i), Options{
		FS: o.Sharing.o.FS, Journal: o.Journal, Buffers: o.Buffers, Sharing: o.Sharing, Name: fmt.Sprint("topics/p", i),
		SegmentBytes: n.segmentBytes, Inventory: o.Sharing.o.Inventory,
	})
	n.must(err)
	if l.End() < n.acked[i] || int(l.End()) > len(n.want[i]) {
		n.t.Fatalf("log %d ends at %d; acknowledged %d, appended %d", i, l.End(), n.acked[i], len(n.want[i]))
	}
	l.AllowSharing(true)
	l.mu.Lock()
	l.notePartLocked(400) // Even the first append is shared then.
	l.mu.Unlock()
	n.logs[i], n.acked[i], n.want[i] = l, l.End(), slices.Clone(n.want[i][:l.End()])
	if !n.isThreaded {
		n.participants[i] = n.c.Join(l, func(end Offset) { n.acked[i] = end })
	}
}

func (n *sharedNode) closeLog(i int) {
	n.t.Helper()
	n.participants[i].Leave()
	mustClose(n.t, n.logs[i])
	n.logs[i] = nil
}

func (n *sharedNode) close() {
	n.t.Helper()
	for i, l := range n.logs {
		if l != nil {
			n.closeLog(i)
		}
	}
	n.must(errors.Join(n.c.Close(), n.journal.Close()))
}

// restart makes the following reads go to the files.
func (n *sharedNode) restart() {
	n.t.Helper()
	n.close()
	n.open()
}

// afterPowerCut returns the node as it would restart if its power failed now.
func (n *sharedNode) afterPowerCut(keep float64) *sharedNode {
	n.t.Helper()
	after := *n
	after.disk = n.disk.CrashClone(keep, nil)
	after.open()
	return &after
}

// tryWrite appends a batch to each of the logs, and commits them together.
func (n *sharedNode) tryWrite(valueBytes int, logs ...int) error {
	for _, i := range logs {
		n.mark++
		b := buildBatch(n.t, n.mark, 1, valueBytes, 1000)
		if _, _, err := n.logs[i].Append(b, 1); err != nil {
			return err
		}
		n.want[i] = append(n.want[i], b)
		n.participants[i].Dirty()
	}
	_, err := n.c.CommitOnce()
	return err
}

func (n *sharedNode) write(commits, valueBytes int, logs ...int) {
	n.t.Helper()
	for range commits {
		n.must(n.tryWrite(valueBytes, logs...))
	}
	for _, i := range logs {
		if n.acked[i] != n.logs[i].End() {
			n.t.Fatalf("log %d is acknowledged up to %d of %d", i, n.acked[i], n.logs[i].End())
		}
	}
}

func (n *sharedNode) setCalm(isCalm bool) {
	n.isCalm = isCalm
	n.c.checkLoad()
}

func (n *sharedNode) truncate(i int, to Offset) error {
	n.acked[i] = min(n.acked[i], to)
	err := n.logs[i].Truncate(to)
	if err == nil {
		n.want[i] = slices.Clone(n.want[i][:to])
	}
	return err
}

// expire lets retention remove all batches of a log.
func (n *sharedNode) expire(i int) {
	n.t.Helper()
	n.must(n.logs[i].Roll())
	n.must(n.logs[i].AdvanceStart(n.logs[i].End()))
}

// tryCollect runs the collector until it has nothing to do.
func (n *sharedNode) tryCollect(isIdle bool) (err error) {
	n.isIdle = isIdle
	n.c.o.Sharing.store.Seal()
	for didWork := true; didWork && err == nil; {
		if didWork, err = n.c.CollectOnce(); n.reserve != nil {
			n.must(n.reserve.Keep(0))
		}
	}
	return err
}

// collect is tryCollect after the pause between two attempts.
func (n *sharedNode) collect(isIdle bool) {
	n.t.Helper()
	n.clock.Advance(unshareRetry)
	n.must(n.tryCollect(isIdle))
}

// check compares the open logs with what they must hold.
func (n *sharedNode) check() {
	n.t.Helper()
	for i, l := range n.logs {
		if l != nil && !bytes.Equal(readAll(n.t, l), slices.Concat(n.want[i][l.Start():]...)) {
			n.t.Fatalf("log %d differs from what was appended", i)
		}
	}
}

func (n *sharedNode) files() []string {
	names, _ := n.disk.List(sharedDir) // The directory may be missing.
	for i := range names {
		names[i] = path.Join(sharedDir, names[i])
	}
	return names
}

// checkUnshares checks that an idle node ends up with all its data, and without shared files.
func (n *sharedNode) checkUnshares() {
	n.t.Helper()
	n.check()
	n.collect(true)
	if len(n.files()) > 0 {
		n.t.Fatalf("an idle node keeps %v", n.files())
	}
	n.check()
}

func (n *sharedNode) readFile(name string) []byte {
	n.t.Helper()
	data, err := n.disk.ReadFile(name)
	n.must(err)
	return data
}

// editFile durably replaces the content of a file, and creates it if necessary.
func (n *sharedNode) editFile(name string, edit func(data []byte) []byte) {
	n.t.Helper()
	data, _ := n.disk.ReadFile(name) // A missing file is empty.
	data = edit(data)
	f, err := n.disk.OpenLog(name)
	n.must(err)
	_, err = f.WriteAt(data, 0)
	n.must(errors.Join(err, f.Truncate(int64(len(data))), f.SyncData(), f.Close(), n.disk.SyncDir(path.Dir(name))))
}

// blockDisk limits the blocks of the segments, the shared files and the reserve. Unlike vfs.Faulty, it charges for a
// write into a hole.
type blockDisk struct {
	vfs.FS
	capacity int64
	taken    map[diskBlock]bool
}

type diskBlock struct {
	path   string
	number int64
}

func withBlocks(n *sharedNode) {
	n.blocks = &blockDisk{capacity: 64 << 20, taken: map[diskBlock]bool{}}
}

func (d *blockDisk) used() int64 { return int64(len(d.taken)) * vfs.DirectAlign }

func (d *blockDisk) take(path string, at, n int64) error {
	var added []diskBlock
	for k := at / vfs.DirectAlign; n > 0 && k*vfs.DirectAlign < at+n; k++ {
		if b := (diskBlock{path, k}); !d.taken[b] {
			added = append(added, b)
		}
	}
	if d.used()+int64(len(added))*vfs.DirectAlign > d.capacity {
		return vfs.ErrNoSpace
	}
	for _, b := range added {
		d.taken[b] = true
	}
	return nil
}

func (d *blockDisk) free(path string, from int64) {
	maps.DeleteFunc(d.taken, func(b diskBlock, _ bool) bool { return b.path == path && b.number*vfs.DirectAlign >= from })
}

func (d *blockDisk) GetDiskUsage(string) (pebblevfs.DiskUsage, error) {
	return pebblevfs.DiskUsage{
		TotalBytes: uint64(d.capacity), UsedBytes: uint64(d.used()), AvailBytes: uint64(d.capacity - d.used()),
	}, nil
}

func (d *blockDisk) Remove(name string) error {
	d.free(name, 0)
	return d.FS.Remove(name)
}

func (d *blockDisk) OpenLog(name string) (vfs.LogFile, error) {
	f, err := d.FS.OpenLog(name)
	if ext := path.Ext(name); err == nil && (ext == logSuffix || ext == ".shared" || path.Base(name) == space.FileName) {
		f = blockFile{f, d, name}
	}
	return f, err
}

type blockFile struct {
	vfs.LogFile
	disk *blockDisk
	path string
}

func (f blockFile) Allocate(at, n int64) error { return f.disk.take(f.path, at, n) }

func (f blockFile) Truncate(size int64) error {
	f.disk.free(f.path, size)
	return f.LogFile.Truncate(size)
}

func (f blockFile) WriteAt(p []byte, at int64) (int, error) {
	if err := f.Allocate(at, int64(len(p))); err != nil {
		return 0, err
	}
	return f.LogFile.WriteAt(p, at)
}

func (f blockFile) WriteDirect(p []byte, at int64) error { return f.WriteDirectAll([][]byte{p}, at) }

func (f blockFile) WriteDirectAll(pieces [][]byte, at int64) error {
	if err := f.Allocate(at, int64(len(slices.Concat(pieces...)))); err != nil {
		return err
	}
	return f.LogFile.WriteDirectAll(pieces, at)
}
