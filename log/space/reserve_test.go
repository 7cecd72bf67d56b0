package space

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"testing"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const testBytes = 1 << 20

// disk is a small disk with a reserve. A file's name is the number of its share.
type disk struct {
	*Reserve
	t       *testing.T
	raw     *vfs.Faulty
	changes int
}

func newDisk(t *testing.T, preallocates bool, free int64) *disk {
	d := &disk{t: t, raw: vfs.NewFaulty(vfs.NewCrash(1))}
	d.must(d.raw.MkdirAll("/d", 0o755))
	d.raw.SetReserving(preallocates)
	d.raw.SetFree(free)
	d.open()
	d.must(d.Keep(0))
	return d
}

func (d *disk) open() {
	var err error
	d.Reserve, err = Open(Options{
		FS: d.raw, Dir: "/d", Bytes: testBytes, Logger: zap.NewNop(), OnChange: func() { d.changes++ },
		ShareOf: func(name string, _ pebblevfs.DiskWriteCategory) (s Share) {
			_, _ = fmt.Sscan(strings.Split(path.Base(name), "-")[0], &s)
			return s
		},
	})
	d.must(err)
}

func (d *disk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *disk) mustBe(want Level) {
	d.t.Helper()
	if d.Level() != want {
		d.t.Fatalf("the usage is %+v, want level %d", d.Usage(), want)
	}
}

// exhaust writes with a share until the disk refuses.
func (d *disk) exhaust(s Share) {
	f, err := d.FS().OpenLog(fmt.Sprint("/d/", s))
	d.must(err)
	for at := int64(0); err == nil; at += 4096 {
		_, err = f.WriteAt(make([]byte, 4096), at)
	}
	if !vfs.IsNoSpace(err) {
		d.t.Fatal(err)
	}
}

func TestEachShareLeavesTheRest(t *testing.T) {
	for _, preallocates := range []bool{true, false} {
		d := newDisk(t, preallocates, 64*testBytes)
		d.mustBe(Ample)
		d.raw.SetFree(0) // Another program takes everything.
		for _, step := range []struct {
			share Share
			held  int64
			level Level
		}{
			{ShareNone, testBytes, Ample},
			{ShareHalf, testBytes / 2, Full},
			{ShareRecords, testBytes * 3 / 16, Exhausted},
			{ShareAll, 0, Exhausted},
		} {
			d.exhaust(step.share)
			d.mustBe(step.level)
			if d.Usage().Held != step.held {
				t.Fatalf("share %d leaves %d bytes, want %d", step.share, d.Usage().Held, step.held)
			}
		}
		d.raw.SetFree(64 * testBytes)
		d.must(d.Keep(0))
		d.mustBe(Ample)
		if d.changes != 4 || d.raw.Free() != 63*testBytes {
			t.Errorf("the level changed %d times, and %d bytes are free", d.changes, d.raw.Free())
		}
	}
}

// TestAProgramThatKeepsWritingGetsLittle lets another program take all free space after each write.
func TestAProgramThatKeepsWritingGetsLittle(t *testing.T) {
	d := newDisk(t, true, 64*testBytes)
	for i := range 40 {
		d.raw.SetFree(0)
		d.must(d.FS().WriteFileAtomic(fmt.Sprint("/d/16-", i), []byte("a vote")))
	}
}

// TestWritesAreWhole fills the disk at random points of all kinds of writes.
func TestWritesAreWhole(t *testing.T) {
	for seed := range seeds.Many(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		want := vfs.AlignedBuffer(3 * vfs.DirectAlign)
		for i := range want {
			want[i] = byte(rng.Uint32())
		}
		d := newDisk(t, true, 64*testBytes)
		fs := d.FS()
		positional := func(write func(vfs.LogFile) error) func(string) error {
			return func(name string) error {
				f, err := fs.OpenLog(name)
				d.must(err)
				return write(f)
			}
		}
		for i, write := range []func(name string) error{
			func(name string) error { return fs.WriteFileAtomic(name, want) },
			positional(func(f vfs.LogFile) error { _, err := f.WriteAt(want, 0); return err }),
			positional(func(f vfs.LogFile) error { return f.WriteDirect(want, 0) }),
			positional(func(f vfs.LogFile) error {
				return f.WriteDirectAll([][]byte{want[:vfs.DirectAlign], want[vfs.DirectAlign:]}, 0)
			}),
		} {
			name := fmt.Sprint("/d/16-", i)
			d.raw.SetFree(rng.Int64N(int64(len(want))))
			d.must(write(name))
			if got, err := fs.ReadFile(name); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("seed %d: write %d has stored %d other bytes: %v", seed, i, len(got), err)
			}
		}
	}
}

