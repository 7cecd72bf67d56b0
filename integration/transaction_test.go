package integration

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestReadersWaitForTheCommit checks that only read_uncommitted consumers see the records of an
// open transaction. The commit must wake a read_committed fetch long before its timeout.
func TestReadersWaitForTheCommit(t *testing.T) {
	harness.Parallel(t)
	const wait = testenv.Patience
	addr := sharedAddr(t)
	topic := createTopic(t, addr, 1)
	committed := newClient(t, addr, kgo.ConsumeTopics(topic), kgo.FetchMaxWait(wait),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	ctx := testContext(t)
	read := make(chan kgo.Fetches, 1)
	// The goroutine ends when records arrive or the context is done.
	go func() { read <- committed.PollFetches(ctx) }()
	producer := newClient(t, addr, kgo.TransactionalID(topic), kgo.DefaultProduceTopic(topic))
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	produceSync(t, producer, numbered(3)...)
	consume(t, addr, topic, 3)
	select {
	case fetches := <-read:
		t.Fatalf("%d records are read before the commit: %v", fetches.NumRecords(), fetches.Err())
	default:
	}
	began := time.Now()
	if err := producer.EndTransaction(ctx, kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	fetches := <-read
	if took := time.Since(began); fetches.NumRecords() != 3 || fetches.Err() != nil || took > wait/2 {
		t.Errorf("%d records are read %v after the commit: %v", fetches.NumRecords(), took, fetches.Err())
	}
}
