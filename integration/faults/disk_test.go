package faults

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file has the scenarios that corrupt a broker's files while it is down.

const (
	blockBytes = 4096
	// A batch starts with its base offset and its length. Its checksum covers the bytes after
	// headBytes.
	lengthAt, framingBytes, headBytes = 8, 12, 21
	// rebuildLog is part of the line that a broker logs when it rebuilds a corrupt replica.
	rebuildLog = "rebuilding it from the leader"
	// repairLog is part of the line that it logs when it replaces only the corrupt batches.
	repairLog = "were repaired from another replica"
)

// files returns the non-empty files in a broker's data directory that match the patterns.
func (w *world) files(node int32, patterns ...string) (paths []string) {
	w.Helper()
	for _, pattern := range patterns {
		found, err := filepath.Glob(filepath.Join(w.Broker(node).DataDir(), pattern))
		w.Must(err)
		paths = append(paths, slices.DeleteFunc(found, func(path string) bool {
			info, err := os.Stat(path)
			return err != nil || info.Size() == 0
		})...)
	}
	if len(paths) == 0 {
		w.Fatalf("broker %d has no file like %q", node, patterns)
	}
	return paths
}

// segments returns a glob pattern for the partition log segments of the events topic.
func (w *world) segments(partition string) string {
	w.Helper()
	m, err := harness.Metadata(w.Broker(w.Controller()).Addr(), workload.Events)
	w.Must(err)
	return fmt.Sprintf("topics/%s-%s/*.log", metadata.TopicID(m.Topics[0].TopicID), partition)
}

func (w *world) edit(path string, change func(data []byte) []byte) {
	w.Helper()
	data, err := os.ReadFile(path)
	w.Must(err)
	w.Must(os.WriteFile(path, change(data), 0o600))
}

// batchesIn splits a segment into batches and returns the position after the last one. Preallocated
// space may follow it.
func batchesIn(data []byte) (batches [][]byte, end int) {
	for end+framingBytes <= len(data) {
		size := framingBytes + int(binary.BigEndian.Uint32(data[end+lengthAt:]))
		if size == framingBytes || end+size > len(data) {
			break
		}
		batches, end = append(batches, data[end:end+size]), end+size
	}
	return batches, end
}

// tearTail truncates the last batch of each partition at a random byte. The journal or the other
// replicas have the complete batch.
func tearTail(w *world) {
	pattern := w.segments("*")
	node := w.Leader(workload.Events, 0)
	for range *rounds {
		// Until a restart, a new or rebuilt replica has most records only in the journal.
		w.Broker(node).Restart()
		w.AwaitHealthy()
		w.Broker(node).Kill()
		var kept []int
		for _, path := range w.files(node, pattern) {
			w.edit(path, func(data []byte) []byte {
				batches, end := batchesIn(data)
				if len(batches) == 0 {
					return data
				}
				size := len(batches[len(batches)-1])
				kept = append(kept, upTo(w, size))
				return data[:end-size+kept[len(kept)-1]]
			})
		}
		w.LogStep("broker %d is killed, and its last batches are truncated to %v bytes", node, kept)
		w.Broker(node).Up()
		w.AwaitHealthy()
	}
}

// corruptSegment corrupts a broker's segment of partition 0 during a restart. The stop is clean, so
// that the journal cannot repair the segment.
func (w *world) corruptSegment(node int32, corrupt func(data []byte)) {
	w.Helper()
	pattern := w.segments("0*")
	w.Await(func() error {
		if r, err := w.ReadReplica(node, workload.Events, 0); err != nil || len(r.Raw) < 3*blockBytes {
			return errors.Join(fmt.Errorf("partition 0 has only %d bytes", len(r.Raw)), err)
		}
		return nil
	})
	w.Broker(node).Stop()
	w.edit(w.files(node, pattern)[0], func(data []byte) []byte {
		corrupt(data)
		return data
	})
	w.LogStep("partition 0 is corrupt at broker %d", node)
	w.Broker(node).Up()
}

func (w *world) flipInBatch(data []byte) {
	batches, _ := batchesIn(data)
	b := batches[len(batches)/2]
	b[headBytes+upTo(w, len(b)-headBytes)] ^= 1 << upTo(w, 8)
}

// awaitRepair reads the corrupt replica until it has been repaired. Without a read, the broker
// might not detect the corruption.
func (w *world) awaitRepair(node int32) {
	w.Helper()
	started := time.Now()
	w.Await(func() error {
		_, err := w.ReadReplica(node, workload.Events, 0)
		return err
	})
	w.Await(func() error {
		if !strings.Contains(w.Broker(node).Logs(), repairLog) {
			return fmt.Errorf("broker %d serves the partition, but its log lacks: %s", node, repairLog)
		}
		return nil
	})
	w.LogStep("broker %d has repaired its replica after %s", node, time.Since(started).Round(time.Millisecond))
}

