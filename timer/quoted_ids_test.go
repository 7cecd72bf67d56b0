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

// stageQuoted stages records with quoted schedule IDs, as older versions did. It wraps each ID in
// placeholder letters and replaces them with quotes in the staged batch.
func (w *fixture) stageQuoted(records ...clientRecord) {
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
		options, err := d.Options()
		w.must(err)
		options.ID[0], options.ID[len(options.ID)-1] = '"', '"' // The ID aliases b.
		rec := b[e.At : e.At+e.Length]
		_, body := binary.Varint(rec)
		sum := len(rec) - 4
		binary.BigEndian.PutUint32(rec[sum:], crc32.Checksum(rec[body:sum], crc32.MakeTable(crc32.Castagnoli)))
	}
	b.SealCRC()
	_, _, err = w.staging.Append(b, w.epoch)
	w.must(err)
}

// A cancellation or replacement, with or without quotes, matches a record that an older version
// stored under a quoted ID. A rebuild gives the same result.
func TestCancelAndReplaceMatchQuotedIDs(t *testing.T) {
	w := newFixture(t, Options{})
	w.onDeliver = func(staging.Delivered, string) {}
	named := func(value, id string, wait UnixMs) clientRecord {
		return clientRecord{Value: value, Headers: []batch.Header{
			tsHeader(testNow + wait), header(batch.HeaderScheduleID, id),
		}}
	}
	cancel := func(id string) clientRecord {
		return clientRecord{Headers: []batch.Header{header(batch.HeaderScheduleCancel, id)}}
	}
	w.stageQuoted(named("old a", "a", 10), named("old b", "b", 10), named("old c", "c", 10),
		named("old d", "d", 10))
	w.stageWith(testNow, cancel("d"), named("plain c", "c", 20)) // These do not match the quoted IDs.
	w.idle()
	if w.s.HasQuotedIDs() || w.s.Pending() != 5 {
		t.Fatalf("%d records are pending, HasQuotedIDs = %v", w.s.Pending(), w.s.HasQuotedIDs())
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
	w.s.Fence(end, info.IDHashes)
	if until, blocked := w.s.fence.blocked(staging.HashID([]byte(`"a"`))); !blocked || until != end {
		t.Errorf("a is not fenced after its cancellation: %d, %v", until, blocked)
	}
	w.idle()
	for _, c := range []struct {
		id    string
		waits int
	}{{"a", 0}, {"b", 0}, {"c", 1}, {"d", 1}} {
		if entries, err := w.s.PendingByID(c.id); err != nil || len(entries) != c.waits {
			t.Errorf("%d pending records have ID %s, %v; want %d", len(entries), c.id, err, c.waits)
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
