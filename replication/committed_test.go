package replication

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/txnindex"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// committedReader reads like a Kafka read_committed consumer (CompletedFetch). It skips the records
// of the aborted transactions that each response lists.
type committedReader struct {
	p    *partition.Partition
	next batch.Offset
}

// read performs one fetch of about maxBytes. At even offsets it asks for a file extent, to cover
// both read paths.
func (c *committedReader) read(maxBytes int) (values []string, err error) {
	out, state, err := c.p.Read(nil, partition.FetchRead{
		From: c.next, MaxBytes: maxBytes, MinOne: true, CurrentEpoch: -1, LastFetchedEpoch: -1,
		ReadCommitted: true, ExtentBytesMin: int(1 - c.next%2),
	})
	if e := state.Extent; e != nil {
		defer e.Release()
		for err == nil && e.Bytes() > 0 {
			out, err = e.Next(out)
		}
	}
	if err != nil {
		return nil, err
	}
	begin := slices.SortedFunc(slices.Values(state.Aborted), func(a, b partition.AbortedTxn) int {
		return cmp.Compare(a.First, b.First)
	})
	aborting := map[batch.ProducerID]bool{}
	for len(out) > 0 {
		b, rest, err := batch.Next(out)
		if err != nil {
			return nil, err
		}
		for len(begin) > 0 && begin[0].First <= b.LastOffset() {
			aborting[begin[0].ProducerID] = true
			begin = begin[1:]
		}
		if b.IsControl() {
			if m, ok, err := batch.ReadMarker(b); err != nil || ok && !m.Commit {
				delete(aborting, b.ProducerID())
			}
		} else if !b.IsTransactional() || !aborting[b.ProducerID()] {
			values = append(values, valuesFrom(b, c.next)...)
		}
		c.next, out = b.LastOffset()+1, rest
	}
	return values, nil
}

// valuesFrom returns the values of the records from an offset on.
func valuesFrom(b batch.Batch, from batch.Offset) (values []string) {
	r, err := batch.NewReader(b, 1<<20)
	if err != nil {
		return []string{err.Error()}
	}
	defer r.Close()
	for {
		record, ok, err := r.Next()
		if err != nil || !ok {
			return values
		}
		if b.BaseOffset()+batch.Offset(record.OffsetDelta) >= from {
			values = append(values, string(record.Value))
		}
	}
}

// committed returns all values that a read_committed consumer sees.
func (n *node) committed() (all []string) {
	n.t.Helper()
	c := committedReader{p: n.part(), next: n.part().LogStart()}
	for c.next < c.p.LastStable() {
		at := c.next
		values, err := c.read(500)
		if err != nil {
			n.t.Fatal(err)
		}
		if c.next == at {
			break // Only batches emptied by compaction remain.
		}
		all = append(all, values...)
	}
	return all
}

func (n *node) wantCommitted(want ...string) {
	n.t.Helper()
	if got := n.committed(); fmt.Sprint(got) != fmt.Sprint(want) {
		n.t.Fatalf("%v is committed, want %v", got, want)
	}
}

func TestAbortedRecordsAreLeftOut(t *testing.T) {
	n := startNode(t)
	n.appendTxn(n.txn(5, 0, 0, rec{value: "no"}))
	n.appendTxn(n.txn(6, 0, 0, rec{value: "a"}))
	n.append(n.batch(-1, -1, rec{value: "b"}))
	n.appendTxn(n.txn(5, 0, 1, rec{value: "no"}))
	n.idle()
	n.wantCommitted()
	n.end(5, 0, false)
	n.appendTxn(n.txn(5, 0, 2, rec{value: "c"}))
	n.idle()
	n.wantCommitted() // The transaction of producer 6 is still open.
	n.end(6, 0, true)
	n.idle()
	n.wantCommitted("a", "b")
	for _, again := range []func(){func() {}, n.powerCut, n.restart, n.powerCut} {
		again()
		n.wantCommitted("a", "b")
	}
	n.end(5, 0, true)
	n.idle()
	n.wantCommitted("a", "b", "c")
	n.wantValues("no", "a", "b", "no", "c")
	// Offset lookups also stop at the last stable offset.
	n.appendTxn(n.txn(5, 0, 3, rec{value: "d"}))
	n.idle()
	for ts, want := range map[int64]batch.Offset{partition.LatestTimestamp: 8, 0: 0} {
		if found, err := n.part().OffsetForTime(ts, true); err != nil || found.Offset != want {
			t.Errorf("the offset for %d is %+v, %v; want %d", ts, found, err, want)
		}
	}
	if found, err := n.part().OffsetForTime(partition.LatestTimestamp, false); err != nil || found.Offset != 9 {
		t.Errorf("the latest offset of all is %+v, %v", found, err)
	}
}

