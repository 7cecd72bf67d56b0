package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestFloodRotatesPartitionsAndSequences(t *testing.T) {
	records := []kmsg.Record{harness.Record("a"), harness.Record("b")}
	raw, err := harness.Batch{ProducerID: 7, Records: records}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	c := floodConn{
		request: harness.ProduceRequest("t", raw, 0), records: 2, partitions: []int32{1, 4, 7},
		sequences: map[int32]int32{},
	}
	places := &c.request.Topics[0].Partitions
	*places = append(*places, kmsg.ProduceRequestTopicPartition{Records: slices.Clone(raw)})
	var got []int32
	for now := range int64(2) {
		for _, p := range c.next(time.UnixMilli(now)).Topics[0].Partitions {
			sequence := []int32{0, 0, 0, 2}[len(got)]
			want, err := harness.Batch{ProducerID: 7, Sequence: sequence, Timestamp: now, Records: records}.Encode()
			if err != nil || !slices.Equal(p.Records, want) {
				t.Errorf("batch %d is %x, want %x, %v", len(got), p.Records, want, err)
			}
			got = append(got, p.Partition)
		}
	}
	if want := []int32{1, 4, 7, 1}; !slices.Equal(got, want) {
		t.Errorf("the batches went to the partitions %v, want %v", got, want)
	}
}

func TestBacklogReaderCountsOnlyWholeBatchesInOrder(t *testing.T) {
	raw, err := harness.PlainBatch(0, harness.Record("a"), harness.Record("b")).Encode()
	if err != nil {
		t.Fatal(err)
	}
	for want, batches := range map[string][]byte{
		"<nil>": slices.Concat(raw, raw[:len(raw)-1]), "offset 0, want 2": slices.Concat(raw, raw),
	} {
		next := []int64{0}
		err := advance(next, &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{
			{Partitions: []kmsg.FetchResponseTopicPartition{{RecordBatches: batches}}},
		}})
		if !strings.Contains(fmt.Sprint(err), want) || next[0] != 2 {
			t.Errorf("got offset %d and %v, want 2 and %s", next[0], err, want)
		}
	}
}

func TestSustainedLength(t *testing.T) {
	for flags, want := range map[string]time.Duration{
		"": 90 * time.Second, "-seconds=5": 5 * time.Second, "-quick": time.Second,
	} {
		if got := newTestBench(t, strings.Fields(flags)...).sustained; got != want {
			t.Errorf("with %q, a sustained run takes %s, want %s", flags, got, want)
		}
	}
}
