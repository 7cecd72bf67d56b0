package staging

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// addTo verifies a staged record and adds it to d.
func addTo(d *DeliveryBuilder, rec []byte, e entry.Entry, now UnixMs, limit int) (Decision, bool, error) {
	dec, err := CheckRecord(rec)
	if err != nil {
		return dec, false, err
	}
	options, err := dec.Options()
	if err != nil {
		return dec, false, err
	}
	ok, err := d.Add(rec, dec, &options, e, now, limit)
	return dec, ok, err
}

// delivered builds the delivery of all entries of a staged batch at now, not compressed.
func delivered(t testing.TB, b batch.Batch, entries []entry.Entry, now UnixMs) batch.Batch {
	t.Helper()
	var d DeliveryBuilder
	d.Reset(0)
	for _, e := range entries {
		if _, ok, err := addTo(&d, b[e.At:e.At+e.Length], e, now, 1<<20); err != nil || !ok {
			t.Fatalf("add: %v %v", ok, err)
		}
	}
	out, err := d.Build(compression.None, 0)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// The message ID of a recurring record is marked as accepted even without deduplication. Otherwise
// a topic to which its runs are forwarded would drop them.
func TestTheIDOfARecurringRecordIsMarkedWithoutDeduplication(t *testing.T) {
	b, _, err := Stage(nil, clientBatch(t, compression.None, clientRecord{Headers: []batch.Header{
		header("chronos-schedule-every", "1m"), header("chronos-schedule-id", "x"), header(batch.HeaderMessageID, "m"),
	}}), plan())
	if err != nil {
		t.Fatal(err)
	}
	entries, _ := staged(t, b)
	got := readAll(t, delivered(t, b, entries, testNow+60_000))[0].Headers
	if got[0] != "chronos-message-id=m" || !strings.HasPrefix(got[1], batch.HeaderMessageAccepted) {
		t.Errorf("the headers are %q", got)
	}
}

func TestDeliveredRecord(t *testing.T) {
	const due = testNow + 60_000
	src := clientBatch(t, compression.Gzip,
		clientRecord{Key: "k", Value: "v", Headers: []batch.Header{
			header("before", "1"),
			tsHeader(due),
			header(batch.HeaderPosition, "0.0.0"),
			header(batch.HeaderScheduledFor, "17"),
			header(batch.HeaderCreatedAt, "18"),
			header("CHRONOS_SCHEDULE_ID", "x"),
			header("Chronos-Message-Id", "m"),
			header("Chronos-Scheduled-For", "own"),
			header("after", "2"),
			{Key: "null"},
		}, At: testNow - 777},
		clientRecord{Value: "plain", Headers: []batch.Header{
			header("chronos-other", "kept"),
			header(batch.HeaderScheduledFor, "17"),
			header(batch.HeaderPosition, "9.9.9"),
		}, At: testNow - 888},
	)
	b, _, err := Stage(nil, src, plan())
	if err != nil {
		t.Fatal(err)
	}
	b.SetBaseOffset(1234)
	b.SetLeaderEpoch(56)
	entries, _ := staged(t, b)
	out := delivered(t, b, entries, due+3)
	if err := batch.CheckStored(out); err != nil {
		t.Fatal(err)
	}
	if !out.IsDelivery() || out.ProducerID() != -1 || out.ProducerEpoch() != -1 ||
		!out.MayHaveJobNames() || out.HasJobOptions() {
		t.Fatalf("attributes %#x, producer %d", out.Attributes(), out.ProducerID())
	}
	if out.MaxTimestamp() != due+3 || out.TimestampType() != batch.CreateTime {
		t.Fatalf("max timestamp %d", out.MaxTimestamp())
	}
	want := []readRecord{
		{Key: "k", Value: "v", Timestamp: due + 3, Headers: []string{
			"before=1", "Chronos-Message-Id=m", "Chronos-Scheduled-For=own", "after=2", "null=<null>",
			fmt.Sprintf("chronos-scheduled-for=%d", due),
			fmt.Sprintf("chronos-created-at=%d", testNow-777),
			"chronos-job-name=x", "chronos-position=56.1234.0",
		}},
		{Key: "<null>", Value: "plain", Timestamp: testNow - 888, Headers: []string{
			"chronos-other=kept", "chronos-scheduled-for=17", "chronos-position=56.1235.0",
		}},
	}
	if got := readAll(t, out); !reflect.DeepEqual(got, want) {
		t.Fatalf("delivered\n%+v\nwant\n%+v", got, want)
	}
	positions := []Delivered{
		{Position: entry.Position{Epoch: 56, Offset: 1234}, Due: due, HasDue: true, ID: []byte("x")},
		// This due time is from the producer's own header.
		{Position: entry.Position{Epoch: 56, Offset: 1235}, Due: 17, HasDue: true, Offset: 1},
	}
	var got []Delivered
	err = EachDelivered(out, func(d Delivered) error { got = append(got, d); return nil })
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, positions) {
		t.Fatalf("positions %+v, want %+v", got, positions)
	}
}

