package crash

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/index"
)

const (
	nodePath       = "/data"
	nodePartitions = 3
	nodeRounds     = 3
	nodeBatches    = 8 // per partition and round; every third record is scheduled
	// flipsPerFile bounds the bits that are flipped in one file.
	flipsPerFile = 16
)

// dataNode is the data directory of a stopped node, with the data that the node served.
type dataNode struct {
	fs      *vfs.Crash
	topic   metadata.TopicID
	served  [nodePartitions][]byte
	pending int
}

func openManager(fs vfs.FS) (*replication.Manager, error) {
	return openWithClock(fs, clock.NewManual(time.UnixMilli(startMs)))
}

func openWithClock(fs vfs.FS, c clock.Clock) (*replication.Manager, error) {
	return replication.Open(replication.Options{
		DataDir: nodePath, FS: fs, Clock: c, Manual: true,
		// With these limits, a few scheduled records get sorted copies.
		ScheduleLimits: timer.Limits{
			Entries: 64, AheadBytes: 4096, FlightBytes: 4096, Unapplied: 16, SortBytes: 32 << 10, LeadMs: 120,
		},
	})
}

// newDataNode fills a node with plain and scheduled records from an idempotent producer, and stops
// it.
func newDataNode(t *testing.T) *dataNode {
	t.Helper()
	d := &dataNode{fs: vfs.NewCrash(1)}
	m, err := openManager(d.fs)
	must(t, err)
	topic, err := m.CreateTopic(replication.TopicSpec{
		Name: "t", Partitions: nodePartitions, ReplicationFactor: -1,
	}, false)
	must(t, err)
	d.topic = topic.ID
	id, err := m.NextProducerID()
	must(t, err)
	for round := range nodeRounds {
		for i := range int32(nodePartitions) {
			p, err := m.Partition(d.topic, i)
			must(t, err)
			for n := range nodeBatches {
				must(t, appendNumbered(p, id, int32(round*nodeBatches+n)))
				// A producer that switches between the partition log and the staging log waits for its earlier
				// appends.
				must(t, m.RunUntilIdle())
			}
		}
		must(t, m.CheckpointAll())
		must(t, m.FlushIndex())
	}
	d.pending = int(m.Metrics().Pending)
	for i := range d.served {
		d.served[i], err = readPartition(m, d.topic, int32(i))
		must(t, err)
	}
	must(t, m.Close())
	return d
}

// appendNumbered appends a batch of one record, which is scheduled for much later every third time.
func appendNumbered(p *partition.Partition, id batch.ProducerID, sequence int32) error {
	r := harness.Record(fmt.Sprintf("record %d", sequence))
	if sequence%3 == 2 {
		r = harness.Record(fmt.Sprint("later ", sequence), "chronos-schedule-delay", fmt.Sprint(10-sequence%2, "h"))
	}
	b := harness.PlainBatch(startMs, []kmsg.Record{r}...)
	b.ProducerID, b.Epoch, b.Sequence = int64(id), 0, sequence
	raw, err := b.Encode()
	if err != nil {
		return err
	}
	_, err = p.Append(context.Background(), raw, partition.AppendOptions{Origin: partition.NewOrigin()})
	return err
}

func readPartition(m *replication.Manager, id metadata.TopicID, i int32) (all []byte, err error) {
	p, err := m.Partition(id, i)
	if err != nil {
		return nil, err
	}
	for next := p.LogStart(); next < p.HighWatermark(); {
		n := len(all)
		all, _, err = p.Read(all, partition.FetchRead{
			From: next, MaxBytes: 1 << 20, MinOne: true, CurrentEpoch: p.LeaderEpoch(), LastFetchedEpoch: -1,
		})
		if err != nil || len(all) == n {
			return all, fmt.Errorf("read from %d below %d: %w", next, p.HighWatermark(), err)
		}
		for n < len(all) {
			b, err := parse(all[n:])
			if err != nil {
				return all, err
			}
			next, n = batch.Offset(b.end), n+len(b.raw)
		}
	}
	return all, nil
}

// filesBelow returns the paths of all files.
func filesBelow(t *testing.T, fs vfs.FS, dir string) (paths []string) {
	t.Helper()
	names, err := fs.List(dir)
	must(t, err)
	for _, name := range names {
		at := fs.PathJoin(dir, name)
		info, err := fs.Stat(at)
		must(t, err)
		if info.IsDir() {
			paths = append(paths, filesBelow(t, fs, at)...)
		} else {
			paths = append(paths, at)
		}
	}
	return paths
}

// kindOf names the kind of a file of a data directory.
func kindOf(name string) string {
	switch rest := strings.TrimPrefix(name, nodePath+"/"); {
	case strings.HasPrefix(rest, "index/"):
		return "index " + strings.TrimRight(strings.TrimSuffix(path.Base(rest), path.Ext(rest)), "-0123456789") +
			path.Ext(rest)
	case strings.Contains(rest, "/sorted/"):
		return sortedKind
	case strings.HasPrefix(rest, "topics/"):
		return "topics " + strings.TrimLeft(path.Base(rest), "0123456789")
	default:
		return strings.TrimRight(rest, "-0123456789")
	}
}

