package tiers

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

const (
	bulkTopic = "bulk"
	// In a round, each producer sends roundRecords values of valueBytes.
	valueBytes, roundRecords = 32 << 10, 8 * workload.Partitions
)

// These are the producers of the bulk topic.
const (
	plain = iota
	scheduled
	transactional
	producers
)

// bulk writes the large records that overflow the disks. The records of the workload are small.
type bulk struct {
	world
	clients [producers]*kgo.Client
	loop    *workload.LoopGroup

	written, allowed atomic.Int64 // bytes
	hasFailed        atomic.Bool
	// The loop owns these until it has stopped.
	rounds    int
	committed []history.Write
}

func (w world) startBulk() *bulk {
	b := &bulk{world: w, loop: workload.NewLoopGroup()}
	for i := range b.clients {
		opts := []kgo.Opt{
			kgo.StopProducerOnDataLossDetected(), kgo.RetryTimeout(*timeout),
			kgo.ProduceRequestTimeout(10 * time.Second), kgo.RequestTimeoutOverhead(10 * time.Second),
		}
		if i == transactional { // A transaction stays open while the disks are full.
			opts = append(opts, kgo.TransactionalID(bulkTopic), kgo.TransactionTimeout(15*time.Minute))
		}
		b.clients[i] = w.Client(opts...)
	}
	b.loop.Repeat(time.Millisecond, func(int) {
		if b.hasFailed.Load() || b.written.Load() >= b.allowed.Load() {
			return
		}
		if err := b.round(); err != nil {
			b.hasFailed.Store(true)
			w.Errorf("V: round %d of the bulk producers: %v", b.rounds, err)
		}
	})
	return b
}

func (b *bulk) close() {
	for _, cl := range b.clients {
		cl.Close()
	}
	b.loop.Stop()
}

func bulkValue(key history.Key, dueMs int64) []byte {
	text := []byte(workload.ValueOf(key, dueMs))
	return bytes.Repeat(text, valueBytes/len(text)+1)[:valueBytes]
}

// round lets the producers write at once, and aborts every third transaction.
func (b *bulk) round() error {
	if err := b.clients[transactional].BeginTransaction(); err != nil {
		return err
	}
	b.rounds++
	commits := b.rounds%3 != 0
	var all errgroup.Group
	for producer, cl := range b.clients {
		var records []*kgo.Record
		for i := range roundRecords {
			write := history.Write{
				Producer: producer, Number: b.rounds*roundRecords + i,
				Partition: int32(i % workload.Partitions),
			}
			if producer == scheduled {
				write.DueMs = workload.DueIn(workload.Ahead)
			}
			r := workload.RecordOf(bulkTopic, write.Partition, write.Key, write.DueMs)
			r.Value = bulkValue(write.Key, write.DueMs)
			if records = append(records, r); commits || producer != transactional {
				b.committed = append(b.committed, write)
			}
		}
		all.Go(func() error { return cl.ProduceSync(b.Ctx, records...).FirstErr() })
	}
	if err := all.Wait(); err != nil {
		return err
	}
	defer b.written.Add(producers * roundRecords * valueBytes)
	return b.clients[transactional].EndTransaction(b.Ctx, kgo.TransactionEndTry(commits))
}

// writeAround writes a number of bytes, and calls fault after the first quarter.
func (b *bulk) writeAround(size int64, fault func()) {
	b.Helper()
	end := b.allowed.Add(size)
	b.awaitWritten(end - size*3/4)
	fault()
	b.awaitWritten(end)
}

func (b *bulk) awaitWritten(size int64) {
	b.Helper()
	b.Await(func() error {
		if b.hasFailed.Load() {
			b.FailNow()
		}
		if written := b.written.Load(); written < size {
			return fmt.Errorf("V: the bulk producers have written %d of %d MiB", written>>20, size>>20)
		}
		return nil
	})
}

// verify applies the oracles to all that a consumer has read. An aborted record is a phantom.
func (b *bulk) verify(reads []history.Read) error {
	ordered := slices.DeleteFunc(slices.Clone(reads), func(r history.Read) bool { return r.Producer == scheduled })
	return errors.Join(history.Lost(b.committed, reads), history.Phantom(b.committed, reads),
		history.Duplicate(reads), history.OutOfOrder(ordered), history.Early(reads))
}
