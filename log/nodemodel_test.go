package log

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

var (
	nodeSeed      = flag.Uint64("node.seed", 0, "run this one history of the node model test")
	nodeHistories = flag.Int("node.histories", 150, "how many histories the node model test runs")
)

// TestNodeModel runs random histories of a few logs that share a journal, buffers and a committer,
// with power failures and process kills, including during recovery. After each restart, a log must
// hold a prefix of the appended bytes that includes everything acknowledged.
func TestNodeModel(t *testing.T) {
	if *nodeSeed != 0 {
		runNode(t, *nodeSeed)
		return
	}
	for seed := range seeds.Many(*nodeHistories) {
		runNode(t, seed)
		if t.Failed() {
			t.Fatalf("rerun with -run TestNodeModel -node.seed=%d", seed)
		}
	}
}

// nodeLog is one log and its expected content.
type nodeLog struct {
	name        string
	log         *Log
	participant *CommitParticipant
	batches     []modelBatch
	acked       Offset // reported by onFlushed or Flush; must survive a crash
	start       Offset
	started     Offset // highest start that an interrupted AdvanceStart may have stored
	cut         Offset // target of an interrupted truncation, or -1
}

func (n *nodeLog) end() Offset {
	if len(n.batches) == 0 {
		return 0
	}
	return n.batches[len(n.batches)-1].next
}

// nodeModel is a simulated node and its expected state.
type nodeModel struct {
	t    *testing.T
	rng  *rand.Rand
	seed uint64
	ops  []string

	disk      *vfs.Crash
	fs        *vfs.Faulty // wraps disk; fails every operation after a kill
	journal   *journal.Journal
	buffers   *Buffers
	c         *Committer
	o         CommitterOptions
	logs      []*nodeLog
	mark      uint64
	sizes     int   // upper bound of the value sizes
	fileBytes int64 // size of a journal file
	segment   int64
	crashed   *vfs.Crash // set when OnSync has cut the power
	killed    bool       // set when the process has died
	scarce    bool       // disk space or file descriptors are limited

	shares  bool         // the logs use shared files; see sharing_model_test.go
	writing *sharedWrite // a shared write that has begun, or nil
	isCalm  bool         // the disk does not count as busy
	isIdle  bool         // everything is due to be unshared
}

// errKilled is returned by every file operation of a killed process.
var errKilled = errors.New("killed")

func runNode(t *testing.T, seed uint64) { runNodeWith(t, seed, false) }

func runNodeWith(t *testing.T, seed uint64, shares bool) {
	rng := rand.New(rand.NewPCG(seed, 0))
	m := &nodeModel{
		t: t, rng: rng, seed: seed, disk: vfs.NewCrash(seed),
		sizes: []int{50, 500, 20_000}[rng.IntN(3)], segment: int64(2000 + rng.IntN(100_000)),
	}
	m.fileBytes = alignUp(int64(16<<10 + rng.IntN(200<<10)))
	m.o = CommitterOptions{Mode: Mode(rng.IntN(2)), Manual: true, DirectBytes: int64(1 + rng.IntN(30_000))}
	m.shares = shares
	if shares {
		m.o.Mode = Batch
	}
	for i := range 1 + rng.IntN(4) {
		m.logs = append(m.logs, &nodeLog{name: fmt.Sprintf("topics/p%d", i), cut: -1})
	}
	defer func() {
		if p := recover(); p != nil {
			m.fail("panic: %v\n%s", p, debug.Stack())
		}
		if t.Failed() {
			t.Logf("history of seed %d:\n%s", seed, strings.Join(m.ops, "\n"))
		}
	}()
	if err := makeDir(m.disk, "/data"); err != nil {
		t.Fatal(err)
	}
	m.open()
	m.restartIfDown()
	for range 20 + rng.IntN(60) {
		if t.Failed() {
			return
		}
		m.step()
		if shares && rng.IntN(3) == 0 {
			m.stepSharing()
		}
	}
	m.reopen()
	m.restartIfDown()
	if shares && !t.Failed() {
		m.checkNothingLeaks()
	}
}

func (m *nodeModel) fail(format string, args ...any) {
	m.t.Helper()
	m.t.Errorf("seed %d, op %d: %s", m.seed, len(m.ops), fmt.Sprintf(format, args...))
}

func (m *nodeModel) trace(format string, args ...any) {
	m.ops = append(m.ops, fmt.Sprintf(format, args...))
}

