package relay

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// compacted returns a batch of three offsets, of which only the first has its record.
func compacted(t *testing.T, base batch.Offset, codec compression.Codec) []byte {
	builder := batch.NewBuilder(batch.BuilderOptions{BaseOffset: base, Codec: codec}.NoProducer())
	if err := builder.Append(batch.RecordFields{Value: bytes.Repeat([]byte{byte(base)}, 500)}); err != nil {
		t.Fatal(err)
	}
	b, err := builder.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	binary.BigEndian.PutUint32(b[23:], 2) // the last offset delta
	b.SealCRC()
	return b
}

func TestCursorPassesCompactedOffsets(t *testing.T) {
	for codec := compression.None; codec <= compression.Zstd; codec++ {
		data := slices.Concat(compacted(t, 0, codec), compacted(t, 10, codec), compacted(t, 20, codec),
			compacted(t, 30, codec)[:70])
		c := cursor{Next: 3, Sum: 7} // Its record is gone, which is no sign of another history.
		var kept []record
		err := c.read(&kmsg.FetchResponseTopicPartition{RecordBatches: data}, func(r record) error {
			if !r.isSkipped {
				kept = append(kept, r)
			}
			return nil
		})
		got := fmt.Sprint(err, c.Next)
		for _, r := range kept {
			got += fmt.Sprintf(" %d:%d", r.offset, r.value[0])
		}
		if want := "<nil> 23 10:10 20:20"; got != want {
			t.Errorf("codec %v: %s, want %s", codec, got, want)
		}
	}
}
