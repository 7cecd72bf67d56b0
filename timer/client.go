package timer

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
)

const testNow UnixMs = 1_900_000_000_000

// clientRecord is a record as a producer sends it.
type clientRecord struct {
	key, value string
	headers    []batch.Header
	at         UnixMs // timestamp; 0 means testNow-5
}

func header(key, value string) batch.Header { return batch.Header{Key: key, Value: []byte(value)} }

func tsHeader(due UnixMs) batch.Header {
	return header(batch.HeaderScheduleTs, fmt.Sprint(int64(due)))
}

// clientBatch builds what a producer with id 7, epoch 2 and base sequence 40 sends.
func clientBatch(t testing.TB, c batch.Codec, records ...clientRecord) batch.Batch {
	t.Helper()
	b := batch.NewBuilder(batch.BuilderOptions{
		Codec: c, BaseTimestamp: testNow - 5, ProducerID: 7, ProducerEpoch: 2, BaseSequence: 40,
	})
	for _, r := range records {
		f := batch.RecordFields{TimestampMs: r.at, Value: []byte(r.value), Headers: r.headers}
		if r.at == 0 {
			f.TimestampMs = testNow - 5
		}
		if r.key != "" {
			f.Key = []byte(r.key)
		}
		if err := b.Append(f); err != nil {
			t.Fatal(err)
		}
	}
	out, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// readRecord is a record in a form that can be compared.
type readRecord struct {
	key, value string
	timestamp  UnixMs
	headers    []string
}

func text(p []byte) string {
	if p == nil {
		return "<null>"
	}
	return string(p)
}

func readAll(t testing.TB, b batch.Batch) (out []readRecord) {
	t.Helper()
	r, err := batch.NewReader(b, 1<<24)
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
			return out
		}
		one := readRecord{key: text(rec.Key), value: text(rec.Value), timestamp: b.Timestamp(rec)}
		_ = rec.EachHeader(func(key, value []byte) bool {
			one.headers = append(one.headers, string(key)+"="+text(value))
			return true
		})
		out = append(out, one)
	}
}

var allCodecs = []batch.Codec{batch.None, batch.Gzip, batch.Snappy, batch.Lz4, batch.Zstd}

func transactional(b batch.Batch) batch.Batch {
	b.SetAttributes(b.Attributes() | batch.AttrTransactional)
	b.SealCRC()
	return b
}
