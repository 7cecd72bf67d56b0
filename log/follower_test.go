package log

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// copyAt returns a batch of n records with its offset and epoch set, as a follower receives it.
func copyAt(t testing.TB, base Offset, n int, epoch LeaderEpoch) batch.Batch {
	b := buildBatch(t, uint64(base), n, 200, 1000)
	b.SetBaseOffset(base)
	b.SetLeaderEpoch(epoch)
	return b
}

// TestTruncateAtEndRemovesEmptyEpochs checks that a replica that led epoch 7 without appending can
// accept a batch of epoch 6 after Truncate.
func TestTruncateAtEndRemovesEmptyEpochs(t *testing.T) {
	fs := vfs.NewCrash(1)
	l := mustOpen(t, testOptions(fs))
	_, end, err := l.Append(buildBatch(t, 1, 2, 1, 1), 5)
	if err := errors.Join(err, l.SetEpoch(7), l.Checkpoint(), l.Truncate(end)); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, testOptions(fs.Crash(0, nil)))
	if _, err := l.AppendAsFollower(copyAt(t, end, 1, 6), 0); err != nil {
		t.Fatal(err)
	}
	if epoch, at := l.EpochEnd(5); epoch != 5 || at != end || l.LastEpoch() != 6 {
		t.Errorf("epoch %d ends at %d, the last one is %d", epoch, at, l.LastEpoch())
	}
}

// TestFollowerAppendDropsEmptyEpoch checks that an epoch whose first batch was never written does
// not block batches of an older epoch.
func TestFollowerAppendDropsEmptyEpoch(t *testing.T) {
	l := mustOpen(t, testOptions(vfs.NewCrash(1)))
	defer mustClose(t, l)
	if err := l.SetEpoch(3); err != nil {
		t.Fatal(err)
	}
	b := buildBatch(t, 1, 2, 1, 1)
	b.SetBaseOffset(0)
	b.SetLeaderEpoch(2)
	if _, err := l.AppendAsFollower(b, 0); err != nil || l.LastEpoch() != 2 {
		t.Errorf("%v; the last epoch is %d", err, l.LastEpoch())
	}
}

// TestOpenLowersUnusedGapsBelow crashes after allowGaps and before the first batch, and then
// replicates from a source without gaps.
func TestOpenLowersUnusedGapsBelow(t *testing.T) {
	fs := vfs.NewCrash(1)
	if err := mustOpen(t, testOptions(fs)).allowGaps(7); err != nil {
		t.Fatal(err)
	}
	fs = fs.Crash(0, nil)
	l := mustOpen(t, testOptions(fs))
	if _, err := l.AppendAsFollower(copyAt(t, 0, 9, 1), 0); err != nil {
		t.Fatal(err)
	}
	mustClose(t, l)
	l = mustOpen(t, testOptions(fs))
	defer mustClose(t, l)
	if l.End() != 9 || l.GapsBelow() != 0 {
		t.Errorf("the log ends at %d and reports gaps below %d", l.End(), l.GapsBelow())
	}
}

// TestGapsBelowIsStableAcrossRestarts checks that GapsBelow is unchanged after the log has grown
// and restarted.
func TestGapsBelowIsStableAcrossRestarts(t *testing.T) {
	for name, c := range map[string]struct {
		isFull, isCorrupt bool
		want              Offset
	}{"a full disk": {isFull: true, want: 7}, "a corrupt file": {isCorrupt: true, want: 2}} {
		fs := vfs.NewCrash(1)
		l := mustOpen(t, testOptions(fs))
		_, err := l.AppendAsFollower(copyAt(t, 0, 2, 1), 0)
		if err = errors.Join(err, l.allowGaps(7), l.Close()); err == nil && c.isCorrupt {
			err = fs.WriteFileAtomic(fs.PathJoin(testDir, compactionName), []byte("garbage"))
		}
		if err != nil {
			t.Fatal(err)
		}
		disk := vfs.NewFaulty(fs)
		if c.isFull {
			disk.Add(vfs.Fault{Op: vfs.OpWrite, Glob: testDir + "/" + compactionName + "*", Err: vfs.ErrNoSpace})
		}
		l = mustOpen(t, testOptions(disk))
		first := l.GapsBelow()
		if _, err := l.AppendAsFollower(copyAt(t, 2, 9, 1), 0); err != nil {
			t.Fatal(err)
		}
		mustClose(t, l)
		l = mustOpen(t, testOptions(fs))
		if first != c.want || l.GapsBelow() != c.want {
			t.Errorf("with %s there are gaps below %d, then below %d; want %d", name, first, l.GapsBelow(), c.want)
		}
		mustClose(t, l)
	}
}

