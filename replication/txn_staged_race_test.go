package replication

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// TestTransactionsDuringCleaning commits and aborts transactions while the logs are cleaned. Each
// batch and marker is sent on two connections at once.
func TestTransactionsDuringCleaning(t *testing.T) {
	n := &node{t: t}
	m, err := Open(Options{
		DataDir: "/data", FS: vfs.NewCrash(1), RetentionInterval: time.Millisecond,
		CompactionInterval: time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	n.Manager = m
	n.topic, err = m.CreateTopic(TopicSpec{
		Name: "t", Partitions: 1, ReplicationFactor: -1,
		Configs: map[string]string{metadata.ConfigInternalSegmentBytes: "16384"},
	}, false)
	if err != nil {
		t.Fatal(err)
	}
	const rounds = 60
	var producers sync.WaitGroup
	for i := range batch.ProducerID(4) {
		producers.Go(func() {
			if err := n.transactTwice(i, rounds); err != nil {
				t.Error(err)
			}
		})
	}
	producers.Wait()
	// The log also contains the plain record of each aborted transaction.
	want := 4 * rounds / 2 * 3
	for from := time.Now(); len(n.values()) < want+4*rounds/2 && time.Since(from) < testenv.Patience; {
		runtime.Gosched()
	}
	got := n.committed()
	slices.Sort(got)
	if all := len(got); all != want || len(slices.Compact(got)) != all {
		t.Errorf("%d records came, want %d different ones", all, want)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// transactTwice commits every other transaction, and sends everything twice.
func (n *node) transactTwice(id batch.ProducerID, rounds int) error {
	p, pad := n.part(), strings.Repeat(".", 900)
	for round := range rounds {
		name := fmt.Sprint(id, "/", round, "/", pad)
		b := stamped(n.t, time.Now(), id, batch.Sequence(3*round),
			rec{value: "plain" + name}, rec{"soon" + name, new(3)}, rec{"now" + name, new(0)})
		b = reissued(b, 0, b.Attributes()|batch.AttrTransactional)
		err := twice(func() (*progress.Ack, error) {
			return p.Append(context.Background(), slices.Clone(b), partition.AppendOptions{Transactional: true})
		})
		if err != nil {
			return err
		}
		m := producers.TxnMarker{ProducerID: id, Commit: round%2 == 0}
		if err := twice(func() (*progress.Ack, error) { return p.EndTransaction(m) }); err != nil {
			return err
		}
	}
	return nil
}

// twice calls do twice concurrently, and waits for both acknowledgements.
func twice(do func() (*progress.Ack, error)) error {
	var errs [2]error
	var both sync.WaitGroup
	for i := range errs {
		both.Go(func() {
			ack, err := do()
			if err == nil {
				<-ack.Done()
				_, err = ack.Result()
			}
			errs[i] = err
		})
	}
	both.Wait()
	return errors.Join(errs[:]...)
}