// failed reports whether err is not nil. It fails the test unless an injected fault caused the
// error.
func (m *nodeModel) failed(what string, err error) bool {
	if err == nil {
		return false
	}
	m.killed = m.killed || errors.Is(err, errKilled)
	if m.scarce && !m.killed && IsTransient(err) {
		m.trace("(%s failed transiently: %.100v)", what, err)
		return true
	}
	if errors.Is(err, vfs.ErrIO) && !m.killed {
		m.trace("(dies of %v)", err)
		m.killed = true
	}
	if (m.crashed == nil || !errors.Is(err, vfs.ErrCrashed)) && !m.killed {
		m.fail("%s: %v", what, err)
	}
	return true
}

func (m *nodeModel) step() {
	switch m.rng.IntN(16) {
	case 0:
		m.armCrash()
	case 1:
		m.armKill()
	case 2, 3:
		m.armIO()
	}
	n := m.logs[m.rng.IntN(len(m.logs))]
	switch k := m.rng.IntN(100); {
	case k < 45:
		m.append(n)
	case k < 68:
		m.commit()
	case k < 71:
		m.trace("%s: flush", n.name)
		if end, err := n.log.Flush(); !m.failed("flush", err) {
			n.acked, n.cut = end, -1
		}
	case k < 75:
		m.trace("%s: checkpoint at %d", n.name, n.end())
		if err := n.log.Checkpoint(); !m.failed("checkpoint", err) {
			n.acked, n.cut = n.end(), -1
		}
	case k < 78:
		m.trace("%s: roll at %d", n.name, n.end())
		m.failed("roll", n.log.Roll())
	case k < 81:
		m.advance(n)
	case k < 83:
		m.truncate(n)
	case k < 86:
		m.trace("write back %s", n.name)
		_, err := n.log.flush(flushOptions{})
		m.failed("write-back", err)
	case k < 91:
		n.log.CloseUnused()
		m.check(n)
	case k < 94:
		m.reopen()
	case k < 96:
		m.trace("kill")
		m.killed = true
	case k < 98:
		m.toggleShortage()
	default:
		m.cutPower()
	}
	m.restartIfDown()
}

func (m *nodeModel) cutPower() {
	keep := []float64{0, 0.5, 1}[m.rng.IntN(3)]
	m.trace("power fails, keeps %v", keep)
	m.crashed = m.disk.Crash(keep, m.rng)
}

// restartIfDown reopens the node after a crash, possibly with more crashes during recovery. A
// killed process leaves unsynced writes, which any later power failure may lose.
func (m *nodeModel) restartIfDown() {
	m.disk.OnSync = nil
	m.fs.Clear()
	for (m.crashed != nil || m.killed) && !m.t.Failed() {
		if m.crashed != nil {
			m.disk = m.crashed
		}
		m.crashed, m.killed = nil, false
		switch m.rng.IntN(6) {
		case 0:
			m.armCrash()
		case 1:
			m.cutPower()
			continue
		}
		m.open()
		m.disk.OnSync = nil
		m.fs.Clear()
	}
}

// toggleShortage starts or ends a shortage of disk space or file descriptors. A shortage may cause
// only transient errors.
func (m *nodeModel) toggleShortage() {
	free, fds := int64(-1), 0
	m.scarce = !m.scarce && m.journal != nil
	if m.scarce {
		free = int64(m.rng.IntN(100_000))
		if m.rng.IntN(2) == 0 {
			free, fds = -1, max(m.fs.OpenFDs()+m.rng.IntN(4)-1, 1)
		}
	}
	m.trace("%d bytes are free (-1: unlimited), %d file descriptors (0: unlimited)", free, fds)
	m.fs.SetFree(free)
	m.fs.SetFDLimit(fds)
	if !m.scarce {
		m.commit() // in Manual mode, a commit resumes appends
		m.commit()
	}
}

func (m *nodeModel) armIO() {
	fault := vfs.Fault{
		Op: vfs.OpSync, Nth: 1 + m.rng.IntN(10), Times: 1, Err: vfs.ErrIO,
		Glob: []string{"*.journal", "recovery-point"}[m.rng.IntN(2)],
	}
	if m.rng.IntN(3) == 0 {
		fault.Op = vfs.OpWrite
	}
	m.trace("(EIO at %d of %v)", fault.Nth, fault.Op)
	m.fs.Add(fault)
}