// TestDataDirCorruption zeroes blocks and flips bits in the files of a whole data directory, except
// for the journal. The node must refuse to start and name the file, or take one partition offline,
// or serve the same data with the same number of pending records. It must never serve other data.
func TestDataDirCorruption(t *testing.T) {
	d := newDataNode(t)
	kinds := map[string]*outcomes{}
	for _, name := range filesBelow(t, d.fs, nodePath) {
		kind := kindOf(name)
		if strings.HasPrefix(kind, "journal") || path.Base(name) == "LOCK" {
			continue // TestJournalCorruption covers the journal, and lock files have no data.
		}
		if kinds[kind] == nil {
			kinds[kind] = &outcomes{}
		}
		d.corruptFile(t, name, kinds[kind])
	}
	for kind, n := range kinds {
		t.Logf("%s: %d harmless, %d detected", kind, n.harmless, n.detected)
		if n.detected > 0 && strings.HasPrefix(kind, "index") {
			t.Errorf("%s: %d corruptions caused an outage, but the index can be rebuilt", kind, n.detected)
		}
	}
	if len(kinds) < kindsMin {
		t.Errorf("%d kinds of file, want at least %d", len(kinds), kindsMin)
	}
}

const sortedKind = "sorted copies"

// TestSortedCopyCorruption flips bits throughout a sorted file. The node must deliver the same bytes.
func TestSortedCopyCorruption(t *testing.T) {
	d := newDataNode(t)
	names := filesBelow(t, d.fs, nodePath)
	i := slices.IndexFunc(names, func(name string) bool { return kindOf(name) == sortedKind })
	if i < 0 {
		t.Fatal("the node has no sorted copies")
	}
	deliver := func(fs vfs.FS) (all []byte) {
		disk, now := vfs.NewFaulty(fs), clock.NewManual(time.UnixMilli(startMs))
		m, err := openWithClock(disk, now)
		must(t, err)
		for _, step := range []time.Duration{9*time.Hour - time.Millisecond, time.Millisecond, time.Hour} {
			now.Advance(step)
			must(t, m.RunUntilIdle())
		}
		if n, read := m.Metrics().Pending, disk.BytesReadUnder(names[i]); n > 0 || read == 0 {
			t.Fatalf("%d records are pending, and %d bytes of %s were read", n, read, names[i])
		}
		for p := range int32(nodePartitions) {
			served, err := readPartition(m, d.topic, p)
			must(t, err)
			all = append(all, served...)
		}
		must(t, m.Close())
		return all
	}
	want := deliver(d.fs.CrashClone(1, nil))
	data, err := readFile(d.fs, names[i])
	must(t, err)
	for at := 0; at < len(bytes.TrimRight(data, "\x00")); at += 3 {
		fs := d.fs.CrashClone(1, nil)
		must(t, flip(fs, names[i], int64(at), at%8))
		if !bytes.Equal(deliver(fs), want) {
			t.Errorf("a flipped bit in byte %d of %s changes the deliveries", at, names[i])
		}
	}
}

// kindsMin is how many kinds of file a data directory has, at least.
const kindsMin = 8

func (d *dataNode) corruptFile(t *testing.T, name string, n *outcomes) {
	t.Helper()
	p, err := readFile(d.fs, name)
	must(t, err)
	try := func(what string, do func(fs vfs.FS) error) {
		fs := d.fs.CrashClone(1, nil)
		must(t, do(fs))
		detected, err := d.check(fs, name)
		if err != nil {
			t.Errorf("%s in %s: %v", what, name, err)
		}
		if detected {
			n.detected++
		} else {
			n.harmless++
		}
	}
	for at := 0; at < len(p) && at < 4*blockBytes; at += blockBytes {
		try(fmt.Sprintf("zeros from byte %d", at), func(fs vfs.FS) error {
			return overwrite(fs, name, make([]byte, min(blockBytes, len(p)-at)), int64(at))
		})
	}
	for k := range min(len(p), flipsPerFile) {
		at := int64(k * len(p) / flipsPerFile)
		if strings.HasSuffix(name, segmentSuffix) && strings.Contains(name, "/topics/") && inEpochField(p, int(at)) {
			continue
		}
		try(fmt.Sprintf("bit %d of byte %d flipped", k%8, at), func(fs vfs.FS) error { return flip(fs, name, at, k%8) })
	}
}

// check opens a node in which the named file is corrupt, and reads all partitions. If startup fails
// on the schedule index, the next startup must rebuild it.
func (d *dataNode) check(fs *vfs.Crash, name string) (detected bool, err error) {
	m, err := openManager(fs)
	if errors.Is(err, index.ErrFailed) && strings.Contains(err.Error(), path.Base(name)) {
		m, err = openManager(fs.CrashClone(1, nil))
	}
	if err != nil {
		if !strings.Contains(err.Error(), path.Base(name)) {
			return true, fmt.Errorf("the start fails without naming the file: %w", err)
		}
		return true, nil
	}
	defer func() { _ = m.Close() }() // The checks are done.
	offline := 0
	for i := range d.served {
		got, err := readPartition(m, d.topic, int32(i))
		switch {
		case errors.Is(err, partition.ErrOffline) && strings.Contains(err.Error(), path.Base(name)):
			offline++
		case err != nil:
			return true, err
		case !bytes.Equal(got, d.served[i]):
			return false, fmt.Errorf("partition %d served %d bytes, and %d before", i, len(got), len(d.served[i]))
		}
	}
	if offline > 1 {
		return true, fmt.Errorf("%d partitions are offline", offline)
	}
	if n := int(m.Metrics().Pending); offline == 0 && n != d.pending {
		return false, fmt.Errorf("%d records are pending, %d were", n, d.pending)
	}
	return offline > 0, nil
}
