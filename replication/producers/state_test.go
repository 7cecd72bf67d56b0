package producers

import (
	"errors"
	"math"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/seeds"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// sent is a batch header as a producer would send it.
func sent(t *testing.T, id batch.ProducerID, epoch batch.ProducerEpoch, first batch.Sequence, n int) batch.Batch {
	t.Helper()
	builder := batch.NewBuilder(batch.BuilderOptions{
		BaseTimestamp: 1, ProducerID: id, ProducerEpoch: epoch, BaseSequence: first,
	})
	for range n {
		if err := builder.Append(batch.RecordFields{TimestampMs: 1, Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
	}
	b, err := builder.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestWindowJudges(t *testing.T) {
	const id = 7
	tests := []struct {
		name    string
		history [][2]int // first sequence, count; epoch 3
		epoch   batch.ProducerEpoch
		first   batch.Sequence
		count   int
		known   bool
		err     error
	}{
		{name: "unknown producer may begin anywhere", epoch: 3, first: 40, count: 2},
		{name: "follows", history: [][2]int{{0, 3}}, epoch: 3, first: 3, count: 1},
		{name: "gap", history: [][2]int{{0, 3}}, epoch: 3, first: 4, count: 1, err: ErrOutOfOrderSequence},
		{name: "duplicate of the last", history: [][2]int{{0, 3}}, epoch: 3, first: 0, count: 3, known: true},
		{
			name: "same first, other last", history: [][2]int{{0, 3}}, epoch: 3, first: 0, count: 2,
			err: ErrOutOfOrderSequence,
		},
		{
			name:    "duplicate of the fifth back",
			history: [][2]int{{0, 1}, {1, 1}, {2, 1}, {3, 1}, {4, 1}}, epoch: 3, first: 0, count: 1, known: true,
		},
		{
			name:    "duplicate of the sixth back is too old",
			history: [][2]int{{0, 1}, {1, 1}, {2, 1}, {3, 1}, {4, 1}, {5, 1}}, epoch: 3, first: 0, count: 1,
			err: ErrOutOfOrderSequence,
		},
		{name: "older epoch", history: [][2]int{{0, 1}}, epoch: 2, first: 1, count: 1, err: ErrInvalidProducerEpoch},
		{name: "newer epoch at zero", history: [][2]int{{0, 1}}, epoch: 4, first: 0, count: 1},
		{
			name: "newer epoch not at zero", history: [][2]int{{0, 1}}, epoch: 4, first: 1, count: 1,
			err: ErrOutOfOrderSequence,
		},
		{
			name:    "sequence wraps to zero",
			history: [][2]int{{math.MaxInt32 - 1, 2}}, epoch: 3, first: 0, count: 1,
		},
		{
			name:    "a batch across the wrap is followed by what comes after it",
			history: [][2]int{{math.MaxInt32, 3}}, epoch: 3, first: 2, count: 1,
		},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			w := newWindow()
			for _, h := range tc.history {
				b := sent(t, id, 3, batch.Sequence(h[0]), h[1])
				e := Entry{First: b.BaseSequence(), Last: b.LastSequence()}
				w.Accept(b, e, false, 1)
			}
			known, err := w.Judge(sent(t, id, tc.epoch, tc.first, tc.count))
			if !errors.Is(err, tc.err) || (known != nil) != tc.known {
				t.Fatalf("judge = %v, %v; want known %v, %v", known, err, tc.known, tc.err)
			}
		})
	}
}

func TestWindowExpires(t *testing.T) {
	w := newWindow()
	w.Accept(sent(t, 1, 0, 0, 1), Entry{}, false, 1000)
	w.Accept(sent(t, 2, 0, 0, 1), Entry{}, false, 2000)
	if n := w.Expire(1000 + ExpirationMs); n != 0 {
		t.Fatalf("%d producers were forgotten at the limit, want none", n)
	}
	if n := w.Expire(1001 + ExpirationMs); n != 1 || w.byID[1] != nil || w.byID[2] == nil {
		t.Fatalf("%d producers were forgotten past the limit, want producer 1 only", n)
	}
}

// TestReplayOfWhatWasTxnStaged: without a snapshot, a producer goes on where it was, whatever a cleaning
// has left of its transaction in the staging log.
func TestReplayOfWhatWasTxnStaged(t *testing.T) {
	const id = 7
	in := func(b batch.Batch, base batch.Offset, attributes int16) batch.Batch {
		b.SetBaseOffset(base)
		b.SetAttributes(attributes)
		b.SealCRC()
		return b
	}
	held := in(sent(t, id, 0, 5, 3), 10, batch.KindTransaction.Attributes()|batch.AttrParted)
	released := in(sent(t, id, 0, 0, 3), 13, batch.KindStaged.Attributes()|batch.AttrTransactional)
	empty := batch.Batch(batch.AppendEmpty(nil, held))
	for name, tc := range map[string]struct {
		left []batch.Batch
		last batch.Offset // of what the next cleaning leaves of the producer
	}{
		"both":                   {[]batch.Batch{empty, released}, 12},
		"the released one":       {[]batch.Batch{released}, -1},
		"the header of the held": {[]batch.Batch{empty}, 12},
	} {
		r := NewReplay()
		for _, b := range tc.left {
			r.Add(progress.Staging, b)
		}
		r.Finish()
		if _, err := r.Window.Judge(sent(t, id, 0, 8, 1)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		last := batch.Offset(-1)
		if s := r.Window.byID[id]; s != nil {
			last = s.gate.ends[progress.Staging] - 1
		}
		if last != tc.last {
			t.Errorf("%s: its last batch ends at offset %d, want %d", name, last, tc.last)
		}
	}
}

// TestReplayMergesBothLogs lets a random producer write to either log and rebuilds its window from
// a snapshot at a random point and the two logs, each read in its own order.
func TestReplayMergesBothLogs(t *testing.T) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 300 {
		live := newWindow()
		var logs [2][]batch.Batch
		var ends [2]batch.Offset
		var snap []byte
		first := batch.Sequence(rng.Uint32() & math.MaxInt32)
		if rng.IntN(2) == 0 {
			first = math.MaxInt32 - batch.Sequence(rng.IntN(20)) // It wraps within this history.
		}
		n := 1 + rng.IntN(30)
		cut := rng.IntN(n + 1)
		for i := range n {
			if i == cut {
				snap = EncodeSnapshot(live, Point{Ends: ends})
			}
			count := 1 + rng.IntN(4)
			b := sent(t, 9, 2, first, count)
			kind := progress.LogKind(rng.IntN(2))
			b.SetBaseOffset(ends[kind])
			e := Entry{
				First: b.BaseSequence(), Last: b.LastSequence(), Kind: kind,
				Base: ends[kind], End: ends[kind] + batch.Offset(count), AppendMs: -1,
			}
			live.Accept(b, e, false, 1)
			ends[kind] = e.End
			logs[kind] = append(logs[kind], b)
			first = nextSequence(b.LastSequence())
		}
		r := NewReplay()
		if snap != nil {
			w, at, err := decodeSnapshot(snap)
			if err != nil {
				t.Fatal(err)
			}
			r = replayFrom(w, at)
		}
		for _, kind := range []progress.LogKind{progress.Visible, progress.Staging} {
			for _, b := range logs[kind] {
				r.Add(kind, b)
			}
		}
		r.Finish()
		equalEntries(t, r.Window.byID[9].entries, live.byID[9].entries)
	}
}

func equalEntries(t *testing.T, got, want []Entry) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("replayed window has %d batches, want %d:\n%+v\n%+v", len(got), len(want), got, want)
	}
	for i := range got {
		want[i].Replayed = got[i].Replayed
		if got[i] != want[i] {
			t.Fatalf("replayed batch %d is %+v, want %+v", i, got[i], want[i])
		}
	}
}

