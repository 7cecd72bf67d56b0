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

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Rows in which the files of a broker are damaged while it is down.

const (
	blockBytes = 4096
	// A batch begins with its offset and its length; its checksum covers what is behind headBytes.
	lengthAt, framingBytes, headBytes = 8, 12, 21
	// renewing is what a broker logs when it replaces a damaged member.
	renewing = "drops its copy"
)

// files returns those of a broker that match and have something in them.
func (w *world) files(node int32, patterns ...string) (paths []string) {
	w.Helper()
	for _, pattern := range patterns {
		found, err := filepath.Glob(filepath.Join(w.Broker(node).DataDir(), pattern))
		w.must(err)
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

// segments is the pattern of the partition logs of events.
func (w *world) segments(partition string) string {
	w.Helper()
	m, err := harness.Metadata(w.Broker(w.Controller()).Addr(), events)
	w.must(err)
	return fmt.Sprintf("topics/%s-%s/*.log", metadata.TopicID(m.Topics[0].TopicID), partition)
}

func (w *world) edit(path string, change func(data []byte) []byte) {
	w.Helper()
	data, err := os.ReadFile(path)
	w.must(err)
	w.must(os.WriteFile(path, change(data), 0o600))
}

// batchesIn cuts a segment, which may end in space that is only reserved, and says where its batches end.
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

// tearTail cuts the last batch of each partition at a byte of its own. The journal or the others have it whole.
func tearTail(w *world) {
	pattern := w.segments("*")
	// Until a start, little but the journal has the records.
	node := w.Leader(events, 0)
	w.Broker(node).Restart()
	w.calm()
	for range *rounds {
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
		w.say("broker %d is killed, and keeps of its last batches %v bytes", node, kept)
		w.Broker(node).Up()
		w.calm()
	}
}

// rot stops a broker, so that no journal mends it, damages the segment of partition 0 and starts it again.
func (w *world) rot(node int32, damage func(data []byte)) {
	w.Helper()
	pattern := w.segments("0*")
	w.await(func() error {
		if r, err := w.readReplica(node, events, 0); err != nil || len(r.raw) < 3*blockBytes {
			return errors.Join(fmt.Errorf("partition 0 has only %d bytes", len(r.raw)), err)
		}
		return nil
	})
	w.Broker(node).Stop()
	w.edit(w.files(node, pattern)[0], func(data []byte) []byte {
		damage(data)
		return data
	})
	w.say("partition 0 is damaged at broker %d", node)
	w.Broker(node).Up()
}

func (w *world) flipInBatch(data []byte) {
	batches, _ := batchesIn(data)
	b := batches[len(batches)/2]
	b[headBytes+upTo(w, len(b)-headBytes)] ^= 1 << upTo(w, 8)
}

// awaitRenewal reads the damaged copy, as nobody may have, until it is a new one.
func (w *world) awaitRenewal(node int32) {
	w.Helper()
	begun := time.Now()
	w.await(func() error {
		_, err := w.readReplica(node, events, 0)
		return err
	})
	w.await(func() error {
		if !strings.Contains(w.Broker(node).Logs(), renewing) {
			return fmt.Errorf("broker %d serves the partition, and has not said that it %s", node, renewing)
		}
		return nil
	})
	w.say("broker %d has a new copy after %s", node, time.Since(begun).Round(time.Millisecond))
}

func zeroBlock(w *world) {
	node := w.Leader(events, 0)
	w.rot(node, func(data []byte) { clear(data[blockBytes : 2*blockBytes]) })
	w.awaitRenewal(node)
	w.calm()
	w.outlive(othersThan(node)[0])
}

// flipThenLead damages the broker that a partition goes back to after a restart. A consumer gets all the same.
func flipThenLead(w *world) {
	node := w.Leader(events, 0)
	w.rot(node, w.flipInBatch)
	w.await(func() error {
		if leader := w.Leader(events, 0); leader != node && !strings.Contains(w.Broker(node).Logs(), renewing) {
			return fmt.Errorf("broker %d leads, not %d", leader, node)
		}
		return nil
	})
	w.must(lettered("V", w.reread(*patience)))
	w.awaitRenewal(node)
}

// flipAndKill leaves one sound copy. That may serve or wait, and has to be what all have in the end.
func flipAndKill(w *world) {
	killed := w.Leader(events, 0)
	damaged := othersThan(killed)[0]
	w.rot(damaged, w.flipInBatch)
	w.AwaitInSync()
	w.Broker(killed).Kill()
	_, err := w.readReplica(damaged, events, 0)
	w.say("broker %d is killed; %d answers a reader: %v", killed, damaged, err)
	w.say("a consumer from the start: %v", w.reread(*hold))
	if strings.Contains(w.Broker(damaged).Logs(), renewing) {
		w.Errorf("L: broker %d %s while only one other has it", damaged, renewing)
	}
	w.Broker(killed).Up()
	w.awaitRenewal(damaged)
}

// reread reads partition 0 of events as far as the readers have come. The book judges what it gets.
func (w *world) reread(within time.Duration) error {
	w.book.Lock()
	end := w.book.committed[0]
	w.book.Unlock()
	cl := w.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{events: {0: kgo.NewOffset().AtStart()}}))
	defer cl.Close()
	defer time.AfterFunc(within, cl.Close).Stop()
	for next := int64(0); next < end; {
		fetches := cl.PollFetches(w.others.ctx)
		if fetches.IsClientClosed() {
			return fmt.Errorf("it has read %d of %d records after %s", next, end, within)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset != next {
				w.book.breach("L: a consumer has got offset %d in the place of %d", r.Offset, next)
			}
			w.book.see(r)
			next = r.Offset + 1
		})
	}
	return nil
}

// flipInOtherFiles flips a bit in all files of a class, one class after the other. What is derived is made anew.
// For the rest a broker may refuse to start, and then gets an empty disk.
func flipInOtherFiles(w *world) {
	node := w.Leader(events, 0)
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
		w.say("flipped in %q at broker %d", class.patterns, node)
		// Who finds the index damaged ends, and makes it anew at the next start.
		if starts := w.staysUp(s); !starts && !w.staysUp(s) {
			if class.isDerived {
				w.Fatal("V: it does not start, though these files are derived")
			}
			s.Wipe()
			s.Up()
		}
		w.calm()
	}
}

// staysUp starts a broker that may end over what it finds, though not by a panic.
func (w *world) staysUp(s *harness.Server) bool {
	w.Helper()
	err := s.TryUp()
	if err == nil {
		select {
		case <-s.Process().Exited():
			s.AwaitExit(*patience)
		case <-time.After(silenceMax):
			return true
		}
	} else if !errors.Is(err, harness.ErrExited) {
		w.Fatal(err)
	}
	if strings.Contains(s.Logs(), "\ngoroutine ") {
		w.Fatalf("it panics:\n%s", s.Logs())
	}
	lines := strings.Split(strings.TrimSpace(s.Logs()), "\n")
	w.Logf("it ends with: %s", strings.ReplaceAll(lines[len(lines)-1], s.DataDir(), "DIR"))
	return false
}

// flipInMiddle does so among the bytes that were written, not in reserved space.
func flipInMiddle(data []byte) []byte {
	data[len(strings.TrimRight(string(data), "\x00"))/2] ^= 0x10
	return data
}
