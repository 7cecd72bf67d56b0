package compaction

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
)

func TestARecordForOneShareGroupReplacesNoOther(t *testing.T) {
	plain, redriven := batch.BuilderOptions{}.NoProducer(), batch.BuilderOptions{}.ForOneShareGroup()
	offsets := NewOffsetMap(1<<10, 10)
	mapper := NewMapper(offsets, 0, nil)
	var batches []batch.Batch
	for i, keys := range []string{"a", "ab", "b"} {
		o := []batch.BuilderOptions{plain, redriven, plain}[i]
		o.BaseOffset = batch.Offset(10 * i)
		builder := batch.NewBuilder(o)
		for _, key := range []byte(keys) {
			if err := builder.Append(batch.RecordFields{Key: []byte{key}, Value: []byte("v")}); err != nil {
				t.Fatal(err)
			}
		}
		b, _ := builder.Build(nil)
		if full, err := mapper.Add(b); full || err != nil {
			t.Fatal(full, err)
		}
		batches = append(batches, b)
	}
	filter := NewFilter(Rules{Map: offsets})
	for i, b := range batches {
		kept, err := filter.Append(nil, b, Header)
		if err != nil || batch.Batch(kept).Count() != 1 || batch.Batch(kept).IsForOneShareGroup() != (i == 1) {
			t.Errorf("batch %d: want one record and the same audience, got %x, %v", i, kept, err)
		}
	}
}
