package timer

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// stageAsBefore stages records as a version did that took the quotes around an id for a part of it.
// Their ids come without. They are staged between other letters, which then become the quotes.
func (w *world) stageAsBefore(records ...clientRecord) {
	w.t.Helper()
	for i := range records {
		records[i].Headers = slices.Clone(records[i].Headers)
		for j, h := range records[i].Headers {
			if h.Key == batch.HeaderScheduleID {
				records[i].Headers[j] = header(h.Key, "q"+string(h.Value)+"q")
			}
		}
	}
	b, _, err := staging.Stage(nil, clientBatch(w.t, compression.None, records...), plan())
	w.must(err)
	for walk := staging.Walk(b); ; {
		e, d, ok, err := walk.Next()
		w.must(err)
		if !ok {
			break
		}
		terms, err := d.Terms()
		w.must(err)
		terms.ID[0], terms.ID[len(terms.ID)-1] = '"', '"' // in b
		rec := b[e.At : e.At+e.Length]
		_, body := binary.Varint(rec)
		sum := len(rec) - 4
		binary.BigEndian.PutUint32(rec[sum:], crc32.Checksum(rec[body:sum], crc32.MakeTable(crc32.Castagnoli)))
	}
	b.SealCRC()
	_, _, err = w.staging.Append(b, w.epoch)
	w.must(err)
}

// TestOrdersReachIDsThatWereKeptInQuotes: what an older version has left waiting under an id in quotes
// goes with an order about the id, however that is written, and a rebuild of the index says the same.
func TestOrdersReachIDsThatWereKeptInQuotes(t *testing.T) {
	w := newWorld(t, Options{})
	w.onDeliver = func(staging.Delivered, string) {}
	named := func(value, id string, wait UnixMs) clientRecord {
		return clientRecord{Value: value, Headers: []batch.Header{
			tsHeader(testNow + wait), header(batch.HeaderScheduleID, id),
		}}
	}
	cancel := func(id string) clientRecord {
		return clientRecord{Headers: []batch.Header{header(batch.HeaderScheduleCancel, id)}}
	}
	w.stageAsBefore(named("old a", "a", 10), named("old b", "b", 10), named("old c", "c", 10),
		named("old d", "d", 10))
	w.stageWith(testNow, cancel("d"), named("plain c", "c", 20)) // These meant other ids then.
	w.idle()
	if w.s.HasQuotedIDs() || w.s.Pending() != 5 {
		t.Fatalf("%d records wait, and there are quotes: %v", w.s.Pending(), w.s.HasQuotedIDs())
	}
	w.restart()
	if !w.s.HasQuotedIDs() {
		t.Fatal("the ids in quotes are not found")
	}
	p := plan()
	p.QuotedIDs = true
	sent := clientBatch(t, compression.None, cancel("a"), cancel(`"b"`), named("new c", "c", 30))
	b, info, err := staging.Stage(nil, sent, p)
	w.must(err)
	_, end, err := w.staging.Append(b, w.epoch)
	w.must(err)
	w.s.Fence(end, info.IDs)
	if until, blocked := w.s.fence.blocked(staging.HashID([]byte(`"a"`))); !blocked || until != end {
		t.Errorf("a may be delivered behind its cancel: %d, %v", until, blocked)
	}
	w.idle()
	for _, c := range []struct {
		id    string
		waits int
	}{{"a", 0}, {"b", 0}, {"c", 1}, {"d", 1}} {
		if entries, err := w.s.WaitingUnder(c.id); err != nil || len(entries) != c.waits {
			t.Errorf("%d records wait under %s, %v; want %d", len(entries), c.id, err, c.waits)
		}
	}
	before := w.dump()
	w.must(w.s.Close())
	w.must(w.index.Drop(5))
	w.openSchedule()
	if after := w.dump(); !slices.Equal(before, after) {
		t.Errorf("the index is\n%v\nand was\n%v", after, before)
	}
	w.advance(100)
	w.idle()
	if got := w.values(); !slices.Equal(got, []string{"old d", "new c"}) {
		t.Errorf("delivered %q", got)
	}
}
