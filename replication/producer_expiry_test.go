package replication

import (
	"math"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
)

// TestProducersExpireAtTheConfiguredTime retries a batch before and after its producer has expired.
func TestProducersExpireAtTheConfiguredTime(t *testing.T) {
	n := startNode(t)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	m, err := Open(Options{DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, ProducerIDExpiration: 72 * time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	n.Manager = m
	sendAfter := func(idle time.Duration, id batch.ProducerID, value string) {
		n.clock.Advance(idle)
		if err := n.part().EnforceRetention(math.MaxInt64, nil); err != nil {
			t.Fatal(err)
		}
		n.append(n.batch(id, 0, rec{value: value}))
	}
	sendAfter(0, 5, "a")
	sendAfter(73*time.Hour, 5, "a") // The first batch is not acknowledged yet, which keeps its producer.
	sendAfter(0, 6, "b")
	n.idle()
	sendAfter(71*time.Hour, 6, "b")
	n.idle()
	n.wantValues("a", "b")
	sendAfter(2*time.Hour, 6, "b")
	n.idle()
	n.wantValues("a", "b", "b")
}
