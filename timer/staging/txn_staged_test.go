package staging

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// inTxn returns a transactional plan that treats the given message IDs as duplicates.
func inTxn(duplicates ...string) Plan {
	p := plan()
	p.Transactional, p.Split = true, true
	p.IsDuplicate = func(id []byte) bool {
		return slices.Contains(duplicates, string(id))
	}
	return p
}

// Each record of a transactional batch is either txn-staged or in the plain part. The txn-staged
// records are released when the transaction commits.
func TestTxnStagedBatch(t *testing.T) {
	id := func(v string) batch.Header { return header(batch.HeaderMessageID, v) }
	plain := clientRecord{Key: "p", Value: "plain", Headers: []batch.Header{header("x", "1")}}
	known := clientRecord{Value: "known", Headers: []batch.Header{id("m1")}}
	again := clientRecord{Value: "again", Headers: []batch.Header{id("m0")}}
	later := clientRecord{Value: "later", Headers: []batch.Header{tsHeader(testNow + 60_000), id("m2")}}
	past := clientRecord{Value: "past", Headers: []batch.Header{
		tsHeader(testNow - 9), header(batch.HeaderScheduleID, "a"),
	}}
	cancel := clientRecord{Value: "cancel", Headers: []batch.Header{
		header(batch.HeaderScheduleCancel, "b"),
	}}
	const commit = testNow + 1000
	tests := []struct {
		name     string
		records  []clientRecord
		plain    []string // values in the plain part
		released []string // action, ms from the commit to the due time, and message ID
	}{
		{"scheduled only", []clientRecord{later, past}, nil, []string{"deliver 59000 m2", "deliver 0"}},
		{
			"mixed",
			[]clientRecord{plain, later, plain, cancel, known},
			[]string{"plain", "plain", "known"},
			[]string{"deliver 59000 m2", "cancel 0", "drop 0 m1"},
		},
		{"message ids only", []clientRecord{known, plain}, []string{"known", "plain"}, []string{"drop 0 m1"}},
		{"duplicates", []clientRecord{again, plain}, []string{"plain"}, []string{"drop 0"}},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			src := transactional(clientBatch(t, compression.Zstd, tc.records...))
			txnStaged, info, err := Stage(nil, src, inTxn("m0"))
			if err != nil {
				t.Fatal(err)
			}
			if err := batch.CheckStored(txnStaged); err != nil {
				t.Fatal(err)
			}
			if txnStaged.Kind() != batch.KindTransaction || txnStaged.IsSplit() != (tc.plain != nil) ||
				info.Plain != len(tc.plain) || info.DueNow != 0 || txnStaged.LastSequence() != src.LastSequence() {
				t.Errorf("attributes %#x, last sequence %d, info %+v", txnStaged.Attributes(),
					txnStaged.LastSequence(), info)
			}
			if tc.plain != nil {
				checkPlain(t, src, txnStaged, tc.plain)
			}
			b, info, err := Release(nil, txnStaged, Commit{Now: commit, Released: 4})
			if err != nil {
				t.Fatal(err)
			}
			if err := batch.CheckStored(b); err != nil {
				t.Fatal(err)
			}
			if b.Kind() != batch.KindStaged || !b.IsTransactional() || b.BaseSequence() != 4 ||
				b.Count() != len(tc.released) || info.Count != b.Count() {
				t.Errorf("attributes %#x, sequence %d, info %+v", b.Attributes(), b.BaseSequence(), info)
			}
			if got := formatDecisions(t, b, commit); !reflect.DeepEqual(got, tc.released) {
				t.Errorf("released %q, want %q", got, tc.released)
			}
		})
	}
}

func checkPlain(t *testing.T, src, txnStaged batch.Batch, want []string) {
	t.Helper()
	b, err := Plain(src, txnStaged, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	if err := batch.CheckFromClient(b, 0); err != nil {
		t.Fatal(err)
	}
	if b.BaseSequence() != src.BaseSequence() || b.ProducerID() != src.ProducerID() ||
		b.ProducerEpoch() != src.ProducerEpoch() || !b.IsTransactional() || b.Codec() != src.Codec() {
		t.Errorf("the plain part has another header")
	}
	r, err := batch.NewReader(b, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var got []string
	for {
		rec, ok, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			break
		}
		got = append(got, string(rec.Value))
		if string(rec.Key) == "p" && rec.Headers.Count != 1 {
			t.Errorf("%s has lost its header", rec.Value)
		}
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the plain part has %q, want %q", got, want)
	}
}

// Plain rejects a retry that has the same sequence but different records.
func TestPlainPartOfAnotherBatch(t *testing.T) {
	later := clientRecord{Headers: []batch.Header{tsHeader(testNow + 1)}}
	src := transactional(clientBatch(t, compression.None, clientRecord{}, later))
	txnStaged, _, err := Stage(nil, src, inTxn())
	if err != nil {
		t.Fatal(err)
	}
	other := transactional(clientBatch(t, compression.None, clientRecord{}))
	if _, err := Plain(other, txnStaged, 1<<20); !errors.Is(err, batch.ErrInvalid) {
		t.Errorf("got %v", err)
	}
}

// formatDecisions formats the decisions of a released batch.
func formatDecisions(t *testing.T, b batch.Batch, from UnixMs) (all []string) {
	t.Helper()
	_, decisions := staged(t, b)
	for _, d := range decisions {
		one := fmt.Sprint(d.Action, " ", d.Due.Sub(from).Milliseconds())
		options, err := d.Options()
		if err != nil {
			t.Fatal(err)
		}
		if options.MessageID != nil {
			one += " " + string(options.MessageID)
		}
		if d.Appended != from || (d.Flags&FlagDueNow != 0) != (one == "deliver 0") {
			t.Errorf("%s was appended at %d with flags %s", one, d.Appended, d.Flags)
		}
		all = append(all, one)
	}
	return all
}
