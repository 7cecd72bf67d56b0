package replication

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// stageInTxn sends a record to a partition in the transaction of producer 5, and expects it to be
// acknowledged.
func (n *node) stageInTxn(index int32, seq batch.Sequence, pairs ...string) progress.AppendResult {
	n.t.Helper()
	b := n.txnWithHeaders(5, seq, headers(pairs...))
	ack, err := n.at(index).Append(n.t.Context(), b, partition.AppendOptions{Transactional: true})
	if err != nil {
		n.t.Fatal(err)
	}
	n.idle()
	r, err := ack.Result()
	if err != nil {
		n.t.Fatal(err)
	}
	return r
}

// commitIn writes the markers of producer 5, and does not wait. Like a coordinator, it repeats a marker whose release
// has run out of time, which is real time even here.
func (n *node) commitIn(indexes ...int) {
	n.t.Helper()
	const markersMax = 30
	for _, i := range indexes {
		err := partition.ErrReleasing
		for sent := 0; sent < markersMax && errors.Is(err, partition.ErrReleasing); sent++ {
			_, err = n.at(int32(i)).EndTransaction(producers.TxnMarker{ProducerID: 5, Commit: true})
		}
		n.noError(err)
	}
}

// TestTransactionKeepsOrderOfIDs checks that a transaction's last operation on an ID wins,
// regardless of partitions, marker order and power cuts.
func TestTransactionKeepsOrderOfIDs(t *testing.T) {
	testenv.Slow(t)
	const partitions = 3
	for seed := range seeds.First(60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng, n := rand.New(rand.NewPCG(seed, 1)), startWide(t, partitions)
			waits := map[string]string{}
			var sent [partitions]batch.Sequence
			for range 2 + rng.IntN(8) {
				to, id := rng.Int32N(partitions), fmt.Sprint("r", rng.IntN(2))
				if rng.IntN(3) == 0 {
					n.stageInTxn(to, sent[to], batch.HeaderScheduleCancel, id)
					delete(waits, id)
				} else {
					n.stageInTxn(to, sent[to], batch.HeaderScheduleID, id, batch.HeaderScheduleDelay, "1m")
					waits[id] = fmt.Sprintf("5.%d in %d", sent[to], to)
				}
				sent[to]++
				if rng.IntN(6) == 0 {
					n.powerCut()
				}
			}
			if cut := rng.Perm(partitions)[:rng.IntN(partitions)]; len(cut) > 0 {
				n.commitIn(cut...)
				if err := n.flushBoth(int32(cut[0])); err != nil {
					t.Fatal(err)
				}
				n.powerCut()
			}
			n.commitIn(rng.Perm(partitions)...)
			n.idle()
			n.clock.Advance(time.Minute)
			n.idle()
			var got []string
			for i := range int32(partitions) {
				n.eachRecord(n.at(i), func(r batch.Record) {
					if r.Key == nil { // Markers have a key.
						got = append(got, fmt.Sprintf("%s in %d", r.Value, i))
					}
				})
			}
			slices.Sort(got)
			if want := slices.Sorted(maps.Values(waits)); !slices.Equal(got, want) {
				t.Errorf("consumers see %q, want %q", got, want)
			}
		})
	}
}

func TestTransactionWithTooManyIDsKeepsOrder(t *testing.T) {
	n := startWide(t, 2)
	n.stageInTxn(1, 0, batch.HeaderScheduleCancel, "r")
	partition.NewProbe(n.at(1)).ProducerState().TxnStaged.AddIDs(5, make([]uint64, 1<<20))
	n.stageInTxn(0, 0, batch.HeaderScheduleID, "r", batch.HeaderScheduleDelay, "1m")
	n.commitIn(0, 1)
	n.idle()
	if got := n.Metrics().Pending; got != 1 {
		t.Errorf("%d records are pending, want only the last one sent", got)
	}
}

func TestUnmatchedCancelInTransactionWarns(t *testing.T) {
	n := startWide(t, 2)
	n.sendAcked(1, "old", inAMinute, scheduleID)
	n.stageInTxn(1, 0, batch.HeaderScheduleID, "there", batch.HeaderScheduleDelay, "1m")
	n.stageInTxn(0, 0, batch.HeaderScheduleID, "here", batch.HeaderScheduleDelay, "1m")
	for i, id := range []string{"reminder-7", "there", "here", "nobody"} {
		warnings := n.stageInTxn(0, batch.Sequence(i+1), batch.HeaderScheduleCancel, id).Warnings
		if (len(warnings) > 0) != (id == "nobody") {
			t.Errorf("the cancellation of %s has the warnings %q", id, warnings)
		}
	}
}

// flushBoth makes the logs of one partition durable, and those of no other.
func (n *node) flushBoth(index int32) error {
	probe := partition.NewProbe(n.at(index))
	if n.at(index).Schedule() == nil {
		return probe.Flush(progress.PartitionLog)
	}
	return errors.Join(probe.Flush(progress.PartitionLog), probe.Flush(progress.Staging))
}
