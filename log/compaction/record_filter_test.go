package compaction

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// TestRecordFilterPreservesBatchFields repeatedly removes records from random batches, and compares
// the results with the originals.
func TestRecordFilterPreservesBatchFields(t *testing.T) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	var f RecordFilter
	for range 500 {
		b, records := staged(t, rng)
		wanted := map[batch.Offset]bool{}
		for o := range records {
			wanted[o] = true
		}
		for left := b; len(left) > 0 && !t.Failed(); {
			for o := range wanted {
				if rng.IntN(3) == 0 {
					delete(wanted, o)
				}
			}
			minKeep := MinKeep(rng.IntN(3))
			if minKeep == Record && left.Count() > 0 {
				wanted[lastRecord(t, left)] = true
			}
			out, err := f.Append([]byte("before"), left, minKeep, func(o batch.Offset) bool {
				return wanted[o] && !(minKeep == Record && o == lastRecord(t, left))
			})
			if err != nil || !bytes.HasPrefix(out, []byte("before")) {
				t.Fatal(err)
			}
			left = out[len("before"):]
			if len(left) == 0 {
				if minKeep != Nothing || len(wanted) > 0 {
					t.Errorf("the batch was removed with minKeep %d, wanted %v", minKeep, wanted)
				}
				break
			}
			compareStaged(t, b, left, records, wanted)
			if left.Count() == 0 {
				break
			}
		}
	}
}

// staged returns a random staging-log batch, and its records as text.
func staged(t *testing.T, rng *rand.Rand) (batch.Batch, map[batch.Offset]string) {
	t.Helper()
	builder := batch.NewBuilder(batch.BuilderOptions{
		Attributes: batch.Kind(1 + rng.IntN(4)).Attributes(), Codec: compression.Codec(rng.IntN(2)),
		BaseOffset: batch.Offset(rng.IntN(1000)), LeaderEpoch: 3, BaseTimestamp: 1000,
		ProducerID: batch.ProducerID(rng.IntN(3) - 1), ProducerEpoch: 2, BaseSequence: 77,
	})
	for i := range 1 + rng.IntN(9) {
		err := builder.Append(batch.RecordFields{
			TimestampMs: batch.UnixMs(900 + rng.IntN(100_000)), Key: fmt.Appendf(nil, "k%d", i),
			Value:   bytes.Repeat([]byte{byte(i)}, rng.IntN(200)),
			Headers: []batch.Header{{Key: "h", Value: []byte("decision")}},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	b, err := builder.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return b, texts(t, b)
}

// texts formats the timestamp, key, value and headers of each record, by offset.
func texts(t *testing.T, b batch.Batch) map[batch.Offset]string {
	t.Helper()
	all := map[batch.Offset]string{}
	r, err := batch.NewReader(b, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for {
		rec, ok, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return all
		}
		all[b.BaseOffset()+batch.Offset(rec.OffsetDelta)] = fmt.Sprintf("%d %s %x %x", b.Timestamp(rec),
			rec.Key, rec.Value, rec.Headers.Bytes)
	}
}

func lastRecord(t *testing.T, b batch.Batch) (last batch.Offset) {
	t.Helper()
	for o := range texts(t, b) {
		last = max(last, o)
	}
	return last
}

// compareStaged checks that left has exactly the wanted records and the header fields of b.
func compareStaged(
	t *testing.T, b, left batch.Batch, records map[batch.Offset]string, wanted map[batch.Offset]bool,
) {
	t.Helper()
	if err := batch.CheckStored(left); err != nil {
		t.Error(err)
	}
	want := map[batch.Offset]string{}
	for o := range wanted {
		want[o] = records[o]
	}
	if got := texts(t, left); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("records are\n%v, want\n%v", got, want)
	}
	type header struct {
		base, last batch.Offset
		epoch      batch.LeaderEpoch
		kind       batch.Kind
		id         batch.ProducerID
		producer   batch.ProducerEpoch
		first, end batch.Sequence
	}
	of := func(b batch.Batch) header {
		return header{
			b.BaseOffset(), b.LastOffset(), b.LeaderEpoch(), b.Kind(), b.ProducerID(), b.ProducerEpoch(),
			b.BaseSequence(), b.LastSequence(),
		}
	}
	if of(left) != of(b) {
		t.Errorf("header is %+v, want %+v", of(left), of(b))
	}
	if left.Count() > 0 && left.Codec() != b.Codec() {
		t.Errorf("codec is %d, want %d", left.Codec(), b.Codec())
	}
}
