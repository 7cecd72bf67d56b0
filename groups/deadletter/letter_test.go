package deadletter

import (
	"reflect"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
)

// stored returns a record as a topic with deduplication stores it, and its effective message ID.
func stored(t *testing.T, f batch.RecordFields) (r batch.Record, id string) {
	t.Helper()
	builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
	if err := builder.Append(f); err != nil {
		t.Fatal(err)
	}
	b, _ := builder.Build(nil)
	sent, _, _ := batch.ParseRecord(b.Records())
	control, _, err := batch.ParseControl(sent, batch.ControlNames{})
	if err != nil || control.Schedules() {
		t.Fatalf("unexpected control headers %+v, %v", control, err)
	}
	if b, _, err = batch.AcceptMessageIDs(b, batch.AcceptOptions{InflateLimit: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	r, _, _ = batch.ParseRecord(b.Records())
	return r, string(control.MessageID)
}

func headersOf(r batch.Record) (all [][2]string) {
	_ = r.EachHeader(func(name, value []byte) bool {
		if !batch.IsAcceptedHeader(name) {
			all = append(all, [2]string{string(name), string(value)})
		}
		return true
	})
	return all
}

// A record is dead-lettered and redriven repeatedly. Each time, the newest message ID is the
// effective one.
func TestDeadLetterAndRedriveRoundTrip(t *testing.T) {
	r, _ := stored(t, batch.RecordFields{Key: []byte("k"), Value: []byte("v"), Headers: []batch.Header{
		{Key: "trace", Value: []byte("1")}, {Key: batch.HeaderMessageID, Value: []byte("order-7")},
	}})
	for trip := range 12 {
		l := Letter{Group: "g", Topic: "t", Partition: 3, Offset: batch.Offset(trip), Count: 5, Message: Exhausted}
		letter, id := stored(t, l.Fields(&Job{Record: r}, ID("there", trip), 0))
		if read, ok := Read(letter); !ok || read != l || id != ID("there", trip) {
			t.Fatalf("trip %d: the letter is %+v with the id %q", trip, read, id)
		}
		r, id = stored(t, Copy(&Job{Record: letter}, ID("back", trip), 0))
		want := [][2]string{{"trace", "1"}, {batch.HeaderMessageID, "order-7"}, {batch.HeaderMessageID, id}}
		if !reflect.DeepEqual(headersOf(r), want) || id != ID("back", trip) || string(r.Key)+string(r.Value) != "kv" {
			t.Fatalf("trip %d: the record has %q", trip, headersOf(r))
		}
	}
	if _, ok := Read(r); ok || ID("a", "bc") == ID("ab", "c") {
		t.Error("a plain record was read as a dead letter, or two IDs collide")
	}
}

// In a source topic without scheduling and deduplication, control headers are plain data. They must
// not take effect in the destination.
func TestCopyRemovesControlHeaders(t *testing.T) {
	builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
	if err := builder.Append(batch.RecordFields{Headers: []batch.Header{
		{Key: "Chronos_Schedule_Delay", Value: []byte("1h")}, {Key: batch.HeaderMessageID, Value: []byte("x")},
	}}); err != nil {
		t.Fatal(err)
	}
	b, _ := builder.Build(nil)
	plain, _, _ := batch.ParseRecord(b.Records())
	if r, id := stored(t, Copy(&Job{Record: plain}, ID(1), 0)); len(headersOf(r)) != 1 || id != ID(1) {
		t.Errorf("the copy has %q", headersOf(r))
	}
}