// TestCorruptTransactionIndex checks that a corrupt index never exposes an aborted record, and that
// a checkpoint or restart rebuilds it.
func TestCorruptTransactionIndex(t *testing.T) {
	for _, c := range []struct {
		name    string
		corrupt func(n *node, path string) error
	}{
		{"removed", func(n *node, path string) error { return n.fs.Remove(path) }},
		{"broken", func(n *node, path string) error {
			return n.fs.WriteFileAtomic(path, make([]byte, 200))
		}},
	} {
		n := startNode(t)
		for range 2 {
			n.appendTxn(n.txn(5, 0, batch.Sequence(n.part().LogEnd()/2), rec{value: "no"}))
			n.end(5, 0, false)
			n.append(n.batch(-1, -1, rec{value: "a"}))
		}
		n.idle()
		if err := n.CheckpointAll(); err != nil {
			t.Fatal(err)
		}
		corrupt := func() {
			t.Helper()
			if err := c.corrupt(n, n.fs.PathJoin(n.partDir(), txnindex.Name)); err != nil {
				t.Fatal(err)
			}
		}
		corrupt()
		reader := committedReader{p: n.part()}
		if values, err := reader.read(1 << 20); !errors.Is(err, partition.ErrStorage) {
			t.Fatalf("%s: read %v, %v", c.name, values, err)
		}
		if err := n.CheckpointAll(); err != nil {
			t.Fatal(err)
		}
		n.wantCommitted("a", "a")
		corrupt()
		n.restart()
		n.wantCommitted("a", "a")
	}
}

// TestCheckpointFindsCorruptTransactionIndex checks that the index is rebuilt without failing the
// data directory.
func TestCheckpointFindsCorruptTransactionIndex(t *testing.T) {
	n := startNode(t)
	for seq := range batch.Sequence(1500) {
		n.appendTxn(n.txn(5, 0, seq, rec{value: "no"}))
		n.end(5, 0, false)
	}
	n.append(n.batch(-1, -1, rec{value: "a"}))
	n.idle()
	if err := n.CheckpointAll(); err != nil {
		t.Fatal(err)
	}
	path := n.fs.PathJoin(n.partDir(), txnindex.Name)
	data, err := n.fs.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.fs.WriteFileAtomic(path, append(data[:100], make([]byte, len(data)-100)...)); err != nil {
		t.Fatal(err)
	}
	for range 2 { // The first checkpoint detects the corruption.
		n.append(n.batch(-1, -1, rec{value: "b"}))
		n.idle()
		if err := n.CheckpointAll(); err != nil {
			t.Fatal(err)
		}
	}
	n.wantCommitted("a", "b", "b")
}

