package staging

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// FuzzStage stages the records of any batch that a client could get accepted, and delivers them.
func FuzzStage(f *testing.F) {
	for _, c := range []compression.Codec{compression.None, compression.Lz4} {
		src := clientBatch(f, c,
			clientRecord{Key: "k", Value: "v", Headers: []batch.Header{tsHeader(testNow + 1)}},
			clientRecord{Headers: []batch.Header{header("_d", "x"), {Key: ""}}},
		)
		f.Add(src.Records(), uint8(c), int32(2))
	}
	f.Fuzz(func(t *testing.T, records []byte, codec uint8, count int32) {
		p := append(beginBatch(nil), records...)
		src := frame{attributes: int16(codec % 5), count: int(count)}.noProducer().seal(p)
		if batch.CheckFromClient(src, 1<<20) != nil {
			return
		}
		b, info, err := Stage(nil, src, Plan{Now: testNow, InflateLimit: 1 << 16})
		if err != nil {
			checkRejection(t, err)
			return
		}
		if err := batch.CheckStored(b); err != nil {
			t.Fatal(err)
		}
		r, err := batch.NewReader(b, 0)
		if err == nil {
			_, err = r.Walk(batch.ControlNames{}, 0)
			r.Close()
		}
		if err != nil {
			t.Fatalf("the staged batch is invalid: %v", err)
		}
		b.SetLeaderEpoch(3)
		entries, _ := staged(t, b)
		if len(entries) != int(count) || info.Count != int(count) {
			t.Fatalf("%d entries, info %+v, of %d records", len(entries), info, count)
		}
		n := 0
		out := delivered(t, b, entries, testNow)
		if err := EachDelivered(out, func(d Delivered) error {
			if d.Position != entries[n].Position {
				t.Fatalf("position %v, want %v", d.Position, entries[n].Position)
			}
			n++
			return nil
		}); err != nil || n != len(entries) {
			t.Fatalf("%d positions, %v", n, err)
		}
		want, got := readAll(t, src), readAll(t, out)
		for i := range want {
			if want[i].Key != got[i].Key || want[i].Value != got[i].Value {
				t.Fatalf("record %d is %+v, want %+v", i, got[i], want[i])
			}
		}
	})
}

// checkRejection checks that err is an error that can be returned to a client.
func checkRejection(t *testing.T, err error) {
	t.Helper()
	for _, known := range []error{batch.ErrInvalid, compression.ErrBomb, compression.ErrBadCompression} {
		if errors.Is(err, known) {
			return
		}
	}
	if _, ok := errors.AsType[*batch.RecordError](err); !ok {
		t.Fatalf("err = %v", err)
	}
}