func TestProducersMaxForgetsTheIdlest(t *testing.T) {
	w := newWindow()
	for id := range batch.ProducerID(10) {
		w.byID[id] = &state{activeMs: clock.UnixMs(id)}
	}
	w.forgetIdlest(3)
	if len(w.byID) != 7 || w.byID[2] != nil || w.byID[3] == nil {
		t.Fatalf("forgetIdlest kept %d producers, want the 7 that were active last", len(w.byID))
	}
}

// TestWhoHasStagedInATransactionIsNotIdle: the retry of its batch would be taken for another one.
func TestWhoHasStagedInATransactionIsNotIdle(t *testing.T) {
	w, b := newWindow(), sent(t, 1, 0, 0, 1)
	b.SetAttributes(batch.KindTransaction.Attributes())
	w.Accept(b, Entry{Kind: progress.Staging}, false, 1000)
	w.TxnStaged.Add(b, 1)
	w.Expire(2000 + ExpirationMs)
	w.forgetIdlest(1)
	if w.byID[1] == nil {
		t.Fatal("a producer was forgotten whose transaction is open in the staging log")
	}
}

func FuzzDecodeProducers(f *testing.F) {
	w := newWindow()
	w.byID[4] = &state{epoch: 1, entries: []Entry{{First: 3, Last: 5, Kind: progress.Staging, End: 9}}}
	whole := EncodeSnapshot(w, Point{Ends: [2]batch.Offset{5, 9}, LastDeliveryMs: 3})
	f.Add(whole)
	f.Add(EncodeSnapshot(w, Point{IDsFrom: [2]batch.Offset{NoIDs, NoIDs}}))
	f.Add(EncodeSnapshot(w, Point{Milestones: dedup.Milestones{{End: 4, At: 9}, {End: 6, At: 12}}}))
	w.byID[4].txn = txnState{open: true, first: 8, markerEnd: 7, coordinatorEpoch: 2}
	f.Add(EncodeSnapshot(w, Point{Ends: [2]batch.Offset{9, 0}, AbortedEnd: 7}))
	f.Add(whole[:len(whole)-1])
	f.Add([]byte(producerMagic))
	f.Fuzz(func(t *testing.T, p []byte) {
		got, at, err := decodeSnapshot(p)
		if err != nil {
			if !errors.Is(err, errNoSnapshot) {
				t.Fatalf("error %v is not errNoSnapshot", err)
			}
			return
		}
		again, at2, err := decodeSnapshot(EncodeSnapshot(got, at))
		if err != nil || !reflect.DeepEqual(at2, at) || !reflect.DeepEqual(again, got) {
			t.Fatalf("a decoded snapshot does not survive being written again: %v", err)
		}
	})
}