// armKill ends the process at one of its next file operations.
func (m *nodeModel) armKill() {
	fault := vfs.Fault{Nth: 1 + m.rng.IntN(60), Err: errKilled}
	m.trace("(killed at file operation %d)", fault.Nth)
	m.fs.Add(fault)
}

// armCrash cuts the power at one of the next syncs.
func (m *nodeModel) armCrash() {
	in := 1 + m.rng.IntN(6)
	keep := []float64{0, 0.5, 1}[m.rng.IntN(3)]
	m.trace("(power fails at sync %d, keeps %v)", in, keep)
	fs := m.disk
	fs.OnSync = func(string, int) {
		in--
		if in == 0 {
			m.crashed = fs.Crash(keep, m.rng)
		}
	}
}

func (m *nodeModel) append(n *nodeLog) {
	var p []byte
	var added []modelBatch
	next := n.end()
	for range 1 + m.rng.IntN(3) {
		m.mark++
		records := 1 + m.rng.IntN(3)
		p = append(p, buildBatch(m.t, m.mark, records, m.rng.IntN(m.sizes), 1000)...)
		added = append(added, modelBatch{base: next, next: next + Offset(records)})
		next += Offset(records)
	}
	m.trace("%s: append %d bytes, offsets %d to %d", n.name, len(p), n.end(), next)
	if _, end, err := n.log.Append(p, 1); m.failed("append", err) {
		if m.journal != nil { // without a journal, the bytes may have reached the file
			return
		}
	} else if end != next {
		m.fail("append = %d", end)
	}
	for _, a := range added {
		size := int(uint32(p[8])<<24|uint32(p[9])<<16|uint32(p[10])<<8|uint32(p[11])) + 12
		a.bytes, p = bytes.Clone(p[:size]), p[size:]
		n.batches = append(n.batches, a)
	}
	if m.rng.IntN(8) > 0 && !m.killed && m.crashed == nil {
		n.participant.Dirty()
	}
}

func (m *nodeModel) commit() {
	if m.rng.IntN(40) == 0 && !m.scarce && m.failed("erase", m.c.EraseJournal()) {
		return
	}
	if m.writing != nil && m.o.Sharing.queued.Load() >= sharedWriteBytesMin {
		m.finishWrite() // The commit would start another write, and wait for this one.
	}
	m.trace("commit")
	_, err := m.c.CommitOnce()
	m.failed("commit", err)
}

func (m *nodeModel) advance(n *nodeLog) {
	to := n.start + Offset(m.rng.Int64N(int64(n.end()-n.start)+1))
	m.trace("%s: advance start from %d to %d", n.name, n.start, to)
	n.started = max(n.started, to)
	if m.failed("advance start", n.log.AdvanceStart(to)) {
		return
	}
	n.start = max(n.start, to)
	n.acked = max(n.acked, to)
}

func (m *nodeModel) truncate(n *nodeLog) {
	start := n.log.Start() // n.start is lower after a truncation that failed transiently.
	to := start + Offset(m.rng.Int64N(int64(n.end()-start)+1))
	cut, keep := n.end(), len(n.batches)
	for keep > 0 && n.batches[keep-1].next > to {
		keep--
		cut = n.batches[keep].base
	}
	m.trace("%s: truncate %d to %d, that is %d", n.name, n.end(), to, cut)
	n.acked, n.cut = min(n.acked, cut), cut
	n.start = min(n.start, cut)
	if m.failed("truncate", n.log.Truncate(to)) {
		return
	}
	n.batches = n.batches[:keep]
	n.started, n.cut = min(start, cut), -1
	if n.log.End() != cut {
		m.fail("%s ends at %d after truncation to %d", n.name, n.log.End(), cut)
	}
}

// reopen closes the node cleanly and opens it again.
func (m *nodeModel) reopen() {
	if m.scarce {
		m.toggleShortage()
	}
	m.finishWrite()
	m.trace("close and open")
	for _, n := range m.logs {
		if m.crashed != nil || m.killed {
			return
		}
		n.participant.Leave()
		if m.failed("close", n.log.Close()) {
			return
		}
		n.acked, n.cut = n.end(), -1
	}
	if m.failed("close committer", m.c.Close()) || (m.journal != nil && m.failed("close journal", m.journal.Close())) {
		return
	}
	m.open()
}