func TestOnlyNeededSpaceComesFromTheReserve(t *testing.T) {
	d := newDisk(t, true, 64*testBytes)
	f, err := d.FS().OpenLog("/d/13")
	d.must(err)
	d.raw.SetFree(0)
	end, err := d.Preallocate(f, "/d/13", 0, 4096, testBytes/2)
	if used := testBytes - d.Usage().Held; err != nil || end != 4096 || used > 4096+slackBytes {
		t.Errorf("allocated %d bytes with %d from the reserve: %v", end, used, err)
	}
}

// TestFastAppendsAreNoticed fills the disk without a call of Keep.
func TestFastAppendsAreNoticed(t *testing.T) {
	d := newDisk(t, true, 64*testBytes)
	f, err := d.FS().OpenLog("/d/13")
	d.must(err)
	seen := map[Level]bool{}
	for at := int64(0); d.Level() < Full; seen[d.Level()] = true {
		at, err = d.Preallocate(f, "/d/13", at, at+8192, at+65536)
		d.must(err)
		d.must(f.Truncate(at))
	}
	if !seen[Low] || d.Usage().Held != testBytes {
		t.Errorf("the levels were %v, and the usage is %+v", seen, d.Usage())
	}
}

// TestStartOnAFullDisk checks that the file serves the writes of a start, and that the node is Full
// from the first measurement on.
func TestStartOnAFullDisk(t *testing.T) {
	d := newDisk(t, true, 64*testBytes)
	d.must(d.Close())
	d.raw.SetFree(0)
	d.open()
	d.must(d.FS().WriteFileAtomic("/d/16-", make([]byte, 10_000)))
	d.must(d.Keep(0))
	d.mustBe(Full)
	newDisk(t, true, 0).mustBe(Exhausted)
}

func TestFullEndsWithAMargin(t *testing.T) {
	d := newDisk(t, true, 64*testBytes)
	for _, step := range []struct {
		free int64
		want Level
	}{{testBytes / 12, Low}, {testBytes / 20, Full}, {testBytes / 12, Full}, {testBytes / 7, Low}} {
		d.raw.SetFree(step.free)
		d.must(d.Keep(0))
		d.mustBe(step.want)
	}
}

func TestSize(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for _, c := range []struct {
		total, stored  int64
		canPreallocate bool
		want           int64
	}{
		{1000 * gib, 0, true, 16 * mib},
		{1000 * gib, 0, false, 128 * mib},
		{1000 * gib, 2 * gib, true, 256 * mib},
		{1000 * gib, 900 * gib, true, gib},
		{8 * gib, 7 * gib, true, 256 * mib},
		{64 * mib, 0, true, 8 * mib},
		{0, 0, true, 0},
	} {
		if got := sizeFor(c.total, c.stored, c.canPreallocate); got != c.want {
			t.Errorf("%+v: the size is %d", c, got)
		}
	}
	// A new broker's reserve grows with the replicas that it gets.
	if room := (Usage{Total: 100 * gib, Free: 100*gib - 16*mib, Size: 16 * mib, Held: 16 * mib}).Room(); room != 98*gib {
		t.Errorf("an empty disk of 100 GiB has room for %d bytes", room)
	}
}

// TestAGrowingReserveIsNotSpent measures the disk between two steps, as an append does, and lets a
// step fail although the disk has space.
func TestAGrowingReserveIsNotSpent(t *testing.T) {
	d := newDisk(t, true, 1<<40)
	d.o.Bytes, d.mu.stored = 0, 1<<30
	d.mu.Lock()
	_, err := d.resizeLocked()
	d.mu.Unlock()
	d.must(err)
	d.spend(2 * creditBytesMax)
	d.mustBe(Ample)
	d.raw.Add(vfs.Fault{Op: vfs.OpAllocate, Times: 1, Err: vfs.ErrIO})
	if err := d.Keep(1 << 30); err == nil {
		t.Error("the error is not reported")
	}
	d.must(d.Keep(1 << 30))
	if d.changes > 0 || d.Usage().Held != 128<<20 {
		t.Errorf("the level has changed %d times, and the usage is %+v", d.changes, d.Usage())
	}
}
