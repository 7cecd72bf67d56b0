package queues

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// heldBatch has a record for each word, which is its key and perhaps ":" and a schedule header.
func heldBatch(t *testing.T, words string, instance int64) *partition.HeldBatch {
	b := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
	for _, word := range strings.Fields(words) {
		key, header, _ := strings.Cut(word, ":")
		f := batch.RecordFields{Key: []byte(key)}
		if name, value, ok := strings.Cut(header, "="); ok {
			f.Headers = []batch.Header{{Key: "chronos-" + name, Value: []byte(value)}}
		}
		if err := b.Append(f); err != nil {
			t.Fatal(err)
		}
	}
	built, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &partition.HeldBatch{
		Hold: partition.Hold{Producer: 7, Instance: instance}, Topic: "accounts", Batch: built, Now: 1_800_000_000_000,
	}
}

// A comma separates batches, and a semicolon transactions.
func TestOnlyARecordThatOvertakesItsKeyIsReported(t *testing.T) {
	for sent, want := range map[string]uint32{
		"ann:schedule-id=a ann":                       1,
		"ann:schedule-delay=0, bob, ann:message-id=1": 1,
		"ann:schedule-ts=1700000000000 ann":           1,
		"ann ann:schedule-id=a":                       0,
		"ann:schedule-id=a bob":                       0,
		"ann:schedule-id=a; ann":                      0,
		"ann:schedule-id=a ann:schedule-delay=0":      0,
		"ann:schedule-delay=1s ann":                   0,
		"ann:message-id=1 ann":                        0,
		"ann:schedule-id=a ann:schedule-cancel=a ann": 0,
		":schedule-id=a :":                            0,
	} {
		var w overtakingWatch
		for i, transaction := range strings.Split(sent, ";") {
			for words := range strings.SplitSeq(transaction, ",") {
				w.watch(heldBatch(t, words, int64(i)), 0)
			}
		}
		isOrdered := func(string) bool { return true }
		if got := w.finding(isOrdered, breachReportedFor-1); got.Count != want {
			t.Errorf("%s: got %+v, want %d cases", sent, got, want)
		}
		if got := w.finding(isOrdered, breachReportedFor); got.Count != 0 {
			t.Errorf("%s: the report lasts: %+v", sent, got)
		}
	}
}
