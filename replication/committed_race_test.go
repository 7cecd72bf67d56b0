package replication

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// TestCommittedReadsDuringCompaction reads while transactions abort and commit and the log is
// compacted. No read may return an aborted record or miss the last committed one.
func TestCommittedReadsDuringCompaction(t *testing.T) {
	m, err := Open(Options{
		DataDir: "/data", FS: vfs.NewCrash(1), CompactionInterval: time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	topic, err := m.CreateTopic(TopicSpec{
		Name: "t", Partitions: 1, ReplicationFactor: -1, Configs: map[string]string{
			metadata.ConfigCleanupPolicy: "compact", metadata.ConfigInternalSegmentBytes: "16384",
			metadata.ConfigDeleteRetention: "0", metadata.ConfigMinCleanableRatio: "0",
		},
	}, false)
	if err != nil {
		t.Fatal(err)
	}
	p, err := m.Partition(topic.ID, 0)
	if err != nil {
		t.Fatal(err)
	}
	var committed atomic.Int64 // number of the last committed transaction
	writing, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { // ends by itself, and is waited for
		defer stop()
		done <- alternateTransactions(p, 1500, &committed)
	}()
	reads := 0
	for ; writing.Err() == nil; reads++ {
		if err := checkLastCommitted(p, committed.Load()); err != nil {
			t.Fatal(err)
		}
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if m.Metrics().Compaction.Passes == 0 || reads == 0 {
		t.Errorf("%d compaction passes, %d reads", m.Metrics().Compaction.Passes, reads)
	}
}

// alternateTransactions runs transactions that alternately abort and commit.
func alternateTransactions(p *partition.Partition, turns int, committed *atomic.Int64) error {
	filler := strings.Repeat("x", 500)
	for i := range turns {
		commit := i%2 == 1
		value := "no"
		if commit {
			value = strconv.Itoa(i)
		}
		builder := batch.NewBuilder(batch.BuilderOptions{
			Attributes: 0x10, BaseTimestamp: clock.ToMs(time.Now()), ProducerID: 5,
			ProducerEpoch: 0, BaseSequence: batch.Sequence(i),
		})
		err := builder.Append(batch.RecordFields{Key: []byte("k"), Value: []byte(value + "/" + filler)})
		if err != nil {
			return err
		}
		b, err := builder.Build(nil)
		if err != nil {
			return err
		}
		if _, err := p.Append(context.Background(), b, partition.AppendOptions{Transactional: true}); err != nil {
			return err
		}
		ack, err := p.EndTransaction(producers.TxnMarker{ProducerID: 5, Commit: commit})
		if err != nil {
			return err
		}
		<-ack.Done()
		if commit {
			committed.Store(int64(i))
		}
	}
	return nil
}

// checkLastCommitted reads all committed records, and checks that the last value is not below
// least.
func checkLastCommitted(p *partition.Partition, least int64) error {
	c := committedReader{p: p, next: p.LogStart()}
	last := int64(0)
	// Compaction may remove a record during the read, so keep reading until its successor is reached.
	for {
		at, stable := c.next, p.LastStable()
		if at >= stable {
			break
		}
		values, err := c.read(4000)
		if err != nil {
			return err
		}
		if c.next == at && stable == p.LastStable() {
			break // Only batches emptied by compaction remain.
		}
		for _, v := range values {
			number, _, _ := strings.Cut(v, "/")
			if last, err = strconv.ParseInt(number, 10, 64); err != nil {
				return fmt.Errorf("read an aborted record before offset %d: %w", c.next, err)
			}
		}
	}
	if last < least {
		return fmt.Errorf("the last value is %d, and %d was committed before", last, least)
	}
	return nil
}