func zeroBlock(w *world) {
	node := w.Leader(workload.Events, 0)
	w.corruptSegment(node, func(data []byte) { clear(data[blockBytes : 2*blockBytes]) })
	w.awaitRepair(node)
	w.AwaitHealthy()
	w.killAndRestart(othersThan(node)[0])
}

// flipThenLead corrupts the replica that regains the leadership after its restart. A consumer must
// still get all records.
func flipThenLead(w *world) {
	node := w.Leader(workload.Events, 0)
	w.corruptSegment(node, w.flipInBatch)
	w.Await(func() error {
		if leader := w.Leader(workload.Events, 0); leader != node && !strings.Contains(w.Broker(node).Logs(), repairLog) {
			return fmt.Errorf("broker %d leads, not %d", leader, node)
		}
		return nil
	})
	w.Must(workload.OracleError("V", w.reread(*timeout)))
	w.awaitRepair(node)
}

// flipAndKill corrupts one replica and kills another, which leaves one intact replica running. The
// partition may be unavailable meanwhile, but all replicas must end up with the intact data.
func flipAndKill(w *world) {
	killed := w.Leader(workload.Events, 0)
	corrupted := othersThan(killed)[0]
	w.corruptSegment(corrupted, w.flipInBatch)
	w.AwaitInSync()
	w.Broker(killed).Kill()
	_, err := w.ReadReplica(corrupted, workload.Events, 0)
	w.LogStep("broker %d is killed; a fetch from broker %d returns: %v", killed, corrupted, err)
	w.LogStep("a consumer from the start: %v", w.reread(*hold))
	if strings.Contains(w.Broker(corrupted).Logs(), rebuildLog) {
		w.Errorf("L: broker %d logged '%s' while only one other replica was running", corrupted, rebuildLog)
	}
	w.Broker(killed).Up()
	w.awaitRepair(corrupted)
}

// reread consumes partition 0 of events up to the committed offset of the readers group. The
// tracker checks each record.
func (w *world) reread(within time.Duration) error {
	end := w.Tracker.Committed()[0]
	cl := w.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{workload.Events: {0: kgo.NewOffset().AtStart()}}))
	defer cl.Close()
	defer time.AfterFunc(within, cl.Close).Stop()
	for next := int64(0); next < end; {
		fetches := cl.PollFetches(w.Ctx)
		if fetches.IsClientClosed() {
			return fmt.Errorf("it has read %d of %d records after %s", next, end, within)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset != next {
				w.Tracker.Violation("L: a consumer got offset %d, want %d", r.Offset, next)
			}
			w.Tracker.RecordRead(r)
			next = r.Offset + 1
		})
	}
	return nil
}

// flipInOtherFiles flips a bit in all files of one class at a time. The broker must rebuild derived
// files. For the other classes it may refuse to start, and the test then wipes its disk.
func flipInOtherFiles(w *world) {
	node := w.Leader(workload.Events, 0)
	for _, class := range []struct {
		patterns  []string
		isDerived bool
	}{
		{[]string{"topics/*/*.index", "topics/*/*.timeindex", "topics/*/producers"}, true},
		{[]string{"index/*.sst"}, true},
		{[]string{"index/MANIFEST-*", "index/*.log"}, true},
		{[]string{"groups/[1-9]*/*.log"}, true},
		{[]string{"groups/0/*.log"}, false},
		{[]string{"metadata/log/*.log", "metadata/snapshot"}, false},
	} {
		s := w.Broker(node)
		s.Stop()
		for _, path := range w.files(node, class.patterns...) {
			w.edit(path, flipInMiddle)
		}
		w.LogStep("flipped in %q at broker %d", class.patterns, node)
		// A broker that finds its schedule index corrupt exits, and rebuilds the index at the next start.
		if starts := w.staysUp(s); !starts && !w.staysUp(s) {
			if class.isDerived {
				w.Fatal("V: the broker does not start, although these files can be rebuilt")
			}
			s.Wipe()
			s.Up()
		}
		w.AwaitHealthy()
	}
}

// staysUp starts a broker and reports whether it keeps running. The broker may exit because of
// corruption, but must not panic.
func (w *world) staysUp(s *harness.Server) bool {
	w.Helper()
	err := s.TryUp()
	if err == nil {
		select {
		case <-s.Process().Exited():
			s.AwaitExit(*timeout)
		case <-time.After(workload.RequestTimeout):
			return true
		}
	} else if !errors.Is(err, harness.ErrExited) {
		w.Fatal(err)
	}
	if strings.Contains(s.Logs(), "\ngoroutine ") {
		w.Fatalf("the broker panicked:\n%s", s.Logs())
	}
	lines := strings.Split(strings.TrimSpace(s.Logs()), "\n")
	w.Logf("the broker exited with: %s", strings.ReplaceAll(lines[len(lines)-1], s.DataDir(), "DIR"))
	return false
}

// flipInMiddle flips a bit in the middle of the written bytes, ignoring preallocated space.
func flipInMiddle(data []byte) []byte {
	data[len(strings.TrimRight(string(data), "\x00"))/2] ^= 0x10
	return data
}
