package staging

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func TestSettlementRoundTrip(t *testing.T) {
	seed := seeds.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		var want []entry.Position
		p := entry.Position{Epoch: batch.LeaderEpoch(rng.IntN(3))}
		for range rng.IntN(50) {
			switch rng.IntN(8) {
			case 0:
				p.Epoch += 1 + batch.LeaderEpoch(rng.IntN(1000))
				p.Offset = Offset(rng.Int64N(1 << 40))
			case 1:
				p.Offset += Offset(rng.Int64N(1 << 20))
			}
			p.Offset++
			p.Occurrence = entry.Occurrence(max(rng.IntN(4)-2, 0))
			want = append(want, p)
		}
		shuffled := slices.Clone(want)
		rng.Shuffle(len(shuffled), func(i, j int) {
			shuffled[i], shuffled[j] = shuffled[j], shuffled[i]
		})
		b := NewSettlement(99, keysOf(shuffled)).Build(testNow)
		if err := batch.CheckStored(b); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if b.Kind() != batch.KindSettlement || b.ProducerID() != -1 || b.MaxTimestamp() != testNow {
			t.Fatalf("attributes %#x", b.Attributes())
		}
		got, err := ReadSettlement(b)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		var positions []entry.Position
		got.Each(func(p entry.Position) { positions = append(positions, p) })
		if got.SettledTo != 99 || !reflect.DeepEqual(positions, want) {
			t.Fatalf("seed %d: %d %v, want %v", seed, got.SettledTo, positions, want)
		}
	}
}

func TestConsecutiveOffsetsFormOneRange(t *testing.T) {
	s := NewSettlement(5, keysOf([]entry.Position{
		at(1, 7, 0), at(1, 5, 0), at(1, 6, 0), at(2, 8, 0), at(2, 9, 1), at(2, 10, 1),
	}))
	want := []SettledRange{
		{1, 5, 7, 0, 0, 0}, {2, 8, 8, 0, 0, 0}, {2, 9, 9, 1, 900, 0}, {2, 10, 10, 1, 1000, 0},
	}
	if !reflect.DeepEqual(s.Ranges, want) {
		t.Fatalf("ranges %v, want %v", s.Ranges, want)
	}
}

// keysOf turns positions into keys with arbitrary due times.
func keysOf(positions []entry.Position) (keys []entry.Key) {
	for _, p := range positions {
		keys = append(keys, entry.Key{Due: UnixMs(p.Offset * 100), Position: p})
	}
	return keys
}

// settlementWith wraps value in a settlement batch.
func settlementWith(value []byte) batch.Batch {
	p := beginBatch(nil)
	p = binary.AppendVarint(p, int64(3+1+batch.BytesLen(value)+1))
	p = append(p, 0, 0, 0, 1)
	p = batch.AppendBytes(p, value)
	p = append(p, 0)
	f := frame{attributes: batch.KindSettlement.Attributes(), count: 1}
	return f.noProducer().seal(p)
}

func settlementOfStates() Settlement {
	return Settlement{SettledTo: 7, States: States{AsOf: 99, Paused: true, Records: []RecordState{
		{entry.Key{Due: testNow, Position: at(1, 5, 0)}, testNow - 7, true, false, true},
		{entry.Key{Due: -3, Position: at(2, 1<<40, 9)}, -3, false, true, false},
	}}}
}

func TestStatesRoundTrip(t *testing.T) {
	want := settlementOfStates()
	got, err := ReadSettlement(want.Build(testNow))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v, want %+v", got, err, want)
	}
}

func TestInspectStates(t *testing.T) {
	got, err := InspectStates(settlementOfStates().Build(testNow))
	want := States{AsOf: 99, Paused: true, Records: []RecordState{
		{Due: testNow, Position: at(1, 5, 0), Scheduled: testNow - 7, Moved: true, Paused: true},
		{Due: -3, Position: at(2, 1<<40, 9), Scheduled: -3, Committed: true},
	}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v, want %+v", got, err, want)
	}
}

func FuzzSettlement(f *testing.F) {
	for _, positions := range [][]entry.Position{
		nil, {at(1, 5, 0)}, {at(1, 5, 0), at(1, 6, 0), at(3, 1, 0)}, {at(1, 5, 9)},
	} {
		rec, _, err := batch.ParseRecord(NewSettlement(5, keysOf(positions)).Build(testNow).Records())
		if err != nil {
			f.Fatal(err)
		}
		f.Add(bytes.Clone(rec.Value))
	}
	rec, _, err := batch.ParseRecord(settlementOfStates().Build(testNow).Records())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(bytes.Clone(rec.Value))
	f.Fuzz(func(t *testing.T, value []byte) {
		s, err := ReadSettlement(settlementWith(value))
		if err != nil {
			if !errors.Is(err, ErrBadSettlement) {
				t.Fatalf("err = %v", err)
			}
			return
		}
		again, err := ReadSettlement(s.Build(0))
		if err != nil || !reflect.DeepEqual(again, s) {
			t.Fatalf("%+v was read back as %+v, %v", s, again, err)
		}
	})
}

func at(epoch batch.LeaderEpoch, offset Offset, n entry.Occurrence) entry.Position {
	return entry.Position{Epoch: epoch, Offset: offset, Occurrence: n}
}
