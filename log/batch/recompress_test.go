package batch

import (
	"bytes"
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log/compression"
)

var allCodecs = []compression.Codec{
	compression.None, compression.Gzip, compression.Snappy, compression.Lz4, compression.Zstd,
}

func TestRecompress(t *testing.T) {
	in := makeKafka(twoRecords(), nil)
	in.SetBaseOffset(500)
	in.SetAttributes(AttrDelivery | attrLogAppendTime)
	in.SealCRC()
	want := bytes.Clone(in)
	for _, from := range allCodecs {
		a, err := Recompress(in, from, 0, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, to := range allCodecs {
			b, err := Recompress(a, to, 0, 1<<10)
			if err != nil {
				t.Fatal(err)
			}
			if err := CheckStored(b); err != nil || b.Codec() != to {
				t.Errorf("%s to %s: %v, codec %s", from, to, err, b.Codec())
			}
			back, err := Recompress(b, compression.None, 0, 1<<10)
			if err != nil || !bytes.Equal(back, want) {
				t.Errorf("%s to %s and back: %v", from, to, err)
			}
		}
		if _, err := Recompress(a, (from+1)%5, 0, 5); from != compression.None && !errors.Is(err, compression.ErrBomb) {
			t.Errorf("%s with limit 5: %v", from, err)
		}
	}
	if !bytes.Equal(in, want) {
		t.Error("Recompress changed its input")
	}
	if _, err := Recompress(in, 5, 0, 0); !errors.Is(err, compression.ErrBadCompression) {
		t.Errorf("codec 5: %v", err)
	}
}
