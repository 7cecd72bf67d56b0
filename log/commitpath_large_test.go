package log

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/journal"
)

// TestLargeBatchesThroughASmallJournal runs one producer whose batches exceed the dirty memory
// limit and many producers of small batches, with a journal that is constantly full. Each producer
// waits for its acknowledgements. At the end, all memory must be free and no journal entry may be
// needed.
func TestLargeBatchesThroughASmallJournal(t *testing.T) {
	const logs, small, large = 20, 150, 3
	fs := dataDisk(t)
	o := journal.Options{FS: fs, Dir: "/data/journal", FileBytes: 64 << 10, FilesMax: 2}
	j, err := journal.Open(o)
	if err == nil {
		err = j.Recovered()
	}
	if err != nil {
		t.Fatal(err)
	}
	b, err := NewBuffers(BuffersOptions{DirtyBytesMax: 2 << 20, RecentBytesMax: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	c := NewCommitter(CommitterOptions{
		Journal: j, Buffers: b, OnFailure: func(err error) { t.Errorf("failed: %v", err) },
	})
	var participants []*CommitParticipant
	var producers sync.WaitGroup
	over := make(chan struct{})
	for i := range logs {
		l := journaledLog(t, fs, j, b, fmt.Sprintf("p%d", i), 16<<20)
		acked := make(chan Offset, small) // one for each commit of the log
		m := c.Join(l, func(end Offset) { acked <- end })
		participants = append(participants, m)
		n, rounds := 4000, small
		if i == 0 {
			n, rounds = 5<<20, large
		}
		producers.Go(func() { produceAcked(t, b, m, n, rounds, acked) })
	}
	go func() { // ends with the producers
		producers.Wait()
		close(over)
	}()
	select {
	case <-over:
	case <-time.After(testenv.Patience):
		t.Fatalf("the producers are stuck: %+v, %+v", b.Stats(), j.Stats())
	}
	var want [][]byte
	for _, m := range participants {
		want = append(want, readAll(t, m.log))
	}
	closeAll(t, c, participants)
	o.FS = fs.Crash(0, nil)
	if j, err = journal.Open(o); err != nil || len(j.Logs()) > 0 {
		t.Fatalf("the journal has entries of %v, %v", j.Logs(), err)
	}
	for i := range want {
		l := journaledLog(t, o.FS, j, testBuffers(t, 0), fmt.Sprintf("p%d", i), 16<<20)
		if !bytes.Equal(readAll(t, l), want[i]) {
			t.Errorf("log %d differs after the restart", i)
		}
	}
}

// produceAcked appends batches with n-byte values, and waits for each acknowledgement.
func produceAcked(t *testing.T, b *Buffers, m *CommitParticipant, n, rounds int, acked chan Offset) {
	for k := range rounds {
		p := buildBatch(t, uint64(k), 1, n, 1000)
		done, err := b.Reserve(t.Context(), len(p))
		if err != nil {
			t.Error(err)
			return
		}
		_, end, err := m.log.Append(p, 1)
		done()
		if err != nil {
			t.Error(err)
			return
		}
		m.Dirty()
		for <-acked < end {
		}
	}
}

// closeAll closes the logs, the committer and the journal, and checks that all memory was released.
func closeAll(t *testing.T, c *Committer, participants []*CommitParticipant) {
	t.Helper()
	for _, m := range participants {
		m.Leave()
		mustClose(t, m.log)
	}
	if err := errors.Join(c.Close(), c.o.Journal.Close()); err != nil {
		t.Error(err)
	}
	if s := c.o.Buffers.Stats(); s != (BuffersStats{}) {
		t.Errorf("memory is still in use: %+v", s)
	}
}