// TestTransactionsAreInspected checks that package inspect reports open and aborted transactions,
// and detects an inconsistent index.
func TestTransactionsAreInspected(t *testing.T) {
	n := startNode(t)
	for seq := range batch.Sequence(3) {
		n.appendTxn(n.txn(5, 0, seq, rec{value: "no"}))
		n.end(5, 0, false)
	}
	n.appendTxn(n.txn(5, 0, 3, rec{value: "open"}))
	n.idle()
	if err := n.CheckpointAll(); err != nil {
		t.Fatal(err)
	}
	dir := n.partDir()
	s, err := inspect.Producers(n.fs, n.fs.PathJoin(dir, datadir.ProducerSnapshot))
	if err != nil || s.AbortedEnd != 6 || len(s.Producers) != 1 || s.Producers[0].TxnFirst != 6 {
		t.Fatalf("the snapshot says %+v, %v", s, err)
	}
	var found []log.Finding
	verify := func() {
		t.Helper()
		found = nil
		_, err := inspect.VerifyPartition(dir, inspect.PartitionVerifyOptions{
			FS: n.fs, OnFinding: func(f log.Finding) { found = append(found, f) },
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	verify()
	if len(found) > 0 {
		t.Errorf("found %v", found)
	}
	path := n.fs.PathJoin(dir, txnindex.Name)
	data, err := n.fs.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for what, corrupted := range map[string][]byte{
		"shorter": data[:len(data)-36], "torn": data[:len(data)-1],
		"broken": append(slices.Clone(data[:40]), make([]byte, len(data)-40)...),
	} {
		if err := n.fs.WriteFileAtomic(path, corrupted); err != nil {
			t.Fatal(err)
		}
		verify()
		if len(found) != 1 || found[0].Severity != log.SeverityDerived || found[0].File != path {
			t.Errorf("%s: found %v", what, found)
		}
	}
}

// TestCommittedWatcher checks that a read_committed fetch is woken by a marker that makes enough
// bytes readable, although the marker itself is small.
func TestCommittedWatcher(t *testing.T) {
	n := startNode(t)
	p := n.part()
	n.append(n.batch(-1, -1, rec{value: "plain"}))
	n.idle()
	w := progress.NewCommittedWatcher()
	watch := func(need int64) {
		w.Need(need)
		p.Watch(w, p.LastStable())
	}
	watch(1)
	n.appendTxn(n.txn(5, 0, 0, rec{value: "a"}))
	n.idle()
	if woken(w) {
		t.Fatal("woken by an open transaction")
	}
	bytes := int64(0)
	for seq := range batch.Sequence(20) {
		b := n.txn(5, 0, seq+1, rec{value: filler})
		bytes += int64(len(b))
		n.appendTxn(b)
		n.idle()
	}
	watch(bytes)
	n.end(5, 0, true)
	if woken(w) {
		t.Fatal("woken before the marker is durable")
	}
	n.idle()
	if !woken(w) {
		t.Fatal("not woken by the end of the transaction")
	}
	watch(1000)
	n.append(n.batch(-1, -1, rec{value: "small"}))
	n.idle()
	if woken(w) {
		t.Error("woken by too little")
	}
	n.append(n.batch(-1, -1, rec{value: filler}))
	n.idle()
	if !woken(w) {
		t.Error("not woken by a plain batch")
	}
}

// TestTransactionsInPeriodicMode checks that a marker advances the last stable offset at once,
// because the high watermark does not wait for a sync.
func TestTransactionsInPeriodicMode(t *testing.T) {
	n := startNode(t)
	if err := n.Manager.Close(); err != nil {
		t.Fatal(err)
	}
	m, err := Open(Options{
		DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, FsyncMode: log.Periodic,
	})
	if err != nil {
		t.Fatal(err)
	}
	n.Manager = m
	n.appendTxn(n.txn(5, 0, 0, rec{value: "no"}))
	n.appendTxn(n.txn(6, 0, 0, rec{value: "a"}))
	n.wantStable(0)
	w := progress.NewCommittedWatcher()
	w.Need(1)
	n.part().Watch(w, 0)
	n.wantAck(n.end(5, 0, false), 2)
	n.wantStable(1)
	if !woken(w) {
		t.Error("not woken by the marker")
	}
	n.wantAck(n.end(6, 0, true), 3)
	n.wantCommitted("a")
	n.restart()
	n.wantCommitted("a")
}

// TestDeletionWithinATransaction checks that retention and DeleteRecords can delete records of an
// open transaction, as in Kafka. The last stable offset follows the log start offset.
func TestDeletionWithinATransaction(t *testing.T) {
	n := startNode(t)
	n.set(metadata.ConfigRetentionMs, "1000")
	n.appendTxn(n.txn(5, 0, 0, rec{value: "a"}))
	for seq := range batch.Sequence(8) {
		n.appendTxn(n.txn(5, 0, seq+1, rec{value: filler}))
	}
	n.idle()
	n.wantStable(0)
	if _, err := n.part().DeleteRecords(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	n.wantStable(2)
	n.clock.Advance(time.Hour)
	if err := n.Retain(); err != nil {
		t.Fatal(err)
	}
	start := n.part().LogStart()
	if start <= 2 {
		t.Fatalf("retention has kept all from %d on", start)
	}
	for _, again := range []func(){func() {}, n.powerCut, n.restart} {
		again()
		n.wantStable(start)
		if !n.part().InTransaction(5, 0) {
			t.Fatal("the transaction is forgotten")
		}
	}
	n.end(5, 0, false)
	n.append(n.batch(-1, -1, rec{value: "b"}))
	n.idle()
	n.wantCommitted("b")
	if _, err := n.part().Append(t.Context(), n.txn(5, 0, 9, rec{value: "c"}), partition.AppendOptions{
		Transactional: true,
	}); err != nil {
		t.Error(err)
	}
}

// TestCompactedTransactionsStayEnded rebuilds the producer state from a log in which compaction has
// removed aborted records and their markers. The transactions must stay ended.
func TestCompactedTransactionsStayEnded(t *testing.T) {
	n := startNode(t)
	n.compacted()
	n.set(metadata.ConfigDeleteRetention, "1000")
	n.set(metadata.ConfigMinCleanableRatio, "0")
	transact := func(id batch.ProducerID, marked batch.ProducerEpoch) {
		b := n.keyedFrom(id, 0, "aborted", "no", nil)
		n.appendTxn(reissued(b, 0, b.Attributes()|0x10))
		n.end(id, marked, false)
	}
	transact(5, 0) // Its last batch is kept for the sequence number.
	transact(6, 1) // Its marker batch is kept for the epoch.
	for range 4 {
		n.fill(5)
		n.CompactAll()
	}
	markers := 0
	err := n.part().ReadAll(0, func(b batch.Batch) error {
		if b.IsControl() && b.Count() > 0 {
			markers++
		}
		return nil
	})
	if err != nil || markers > 0 {
		t.Fatalf("%d markers are left, %v; the test has no point", markers, err)
	}
	dir := n.partDir()
	if err := n.Manager.Close(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{datadir.ProducerSnapshot, txnindex.Name} {
		if err := n.fs.Remove(n.fs.PathJoin(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	n.open()
	n.wantStable(n.part().LogEnd())
	late := n.keyedFrom(6, 1, "late", "x", nil)
	late = reissued(late, 0, late.Attributes()|0x10)
	if _, err := n.tryTxn(late); !errors.Is(err, producers.ErrInvalidProducerEpoch) {
		t.Errorf("a batch of an epoch that was fenced: %v", err)
	}
	next := n.keyedFrom(5, 1, "next", "yes", nil)
	n.appendTxn(reissued(next, 0, next.Attributes()|0x10))
	n.end(5, 0, true)
	n.idle()
	if got := n.committed(); got[len(got)-1] != "yes" {
		t.Errorf("the next transaction is not read: the last value is %.10q", got[len(got)-1])
	}
}