// TestANewLogHasNoGaps opens a log of which only the compaction file remains.
func TestANewLogHasNoGaps(t *testing.T) {
	fs := vfs.NewCrash(1)
	err := errors.Join(fs.MkdirAll(testDir, 0o755),
		fs.WriteFileAtomic(fs.PathJoin(testDir, compactionName), compactionState{gapsBelow: 7}.encode()))
	if err != nil {
		t.Fatal(err)
	}
	l := mustOpen(t, testOptions(fs))
	defer mustClose(t, l)
	if l.GapsBelow() != 0 {
		t.Errorf("an empty log reports gaps below %d", l.GapsBelow())
	}
}

func TestAppendAsFollowerRejectsInvalidBatches(t *testing.T) {
	corrupt := copyAt(t, 2, 1, 3)
	corrupt[len(corrupt)-1] ^= 1
	for name, c := range map[string]struct {
		p         []byte
		gapsBelow Offset
		want      error
	}{
		"nothing":                  {nil, 0, ErrBadBatch},
		"an existing offset":       {copyAt(t, 1, 2, 3), 100, ErrBadBatch},
		"a gap":                    {copyAt(t, 3, 1, 3), 0, ErrBadBatch},
		"a gap beyond the bound":   {copyAt(t, 9, 1, 3), 9, ErrBadBatch},
		"a gap after a good batch": {slices.Concat(copyAt(t, 2, 1, 3), copyAt(t, 4, 1, 3)), 0, ErrBadBatch},
		"a gap beyond any segment": {copyAt(t, 1<<32, 1, 3), 1 << 40, ErrBadBatch},
		"corruption":               {corrupt, 0, ErrBadBatch},
		"half a batch":             {copyAt(t, 2, 1, 3)[:100], 0, ErrBadBatch},
		"an older epoch":           {copyAt(t, 2, 1, 2), 0, ErrStaleEpoch},
	} {
		l := mustOpen(t, testOptions(vfs.NewCrash(1)))
		if _, err := l.AppendAsFollower(copyAt(t, 0, 2, 3), 0); err != nil {
			t.Fatal(err)
		}
		if _, err := l.AppendAsFollower(c.p, c.gapsBelow); !errors.Is(err, c.want) || l.End() != 2 {
			t.Errorf("%s: %v, and the log ends at %d", name, err, l.End())
		}
	}
}

// followerNode is a set of replicated logs that share one journal.
type followerNode struct {
	logs         []*Log
	participants []*CommitParticipant
	committer    *Committer
}

func openFollowerNode(fs vfs.FS, logs int) (*followerNode, error) {
	if err := errors.Join(fs.MkdirAll("/data", 0o755), fs.SyncDir("/")); err != nil {
		return nil, err
	}
	j, err := journal.Open(journal.Options{
		FS: fs, Dir: "/data/journal", FileBytes: 256 << 10, FilesMax: 3, Manual: true,
	})
	if err != nil {
		return nil, err
	}
	for _, name := range j.Logs() {
		if err := Replay("/data/"+name, Options{FS: fs, Journal: j, Name: name}); err != nil {
			return nil, err
		}
	}
	buffers, err := NewBuffers(BuffersOptions{})
	if err := errors.Join(err, j.Recovered()); err != nil {
		return nil, err
	}
	n := &followerNode{committer: NewCommitter(CommitterOptions{
		Journal: j, Buffers: buffers, Manual: true, DirectBytes: 1500,
	})}
	for i := range logs {
		o := testOptions(fs)
		o.Journal, o.Buffers, o.Name, o.EpochsWithBatches = j, buffers, fmt.Sprint("log", i), true
		l, err := Open("/data/"+o.Name, o)
		if err != nil {
			return nil, err
		}
		n.logs, n.participants = append(n.logs, l), append(n.participants, n.committer.Join(l, func(Offset) {}))
	}
	return n, nil
}