func TestDeliveryCompressesAndIsReadBack(t *testing.T) {
	for _, c := range allCodecs {
		src := clientBatch(t, c, clientRecord{Value: strings.Repeat("z", 5000)})
		b, _, err := Stage(nil, src, plan())
		if err != nil {
			t.Fatal(err)
		}
		b.SetLeaderEpoch(1)
		entries, _ := staged(t, b)
		var d DeliveryBuilder
		d.Reset(0)
		if _, _, err := addTo(&d, b[entries[0].At:], entries[0], testNow, 1<<20); err != nil {
			t.Fatal(err)
		}
		if d.codec != c {
			t.Fatalf("codec of the source %s, want %s", d.codec, c)
		}
		out, err := d.Build(d.codec, 0)
		if err != nil {
			t.Fatal(err)
		}
		if out.Codec() != c || batch.CheckStored(out) != nil {
			t.Fatalf("codec %s, %v", out.Codec(), batch.CheckStored(out))
		}
		if c != compression.None && len(out) > 2500 {
			t.Fatalf("%s: %d bytes are not compressed", c, len(out))
		}
		n := 0
		err = EachDelivered(out, func(Delivered) error { n++; return nil })
		if err != nil || n != 1 {
			t.Fatalf("%s: %d positions, %v", c, n, err)
		}
	}
}

func TestDeliverySizeLimit(t *testing.T) {
	b, _, err := Stage(nil, clientBatch(t, compression.None,
		clientRecord{Value: strings.Repeat("a", 900)},
		clientRecord{Value: strings.Repeat("b", 900)},
		clientRecord{Value: strings.Repeat("c", 5000)},
	), plan())
	if err != nil {
		t.Fatal(err)
	}
	entries, _ := staged(t, b)
	var d DeliveryBuilder
	add := func(i int) bool {
		e := entries[i]
		_, ok, err := addTo(&d, b[e.At:e.At+e.Length], e, testNow, 2000)
		if err != nil {
			t.Fatal(err)
		}
		return ok
	}
	d.Reset(0)
	if !add(0) || !add(1) || add(2) {
		t.Fatal("want the first two records to fit and the third to be rejected")
	}
	out, err := d.Build(compression.None, 0)
	if err != nil || out.Count() != 2 || batch.CheckStored(out) != nil {
		t.Fatalf("%d records, %v %v", out.Count(), err, batch.CheckStored(out))
	}
	d.Reset(0)
	if !add(2) || add(0) {
		t.Fatal("want an oversized record to get a batch of its own")
	}
}

func TestEachDeliveredRejectsClientBatches(t *testing.T) {
	forged := clientBatch(t, compression.None, clientRecord{Headers: []batch.Header{
		header(batch.HeaderPosition, "1.2.0"),
	}})
	err := EachDelivered(forged, func(Delivered) error { return nil })
	if !errors.Is(err, entry.ErrBadPosition) {
		t.Fatalf("err = %v", err)
	}
}

// FuzzDelivered checks that a delivery batch with a valid CRC and arbitrary content cannot crash
// recovery.
func FuzzDelivered(f *testing.F) {
	b, _, err := Stage(nil, clientBatch(f, compression.None, clientRecord{Value: "v"}), plan())
	if err != nil {
		f.Fatal(err)
	}
	b.SetLeaderEpoch(1)
	w := Walk(b)
	e, _, _, err := w.Next()
	if err != nil {
		f.Fatal(err)
	}
	f.Add([]byte(delivered(f, b, []entry.Entry{e}, testNow)[batch.HeaderBytes:]), int32(1))
	f.Fuzz(func(t *testing.T, records []byte, count int32) {
		p := append(beginBatch(nil), records...)
		out := frame{attributes: batch.AttrDelivery, count: int(count)}.noProducer().seal(p)
		if batch.CheckStored(out) != nil {
			return
		}
		n := 0
		err := EachDelivered(out, func(Delivered) error { n++; return nil })
		if err == nil && n != int(count) {
			t.Fatalf("%d positions of %d records", n, count)
		}
	})
}

// A record that does not fit into a batch must not mark it.
func TestJobOptionsOfADeliveryAtItsSizeLimit(t *testing.T) {
	b, _, err := Stage(nil, clientBatch(t, compression.None,
		clientRecord{Headers: []batch.Header{tsHeader(testNow)}},
		clientRecord{Headers: []batch.Header{
			header(batch.HeaderScheduleID, strings.Repeat("n", 255)),
			header(batch.HeaderScheduleExpireTs, fmt.Sprint(int64(testNow+1))),
		}},
	), plan())
	if err != nil {
		t.Fatal(err)
	}
	entries, _ := staged(t, b)
	both := len(delivered(t, b, entries, testNow))
	var d DeliveryBuilder
	for _, limit := range []int{both, both - 1} {
		d.Reset(0)
		for _, e := range entries {
			if _, _, err := addTo(&d, b[e.At:e.At+e.Length], e, testNow, limit); err != nil {
				t.Fatal(err)
			}
		}
		out, err := d.Build(compression.None, 0)
		if err != nil || batch.CheckStored(out) != nil || len(out) > limit || out.HasJobOptions() != (limit == both) {
			t.Errorf("limit %d: %d bytes, job options %v, error %v", limit, len(out), out.HasJobOptions(), err)
		}
	}
}
