package simulation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	startPartitions = 200
	topicsPath      = dataDir + "/topics"

	// cleanStartReadMax is the promised limit on the bytes read per partition after a clean shutdown.
	// The test stores more, so that reading an entire log exceeds it.
	cleanStartReadMax = 1 << 20
	// logOverheadMax limits the bytes read per log in addition to its tail. It covers the 2 KiB
	// recovery-point file, the leader epochs, the producer snapshot and the ends of both segment
	// indexes.
	logOverheadMax = 4 << 10
	// indexOverheadMax limits the bytes read from the schedule index beyond twice its size.
	indexOverheadMax = 64 << 10
)

// starter is a node with many partitions, for measuring how much a start reads.
type starter struct{ *directed }

func newStarter(t *testing.T) *starter {
	return &starter{newDirected(t, time.UnixMilli(startMs), startPartitions)}
}

// reads holds the bytes read from the partition directories, from the index, and in total.
type reads struct{ topics, index, all int64 }

func (s *starter) reads() reads {
	return reads{
		topics: s.fs.BytesReadUnder(topicsPath), index: s.fs.BytesReadUnder(indexDir),
		all: s.fs.Stats().BytesRead,
	}
}

// readsOfStart starts the node, runs it until idle, and returns the bytes read.
func (s *starter) readsOfStart() reads {
	s.t.Helper()
	before := s.reads()
	s.start()
	after := s.reads()
	return reads{
		topics: after.topics - before.topics, index: after.index - before.index,
		all: after.all - before.all,
	}
}

// fill appends the given number of 64 KiB plain batches to every partition. Each is followed by two
// small records, due in a second and in an hour.
func (s *starter) fill(batches int) {
	s.t.Helper()
	value := make([]byte, 64<<10)
	for i := range int32(startPartitions) {
		for range batches {
			s.append(i, batch.RecordFields{TimestampMs: startMs, Value: value})
			for _, delay := range []string{"1s", "1h"} {
				s.append(i, batch.RecordFields{
					TimestampMs: startMs, Value: value[:1000],
					Headers: []batch.Header{{Key: batch.HeaderScheduleDelay, Value: []byte(delay)}},
				})
			}
		}
	}
	s.must(s.m.CommitOnce())
}

// deliver delivers the records that are due in a second.
func (s *starter) deliver() {
	s.t.Helper()
	s.clock.Advance(2 * time.Second)
	s.must(s.m.RunUntilIdle())
}

// stored returns the total size of the files below dir whose names have the given suffix.
func (s *starter) stored(dir, suffix string) (sum int64) {
	s.t.Helper()
	names, err := s.fs.List(dir)
	s.must(err)
	for _, name := range names {
		at := s.fs.PathJoin(dir, name)
		info, err := s.fs.Stat(at)
		s.must(err)
		switch {
		case info.IsDir():
			sum += s.stored(at, suffix)
		case strings.HasSuffix(name, suffix):
			sum += info.Size()
		}
	}
	return sum
}

// TestStartReadsLittleAfterStop measures the bytes that a start reads after a clean shutdown.
func TestStartReadsLittleAfterStop(t *testing.T) {
	s := newStarter(t)
	s.fill(18)
	s.deliver()
	pending := s.m.Metrics().Pending
	s.stop()
	stored := s.stored(topicsPath, ".log")
	if least := int64(startPartitions * cleanStartReadMax); stored < least {
		t.Fatalf("%d bytes are stored, with %d a start could read all", stored, least)
	}
	index := s.stored(indexDir, "")
	read := s.readsOfStart()
	t.Logf("%d partitions, %d KiB of logs and %d pending records each, and %d KiB of index in all: a"+
		" start read %s", startPartitions, stored/startPartitions>>10, pending/startPartitions, index>>10, read)
	if got := s.m.Metrics().Pending; got != pending || pending == 0 {
		t.Errorf("%d records were pending, %d are now", pending, got)
	}
	if read.all >= startPartitions*cleanStartReadMax {
		t.Errorf("the start read %d bytes per partition, want less than %d", read.all/startPartitions,
			cleanStartReadMax)
	}
	if most := int64(2 * startPartitions * logOverheadMax); read.topics > most {
		t.Errorf("the start read %d bytes of the partition directories, want at most %d", read.topics, most)
	}
	if most := 2*index + indexOverheadMax; read.index > most {
		t.Errorf("the start read %d bytes of the index, want at most %d", read.index, most)
	}
}

// TestStartReadsTheTailAfterKill measures the bytes that a start reads after a kill. The data
// beyond the recovery points may be read twice, by the log and by the schedule. The index may also
// be read twice. Each log and the index get a constant allowance in addition.
func TestStartReadsTheTailAfterKill(t *testing.T) {
	s := newStarter(t)
	s.fill(12)
	s.deliver()
	s.must(s.m.CheckpointAll())
	recoverable := s.logBytes()
	s.fill(1)
	s.deliver()
	// This includes data that is only in the commit journal, which a start writes to the segments and
	// reads back.
	tail := s.logBytes() - recoverable
	pending := s.m.Metrics().Pending
	s.crash(1)
	index := s.stored(indexDir, "")
	read := s.readsOfStart()
	t.Logf("%d partitions with %d KiB of logs each, of which %d KiB lie behind the recovery points, and"+
		" %d KiB of index in all: a start read %s", startPartitions, (recoverable+tail)/startPartitions>>10,
		tail/startPartitions>>10, index>>10, read)
	if got := s.m.Metrics().Pending; got != pending || pending == 0 {
		t.Errorf("%d records were pending, %d are now", pending, got)
	}
	most := 2*tail + 2*startPartitions*logOverheadMax
	if most >= recoverable {
		t.Fatalf("a start that reads all %d bytes would keep within %d", recoverable, most)
	}
	if read.topics > most {
		t.Errorf("the start read %d bytes of the partition directories, want at most %d", read.topics, most)
	}
	if most := 2*index + indexOverheadMax; read.index > most {
		t.Errorf("the start read %d bytes of the index, want at most %d", read.index, most)
	}
}

// logBytes returns the size of all logs, including data that is not in the segments yet.
func (s *starter) logBytes() int64 {
	m := s.m.Metrics()
	return m.LogBytes + m.StagingBytes
}

// String formats the bytes per partition.
func (r reads) String() string {
	return fmt.Sprintf("%d bytes per partition, %d of them from its directory and %d from the index",
		r.all/startPartitions, r.topics/startPartitions, r.index/startPartitions)
}
