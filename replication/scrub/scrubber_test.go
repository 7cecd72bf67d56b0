package scrub

import (
	"errors"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	week        = 7 * 24 * time.Hour
	batchesEach = 16 // of 256 KiB, in segments of 2 MiB
	segmentOfB  = "/data/b/00000000000000000000.log"
)

// node is two logs of 4 MiB each, and a scrubber that reads 1 MiB a second.
type node struct {
	*Scrubber
	t     *testing.T
	disk  *vfs.Faulty
	clock *clock.Manual
	lines *observer.ObservedLogs
	logs  []*log.Log
	size  int64
}

func newNode(t *testing.T) *node {
	core, lines := observer.New(zap.InfoLevel)
	n := &node{t: t, disk: vfs.NewFaulty(vfs.NewCrash(1)), clock: clock.NewManual(time.UnixMilli(1e12)), lines: lines}
	fs := WatchReads(n.disk)
	for _, dir := range []string{"/data/b", "/data/a"} {
		l, err := log.Open(dir, log.Options{FS: fs, SegmentBytes: 2 << 20})
		n.check(err)
		for range batchesEach {
			n.append(l)
		}
		n.logs, n.size = append(n.logs, l), n.size+l.Size()
	}
	n.Scrubber = New(Options{
		FS: fs, Dir: "/data", Clock: n.clock, Logger: zap.New(core), Interval: week, BytesPerSecond: 1 << 20,
		Logs: func() []*log.Log { return append([]*log.Log{}, n.logs...) },
	})
	return n
}

func (n *node) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) append(l *log.Log) {
	b := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
	n.check(b.Append(batch.RecordFields{Value: make([]byte, 256<<10)}))
	raw, err := b.Build(nil)
	n.check(err)
	_, _, err = l.Append(raw, 1)
	n.check(err)
	_, err = l.Flush()
	n.check(err)
}

// run lets time pass as the goroutine would.
func (n *node) run(d time.Duration) {
	for d > 0 {
		pause := min(n.Step(), d)
		n.clock.Advance(pause)
		d -= pause
	}
}

func (n *node) restart() {
	n.Stop()
	n.Scrubber = New(n.o)
}

func (n *node) setByte(at int64, to byte) {
	f, err := n.disk.OpenLog(segmentOfB)
	n.check(err)
	_, err = f.WriteAt([]byte{to}, at)
	n.check(errors.Join(err, f.Close()))
}

func TestAPassKeepsToItsRateAndItsInterval(t *testing.T) {
	n := newNode(t)
	n.run(startPause + 3*time.Second)
	if n.Report().Bytes == 0 || n.Report().Bytes > 5<<20 {
		t.Fatalf("after three seconds it has read %d bytes", n.Report().Bytes)
	}
	n.run(week - time.Minute)
	if n.Report().Bytes != n.size || n.Report().Finished == 0 {
		t.Fatalf("before the week is over: %+v of %d bytes", n.Report(), n.size)
	}
	n.restart()
	n.run(2 * time.Minute)
	if n.Report().Bytes != n.size {
		t.Fatalf("the second pass has read %d of %d bytes", n.Report().Bytes, n.size)
	}
	n.restart()
	n.run(24 * time.Hour)
	if n.Report().Bytes != 0 {
		t.Fatal("a restart begins another pass")
	}
}

func TestAPassFinishesOnAServerThatRestartsOften(t *testing.T) {
	n := newNode(t)
	for range 8 {
		n.restart()
		n.run(startPause + 2*time.Second)
	}
	if n.Report().Finished == 0 {
		t.Fatal("no pass has finished")
	}
}

func TestAPassDoesNotChaseALogThatGrows(t *testing.T) {
	n := newNode(t)
	n.run(startPause + time.Second)
	for i := 0; n.Report().Finished == 0; i++ {
		for range 6 {
			n.append(n.logs[1])
		}
		n.run(time.Second)
		if i > 12 {
			t.Fatal("the pass does not end")
		}
	}
}

func TestAFindingStaysUntilItsBytesAreRight(t *testing.T) {
	n := newNode(t)
	size := n.size / 2 / batchesEach
	n.setByte(size+1000, 1)
	n.setByte(3*size+1000, 1)
	want := func(position int64) {
		t.Helper()
		n.run(2 * time.Minute)
		if c := n.Report().Corrupt; len(c) != 1 || c[0].File != segmentOfB || c[0].Position != position {
			t.Fatalf("findings are %+v, want one at byte %d", c, position)
		}
	}
	want(size)
	if n.Report().Finished == 0 || n.lines.FilterMessageSnippet("corrupt").Len() != 1 {
		t.Fatalf("the pass has not gone on, or the log has %v", n.lines.All())
	}
	n.restart()
	want(size)
	n.setByte(size+1000, 0)
	want(3 * size)
	n.setByte(3*size+1000, 0)
	n.run(time.Minute)
	if len(n.Report().Corrupt) != 0 {
		t.Fatalf("findings are %+v", n.Report().Corrupt)
	}
}

func TestAReadErrorIsNoFindingAndLeavesNothingUnread(t *testing.T) {
	n := newNode(t)
	n.disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: segmentOfB, Err: vfs.ErrIO})
	n.run(startPause + 30*time.Second)
	if r := n.Report(); len(r.Corrupt) != 0 || len(r.Unreadable) != 1 || r.Unreadable[0].IsPermanent() {
		t.Fatalf("after half a minute: %+v", r)
	}
	n.run(time.Minute)
	if lines := n.lines.FilterMessageSnippet("fail").Len(); !n.Report().Unreadable[0].IsPermanent() || lines != 2 {
		t.Fatalf("a minute later: %+v, in %d lines", n.Report(), lines)
	}
	n.disk.Clear()
	n.run(time.Minute)
	if len(n.Report().Unreadable) != 0 || n.Report().Bytes != n.size {
		t.Fatalf("in the end: %+v of %d bytes", n.Report(), n.size)
	}
}

func TestUnusableProgressCostsOnePass(t *testing.T) {
	odd := `{"At":{"Log":"/gone","From":-5,"End":9},"Spots":[null,{"Log":"/a","From":99}]}`
	for _, text := range []string{"", "{", odd} {
		n := newNode(t)
		n.check(n.disk.WriteFileAtomic("/data/scrub", []byte(text)))
		n.run(time.Hour)
		if n.Report().Finished == 0 || len(n.Report().Corrupt) != 0 {
			t.Errorf("%q: %+v", text, n.Report())
		}
	}
}
