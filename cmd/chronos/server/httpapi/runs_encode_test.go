package httpapi

import (
	"net/http"
	"reflect"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/timer/run"
)

func TestSplicedValuesEqualReflectedOnes(t *testing.T) {
	full := run.Value{
		Kind: run.KindChild, Call: run.CallMap, Name: "\"ä<\n\x01\\", Index: 7, Key: "k}}", Sequence: 1 << 40, At: 9,
		State: run.Failed, Data: []byte("{\n\"a b\": [1, \"<ä>\"]}"),
	}
	for field, value := range reflect.ValueOf(full).Fields() {
		if field.IsExported() && value.IsZero() {
			t.Errorf("the test lacks the field %s, and perhaps appendValues does too", field.Name)
		}
	}
	bare := run.Value{Kind: run.KindData, Data: []byte("null")}
	many := &Run{ID: "a", Progress: []byte("{}"), Values: slices.Repeat([]run.Value{full, bare}, reflectedValuesMax)}
	long := ReceivedJob{Receipt: "r", Headers: []Header{{}}, Run: many}
	short := ReceivedJob{Run: &Run{Values: []run.Value{full}}}
	for _, r := range []Received{
		{Jobs: []ReceivedJob{long}},
		{Jobs: []ReceivedJob{short, long, long, {}}, LockMs: 5, Results: []Settled{}, Retry: &StepRetry{}},
	} {
		got, want := encodeReceived(r), encode(http.StatusOK, "application/json", &r)
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got\n%s\nwant\n%s", got.body, want.body)
		}
	}
}
