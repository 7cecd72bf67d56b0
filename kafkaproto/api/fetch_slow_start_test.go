package api_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log/compression"
)

// TestFetchSlowStart checks that a connection's responses start at 1 MiB across all partitions, and
// grow to at most twice the largest response that the client has received.
func TestFetchSlowStart(t *testing.T) {
	b := newFixture(t)
	const partitions, size = 8, 500_000
	id := b.topic("t", partitions)
	r := fetchAt(13, id, make([]int64, partitions)...)
	r.MaxBytes = 50 << 20
	for i := range r.Topics[0].Partitions {
		b.replicas.Of("t", int32(i)).Put(records(t, 1, size, compression.None))
		r.Topics[0].Partitions[i].PartitionMaxBytes = 10 << 20
	}
	for _, c := range []struct{ sent, want int }{
		{0, 2}, {api.FetchChunkBytes, 4}, {50 << 20, partitions}, {10, partitions},
	} {
		b.waiter.RecordSent(c.sent)
		got := 0
		for _, p := range b.fetched(r) {
			got += len(p.RecordBatches) / size
		}
		if got != c.want {
			t.Errorf("after a response of %d bytes: got %d batches, want %d", c.sent, got, c.want)
		}
	}
}

// TestFetchSlowStartStillWaits checks that the initial size limit does not make a fetch respond
// early.
func TestFetchSlowStartStillWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		id := b.topic("t", 1)
		b.replicas.Of("t", 0).Put(records(t, 1, 100, compression.None))
		for _, limit := range []int32{1 << 20, 2 << 20, 10 << 20} {
			r := fetchAt(13, id, 0)
			r.MinBytes, r.MaxBytes, r.MaxWaitMillis = 100_000, 50<<20, 500
			r.Topics[0].Partitions[0].PartitionMaxBytes = limit
			began := time.Now()
			b.fetched(r)
			if waited := time.Since(began); waited != 500*time.Millisecond {
				t.Errorf("limit of %d bytes: responded after %v", limit, waited)
			}
		}
	})
}

// TestFetchSlowStartStarvesNoPartition models a sessionless client, which always lists its
// partitions in the same order. A large batch within its limits must eventually be returned, even
// though the first partition always has data.
func TestFetchSlowStartStarvesNoPartition(t *testing.T) {
	for _, c := range []struct{ first, second, limit int }{
		{600_000, 900_000, 1 << 20}, {100, 5 << 20, 10 << 20},
	} {
		b := newFixture(t)
		r := fetchAt(13, b.topic("t", 2), 0, 0)
		r.MaxBytes = 50 << 20
		for i, size := range []int{c.first, c.second} {
			b.replicas.Of("t", int32(i)).Put(records(t, 1, size, compression.None))
			r.Topics[0].Partitions[i].PartitionMaxBytes = int32(c.limit)
		}
		const responsesMax = 8
		got := 0
		for i := 0; i < responsesMax && got == 0; i++ {
			p := b.fetched(r)
			got = len(p[1].RecordBatches)
			b.waiter.RecordSent(len(p[0].RecordBatches) + got)
		}
		if got == 0 {
			t.Errorf("a batch of %d bytes is never returned after a batch of %d", c.second, c.first)
		}
	}
}