func (n *followerNode) commit() error {
	for _, m := range n.participants {
		m.Dirty()
	}
	_, err := n.committer.CommitOnce()
	return err
}

// TestManyLogsBeginAnEpochWithOneSync checks the disk cost of a leader change.
func TestManyLogsBeginAnEpochWithOneSync(t *testing.T) {
	fs := vfs.NewCrash(1)
	n, err := openFollowerNode(fs, 50)
	if err != nil {
		t.Fatal(err)
	}
	syncs := 0
	for _, epoch := range []LeaderEpoch{1, 2} {
		syncs, fs.OnSync = 0, func(string, int) { syncs++ }
		for _, l := range n.logs {
			if _, _, err := l.Append(buildBatch(t, 1, 1, 1, 1), epoch); err != nil {
				t.Fatal(err)
			}
		}
		if err := n.commit(); err != nil {
			t.Fatal(err)
		}
	}
	if syncs != 1 {
		t.Errorf("the second epoch took %d syncs", syncs)
	}
	fs = fs.Crash(0, nil)
	if n, err = openFollowerNode(fs, 50); err != nil {
		t.Fatal(err)
	}
	for _, l := range n.logs {
		if epoch, end := l.EpochEnd(1); epoch != 1 || end != 1 || l.LastEpoch() != 2 {
			t.Fatalf("after a power cut epoch %d ends at %d, the last one is %d", epoch, end, l.LastEpoch())
		}
	}
}

// followerModel is the expected content of a follower's log.
type followerModel struct {
	start   Offset
	batches []batch.Batch
	durable int // number of batches that must survive any crash
}

func (m *followerModel) end() Offset {
	if len(m.batches) == 0 {
		return m.start
	}
	return m.batches[len(m.batches)-1].LastOffset() + 1
}

// followerHistory applies the operations of a Raft group to a log, with power failures at random
// syncs.
type followerHistory struct {
	*followerNode
	t       *testing.T
	rng     *rand.Rand
	fs      *vfs.Crash
	crashed *vfs.Crash // the disk after a power failure, or nil
	epoch   LeaderEpoch
	model   followerModel
	// resetTo lists the start offsets that an empty log may have after a crash during Reset. It is nil
	// at other times.
	resetTo []Offset
}

