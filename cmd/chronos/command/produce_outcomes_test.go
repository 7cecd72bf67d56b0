package command

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestOutcomesSeparateStoredAndUnknownLines(t *testing.T) {
	var o outcomes
	add := func(file string, line int, partition int32) *attempt {
		r := &kgo.Record{Partition: partition, Context: t.Context()}
		a := o.add(r, origin{file, line})
		o.OnProduceRecordPartitioned(r, 1)
		return a
	}
	first, lost := add("a", 1, 0), add("a", 2, 1)
	rewind := func(partition int32) {
		o.Log(kgo.LogLevelDebug, "rewinding produce sequence", "partition", partition, "rewind_from", int32(1))
	}
	rewind(1)
	o.settle(lost, kerr.TopicAuthorizationFailed, 0)
	o.settle(add("a", 3, 0), nil, 0)
	o.settle(add("a", 5, 0), nil, 0) // Line 4 is blank.
	invalid := add("a", 6, 2)
	rewind(0) // Neither another partition's retry nor the refusal itself makes the line uncertain.
	o.Log(kgo.LogLevelInfo, "batch in a produce request failed", "partition", int32(2))
	rewind(2)
	o.settle(invalid, kerr.InvalidRecord, 0)
	o.settle(add("a", 7, 2), context.Canceled, 0)
	o.settle(add("a", 8, 3), kerr.NotLeaderForPartition, 0)
	add("a", 9, 0) // It has no response.
	o.settle(add("b", 1, 0), nil, 0)
	o.settle(add("c", 0, 0), nil, 0)
	o.settle(first, nil, 0)
	const want = "5 records; stored: a, lines 1, 3-5 and b, line 1 and c; outcome unknown: a, lines 2, 8-9; " +
		"nothing else is stored"
	if got := o.summary(); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
