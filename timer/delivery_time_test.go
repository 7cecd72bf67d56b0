package timer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// burst is a fixture with many recurring records that are due together.
type burst struct {
	*fixture
	runs map[string][]UnixMs // due times of the deliveries, by record value
}

const (
	burstRecords        = 40
	burstPeriod  UnixMs = 5000
)

func newBurst(t *testing.T) *burst {
	// A batch holds one record, and a step makes 16 batches: a round takes three steps.
	b := &burst{fixture: newFixture(t, Options{MaxBatchBytes: func() int { return 1 }})}
	b.onDeliver = func(staging.Delivered, string) {}
	var records []clientRecord
	for i := range burstRecords {
		records = append(records, clientRecord{Value: valueOf(i), Headers: []batch.Header{
			header(batch.HeaderScheduleEvery, fmt.Sprint(burstPeriod)), tsHeader(testNow + burstPeriod),
		}})
	}
	p := plan()
	p.Now = clock.ToMs(b.clock.Now())
	staged, _, err := staging.Stage(nil, clientBatch(t, compression.None, records...), p)
	b.must(err)
	_, _, err = b.staging.Append(staged, b.epoch)
	b.must(err)
	b.idle()
	return b
}

// read fills runs from the partition log.
func (b *burst) read() {
	b.t.Helper()
	b.runs = map[string][]UnixMs{}
	b.must(eachDeliveryBatch(b.partitionLog, 0, b.partitionLog.End(), func(d batch.Batch) error {
		value := readAll(b.t, d)[0].Value
		return staging.EachDelivered(d, func(d staging.Delivered) error {
			b.runs[value] = append(b.runs[value], d.Due-testNow)
			return nil
		})
	}))
}

// Records that are due together keep the same runs, whether they were delivered before or after a
// crash, whether or not their next due time was written, and however many crashes occur. The run
// that falls into an outage is delivered late.
func TestCrashDuringBurstSkipsNoRun(t *testing.T) {
	seeds.Long(t)
	for steps := range 8 {
		for _, again := range []int{0, 1, 2, 3, 4, 6} { // steps until a second crash, or 0 for none
			for _, lost := range []bool{false, true} {
				b := newBurst(t)
				rng := rand.New(rand.NewPCG(uint64(steps), uint64(again)))
				die := func(steps int) {
					for range steps {
						b.runOnce()
						b.commit()
					}
					if lost {
						b.must(b.index.Drop(5))
						b.must(b.index.Flush())
					}
					b.crash(float64(rng.IntN(2)), rng)
				}
				b.advance(burstPeriod)
				b.idle()
				b.advance(burstPeriod)
				die(steps)
				b.advance(burstPeriod + 2000) // the third run falls into the outage
				if again > 0 {
					die(again)
					b.advance(500)
				}
				b.idle()
				b.advance(burstPeriod)
				b.idle()
				b.read()
				want := []UnixMs{burstPeriod, 2 * burstPeriod, 3 * burstPeriod, 4 * burstPeriod}
				if steps == 0 {
					// The log shows no leader activity when the second run was due, so that run is the one late
					// run of the outage.
					want = slices.Delete(want, 2, 3)
				}
				for i := range burstRecords {
					if got := b.runs[valueOf(i)]; !slices.Equal(got, want) {
						t.Fatalf("%d steps before the crash, %d before the next, index lost %v: record %d came at %v, want %v",
							steps, again, lost, i, got, want)
					}
				}
				b.checkIndex()
				b.close()
			}
		}
	}
}

// An operator moves a run that was just delivered, and the process crashes before it writes the
// next due time. The move must not affect the next run.
func TestLateMoveSkipsNoRun(t *testing.T) {
	b := newBurst(t)
	b.advance(burstPeriod)
	for b.s.Stats().Delivered < burstRecords {
		b.runOnce()
	}
	b.commandErr = errDiskFull
	b.commit()
	b.runOnce()
	var moves []staging.Command
	for _, e := range b.dump() {
		if !e.Flags.Has(entry.Committed) {
			t.Fatalf("the delivery of %s is not committed", e.Position)
		}
		moves = append(moves, staging.Command{Op: staging.OpMove, Key: e.Key, Due: e.Due + 3_600_000})
	}
	b.operate(moves...)
	b.commit()
	b.crash(0, rand.New(rand.NewPCG(1, 2)))
	b.advance(burstPeriod + 1)
	b.idle()
	b.read()
	for i := range burstRecords {
		if got := b.runs[valueOf(i)]; !slices.Equal(got, []UnixMs{burstPeriod, 2 * burstPeriod}) {
			t.Fatalf("record %d came at %v", i, got)
		}
	}
	b.checkIndex()
}