// open opens the node, checks that it lost no more than a crash may lose, and updates the model.
func (m *nodeModel) open() {
	var err error
	m.fs, m.scarce = vfs.NewFaulty(m.disk), false
	fs := pooled(m.fs, m.seed)
	unreserved := m.rng.IntN(2) == 0
	m.fs.SetReserving(!unreserved)
	if m.rng.IntN(8) == 0 {
		m.armKill()
	}
	var v *inventory.Inventory
	if m.rng.IntN(4) > 0 { // Otherwise the run stands for an older version, which leaves the inventory behind.
		if v, err = inventory.Read(fs, "/data", zap.NewNop()); m.failed("read inventory", err) {
			return
		}
	}
	journalOptions := journal.Options{
		FS: fs, Dir: "/data/journal", FileBytes: m.fileBytes, FilesMax: 2 + m.rng.IntN(3),
		Manual: true, Salt: m.rng.Uint64, Inventory: v,
	}
	if _, err = journal.Check(journalOptions); err == nil {
		m.journal, err = journal.Open(journalOptions)
	}
	if m.failed("open journal", err) {
		return
	}
	early := m.rng.IntN(2) == 0
	if early {
		for _, name := range m.journal.Logs() {
			if m.failed("replay", Replay("/data/"+name, Options{FS: fs, Journal: m.journal, Name: name, Inventory: v})) {
				return
			}
		}
		if m.rng.IntN(3) == 0 {
			m.trace("written through")
			if m.failed("close journal", m.journal.Close()) {
				return
			}
			m.journal = nil
		} else if m.failed("recovered early", m.journal.Recovered()) {
			return
		}
	}
	m.buffers = testBuffers(m.t, int64(m.rng.IntN(64<<10)))
	if m.rng.IntN(2) == 0 || unreserved {
		m.buffers.o.DirtyBytesMax = int64(chunkBytesMin * (1 + m.rng.IntN(20)))
	}
	m.o.Journal, m.o.Buffers = m.journal, m.buffers
	if m.journal == nil {
		m.o.Buffers = nil
	}
	if m.shares && m.failed("open shared files", m.openSharing(fs)) {
		return
	}
	for _, n := range m.logs {
		o := Options{
			FS: fs, Journal: m.journal, Name: n.name, Buffers: m.buffers, SegmentBytes: m.segment,
			IndexIntervalBytes: 300, Sharing: m.o.Sharing, Inventory: v,
		}
		if m.journal == nil {
			o.Buffers = nil
		}
		n.log, err = Open("/data/"+n.name, o)
		if m.failed("open "+n.name, err) {
			return
		}
		n.log.AllowSharing(true)
		m.opened(n)
		if m.t.Failed() {
			return
		}
	}
	if !early && m.failed("recovered", m.journal.Recovered()) {
		return
	}
	m.startCommitter()
}

func (m *nodeModel) startCommitter() {
	m.c = NewCommitter(m.o)
	for _, n := range m.logs {
		n.participant = m.c.Join(n.log, func(end Offset) {
			if end > n.acked {
				n.acked = end
			}
			if end > n.log.FlushedEnd() {
				m.fail("%s: acked %d, flushed %d", n.name, end, n.log.FlushedEnd())
			}
		})
	}
}

func (m *nodeModel) opened(n *nodeLog) {
	end := n.log.End()
	m.trace("%s opened: start %d, end %d; acked %d, appended %d", n.name, n.log.Start(), end, n.acked, n.end())
	low := n.acked
	if end < low || end > n.end() {
		m.fail("%s ends at %d, acked %d, appended %d", n.name, end, n.acked, n.end())
		return
	}
	if s := n.log.Start(); s < n.start || s > n.started {
		m.fail("%s starts at %d, want %d to %d", n.name, s, n.start, n.started)
	}
	for n.end() > end {
		n.batches = n.batches[:len(n.batches)-1]
	}
	// Recovered records are visible to readers, so they must survive later crashes.
	n.acked, n.cut = end, -1
	n.start, n.started = n.log.Start(), n.log.Start()
	m.check(n)
}

func (m *nodeModel) check(n *nodeLog) {
	var want []byte
	for _, b := range n.batches {
		if b.next > n.log.Start() {
			want = append(want, b.bytes...)
		}
	}
	got, err := n.log.Read(nil, ReadRequest{From: n.log.Start(), Bound: n.end(), MaxBytes: 1 << 30})
	if m.failed("read", err) {
		return
	}
	if !bytes.Equal(got, want) {
		m.fail("%s: read %d bytes of [%d, %d), want %d", n.name, len(got), n.log.Start(), n.end(), len(want))
	}
}