func TestFollowerHistories(t *testing.T) {
	for seed := range seeds.Many(60) {
		h := &followerHistory{t: t, rng: rand.New(rand.NewPCG(seed, 1)), crashed: vfs.NewCrash(seed), epoch: 1}
		for step := range 150 {
			err := error(nil)
			if h.crashed != nil {
				err = h.restart()
			} else {
				err = h.step()
			}
			if err != nil && h.crashed == nil {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
		}
	}
}

func (h *followerHistory) restart() (err error) {
	h.fs, h.crashed = h.crashed, nil
	fs, in := h.fs, 1+h.rng.IntN(80)
	fs.OnSync = func(string, int) {
		in--
		if in == 0 {
			h.crashed = fs.Crash([]float64{0, 0.5, 1}[h.rng.IntN(3)], h.rng)
		}
	}
	h.followerNode, err = openFollowerNode(fs, 1)
	if err != nil {
		return err
	}
	l, m := h.logs[0], &h.model
	if l.Size() == 0 && slices.Contains(h.resetTo, l.End()) {
		*m = followerModel{start: l.End()}
	}
	h.resetTo = nil
	for len(m.batches) > m.durable && m.end() > l.End() {
		m.batches = m.batches[:len(m.batches)-1]
	}
	m.durable = len(m.batches)
	if err := l.Truncate(l.End()); err != nil {
		return err
	}
	return h.compare()
}

func (h *followerHistory) step() error {
	l, m := h.logs[0], &h.model
	var err error
	switch k := h.rng.IntN(20); {
	case k < 9:
		err = h.append()
	case k < 15:
		if err = h.commit(); err == nil && h.crashed == nil {
			m.durable = len(m.batches)
		}
	case k < 16:
		err = l.Checkpoint()
	case k < 18:
		keep := h.rng.IntN(len(m.batches) + 1)
		m.durable = min(m.durable, keep)
		left := followerModel{start: m.start, batches: m.batches[:keep], durable: keep}
		if err = l.Truncate(left.end()); err == nil {
			m.batches = left.batches
		}
	default:
		start := Offset(h.rng.Int64N(int64(m.end()) + 20))
		h.resetTo = []Offset{start, m.end() + 1}
		if err = l.Reset(start); err == nil {
			*m, h.resetTo, h.epoch = followerModel{start: start}, nil, 1
		}
	}
	if err != nil {
		return err
	}
	return h.compare()
}

// append appends a few batches, some of them after a gap.
func (h *followerHistory) append() error {
	m, gapsBelow := &h.model, Offset(0)
	h.epoch = max(h.epoch, h.logs[0].LastEpoch())
	var p []byte
	for range 1 + h.rng.IntN(4) {
		base := m.end()
		if h.rng.IntN(4) == 0 {
			base += Offset(1 + h.rng.IntN(50))
			gapsBelow = base + 1 + Offset(h.rng.IntN(100))
		}
		h.epoch += LeaderEpoch(h.rng.IntN(5) / 4)
		b := copyAt(h.t, base, 1+h.rng.IntN(4), h.epoch)
		m.batches, p = append(m.batches, b), append(p, b...)
	}
	_, err := h.logs[0].AppendAsFollower(p, gapsBelow)
	return err
}

// compare checks the log's bytes and epochs against the model, and runs Verify.
func (h *followerHistory) compare() error {
	l, m := h.logs[0], &h.model
	got, err := l.Read(nil, ReadRequest{From: l.Start(), Bound: l.End(), MaxBytes: 1 << 30})
	if err != nil {
		return err
	}
	var want []byte
	ends := map[LeaderEpoch]Offset{}
	for _, b := range m.batches {
		want, ends[b.LeaderEpoch()] = append(want, b...), b.LastOffset()+1
	}
	if l.Start() != m.start || l.End() != m.end() || !bytes.Equal(got, want) {
		return fmt.Errorf("the log has %d to %d in %d bytes, the model %d to %d in %d", l.Start(), l.End(),
			len(got), m.start, m.end(), len(want))
	}
	for epoch, end := range ends {
		if found, at := l.EpochEnd(epoch); found != epoch || at != end {
			return fmt.Errorf("epoch %d should end at %d; got epoch %d, end %d", epoch, end, found, at)
		}
	}
	var corruption error
	_, err = Verify("/data/log0", VerifyOptions{FS: h.fs, OnFinding: func(f Finding) {
		if f.Severity == SeverityCorrupt {
			corruption = fmt.Errorf("%s: %w", f.File, f.Err)
		}
	}})
	return errors.Join(err, corruption)
}

// TestScanSurvivesTruncationAboveIt models a follower whose schedule reads committed records while
// its Raft group truncates the uncommitted ones.
func TestScanSurvivesTruncationAboveIt(t *testing.T) {
	o := testOptions(vfs.NewCrash(1))
	o.SegmentBytes = 8 << 20
	for name, scan := range map[string]func(l *Log, to Offset, fn func(b batch.Batch) error) error{
		"Batches": func(l *Log, to Offset, fn func(b batch.Batch) error) error { return l.Batches(0, to, fn) },
		"Headers": func(l *Log, to Offset, fn func(b batch.Batch) error) error {
			return l.Headers(0, to, func(h batch.Batch, _ int) error { return fn(h) })
		},
	} {
		o.FS = vfs.NewCrash(1)
		l := mustOpen(t, o)
		for i := range 2000 {
			if _, _, err := l.Append(buildBatch(t, uint64(i), 1, 1000, 1), 1); err != nil {
				t.Fatal(err)
			}
		}
		const cut = 1200
		next := Offset(0)
		err := scan(l, cut, func(b batch.Batch) error {
			if b.BaseOffset() != next {
				return fmt.Errorf("offset %d, want %d", b.BaseOffset(), next)
			}
			next++
			return l.Truncate(cut)
		})
		if err != nil || next != cut {
			t.Errorf("%s stopped at %d: %v", name, next, err)
		}
	}
}
