package timertest

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// Now is the time at which the tests begin.
const Now batch.UnixMs = 1_900_000_000_000

// Record is a record as a producer sends it.
type Record struct {
	Key, Value string
	Headers    []batch.Header
	At         batch.UnixMs // timestamp; 0 means Now-5
}

// Header returns a header with a string value.
func Header(key, value string) batch.Header { return batch.Header{Key: key, Value: []byte(value)} }

// TsHeader returns the header that sets a due time.
func TsHeader(due batch.UnixMs) batch.Header {
	return Header(batch.HeaderScheduleTs, fmt.Sprint(int64(due)))
}

// Batch builds a client batch with producer ID 7, epoch 2 and base sequence 40.
func Batch(t testing.TB, c compression.Codec, records ...Record) batch.Batch {
	t.Helper()
	b := batch.NewBuilder(batch.BuilderOptions{
		Codec: c, BaseTimestamp: Now - 5, ProducerID: 7, ProducerEpoch: 2, BaseSequence: 40,
	})
	for _, r := range records {
		f := batch.RecordFields{TimestampMs: r.At, Value: []byte(r.Value), Headers: r.Headers}
		if r.At == 0 {
			f.TimestampMs = Now - 5
		}
		if r.Key != "" {
			f.Key = []byte(r.Key)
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

// ReadRecord is a record in a form that can be compared.
type ReadRecord struct {
	Key, Value string
	Timestamp  batch.UnixMs
	Headers    []string
}

func text(p []byte) string {
	if p == nil {
		return "<null>"
	}
	return string(p)
}

// ReadAll returns the records of a batch.
func ReadAll(t testing.TB, b batch.Batch) (out []ReadRecord) {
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
		one := ReadRecord{Key: text(rec.Key), Value: text(rec.Value), Timestamp: b.Timestamp(rec)}
		_ = rec.EachHeader(func(key, value []byte) bool {
			one.Headers = append(one.Headers, string(key)+"="+text(value))
			return true
		})
		out = append(out, one)
	}
}

// Codecs lists all codecs that a producer may use.
var Codecs = []compression.Codec{
	compression.None, compression.Gzip, compression.Snappy, compression.Lz4, compression.Zstd,
}

// Transactional marks b as transactional and returns it.
func Transactional(b batch.Batch) batch.Batch {
	b.SetAttributes(b.Attributes() | batch.AttrTransactional)
	b.SealCRC()
	return b
}
