package replication

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/validator"
)

// sameHeaders builds a batch of records that have the same headers and nothing else.
func (n *node) sameHeaders(c compression.Codec, records int, headers []batch.Header) batch.Batch {
	n.t.Helper()
	now := batch.UnixMs(n.clock.Now().UnixMilli())
	builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	for range records {
		if err := builder.Append(batch.RecordFields{TimestampMs: now, Headers: headers}); err != nil {
			n.t.Fatal(err)
		}
	}
	b, err := builder.Build(nil)
	if err == nil {
		b, err = batch.Recompress(b, c, highest, 0)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return b
}

// TestManyHeadersInFewBytesAreAccepted checks that a highly compressed record with very many
// headers is accepted, as in Kafka.
func TestManyHeadersInFewBytesAreAccepted(t *testing.T) {
	for name, count := range map[string]int{
		"": 520_000, "chronos-x": 90_000,
		"chronos-something": 4000, // Over the allowance only because each key is checked for typos.
	} {
		n := startNode(t)
		b := n.sameHeaders(compression.Zstd, 1, slices.Repeat([]batch.Header{{Key: name}}, count))
		if err := n.produce(b); err != nil {
			t.Fatalf("%d times %q in %d bytes: %v", count, name, len(b), err)
		}
		n.idle()
		n.restart()
		stored := 0
		err := n.part().ReadAll(0, func(b batch.Batch) error {
			r, err := batch.NewReader(b, validator.InflatedBytesMax)
			if err != nil {
				return err
			}
			defer r.Close()
			sum, err := r.Walk(batch.ControlNames{}, 0)
			stored += sum.Records
			return err
		})
		if err != nil || stored != 1 {
			t.Errorf("%d records with %q are read, %v", stored, name, err)
		}
	}
}

// TestRepeatedHeadersAreAccepted uses identical records, which compress as well as records can.
func TestRepeatedHeadersAreAccepted(t *testing.T) {
	headers := []batch.Header{{Key: "Chronos_Schedule_Delay", Value: []byte("1h")}}
	for i := range 30 {
		headers = append(headers, batch.Header{Key: fmt.Sprint("h", i)})
	}
	for _, codec := range compressing {
		for _, h := range [][]batch.Header{headers, headers[1:]} {
			n := startNode(t)
			b := n.sameHeaders(codec, 5000, h)
			t.Logf("%s: %d headers a byte", codec, 5000*len(h)/len(b))
			if err := n.produce(b); err != nil {
				t.Errorf("%s, %d headers each: %v", codec, len(h), err)
			}
		}
	}
}
