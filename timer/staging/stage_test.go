package staging

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func plan() Plan { return Plan{Now: testNow, InflateLimit: 1 << 20} }

// staged reads a staged batch back.
func staged(t testing.TB, b batch.Batch) (entries []entry.Entry, decisions []Decision) {
	t.Helper()
	w := Walk(b)
	for {
		e, d, ok, err := w.Next()
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return entries, decisions
		}
		rec := b[e.At : e.At+e.Length]
		alone, err := CheckRecord(rec)
		if err != nil {
			t.Fatalf("record %d read alone: %v", e.Delta, err)
		}
		if !reflect.DeepEqual(alone, d) {
			t.Fatalf("record %d alone says %+v, in its batch %+v", e.Delta, alone, d)
		}
		entries, decisions = append(entries, e), append(decisions, d)
	}
}

func TestStageKeepsWhatTheProducerSentInEveryCodec(t *testing.T) {
	for _, c := range allCodecs {
		t.Run(c.String(), func(t *testing.T) {
			src := clientBatch(t, c,
				clientRecord{Key: "a", Value: "now", Headers: []batch.Header{header("x", "1")}},
				clientRecord{Value: strings.Repeat("v", 300), Headers: []batch.Header{
					header("x", "2"), tsHeader(testNow + 60_000), {Key: "null"},
				}},
				clientRecord{Key: "c", Value: "", Headers: []batch.Header{
					header(batch.HeaderScheduleDelay, "90s"),
				}, At: testNow - 1000},
				clientRecord{Key: "d", Value: "p", Headers: []batch.Header{tsHeader(testNow - 1)}},
			)
			before := bytes.Clone(src)
			b, info, err := Stage([]byte("before"), src, plan())
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(before, src) {
				t.Fatal("Stage changed the source")
			}
			want := Info{Count: 4, DueNow: 2, DueNowAt: testNow, HasDue: true, MinDue: testNow - 1, MaxDue: testNow + 90_000}
			if !reflect.DeepEqual(info, want) {
				t.Fatalf("info = %+v, want %+v", info, want)
			}
			checkStagedHeader(t, b, src)
			_, got := staged(t, b)
			decisions := []Decision{
				{0, FlagDueNow, c, testNow, testNow, testNow - 5, nil, nil, false, false, 0, Owner{}},
				{0, FlagControl, c, testNow, testNow + 60_000, testNow - 5, nil, nil, false, false, 0, Owner{}},
				{0, FlagControl, c, testNow, testNow + 90_000, testNow - 1000, nil, nil, false, false, 0, Owner{}},
				{0, FlagControl | FlagDueNow, c, testNow, testNow - 1, testNow - 5, nil, nil, false, false, 0, Owner{}},
			}
			for i := range decisions {
				if !reflect.DeepEqual(got[i], decisions[i]) {
					t.Errorf("decision %d = %+v, want %+v", i, got[i], decisions[i])
				}
			}
			checkSameRecords(t, b, src)
		})
	}
}

func checkStagedHeader(t *testing.T, b, src batch.Batch) {
	t.Helper()
	if err := batch.CheckStored(b); err != nil {
		t.Fatal(err)
	}
	if b.Kind() != batch.KindStaged || b.Codec() != compression.None || b.IsDelivery() {
		t.Fatalf("attributes = %#x", b.Attributes())
	}
	if b.ProducerID() != 7 || b.ProducerEpoch() != 2 || b.BaseSequence() != 40 ||
		b.LastSequence() != 43 {
		t.Fatalf("producer %d epoch %d sequences %d to %d", b.ProducerID(), b.ProducerEpoch(),
			b.BaseSequence(), b.LastSequence())
	}
	if b.BaseTimestamp() != src.BaseTimestamp() || b.MaxTimestamp() != src.MaxTimestamp() {
		t.Fatal("timestamps were not kept")
	}
}

// checkSameRecords compares every field but the decision's header.
func checkSameRecords(t *testing.T, b, src batch.Batch) {
	t.Helper()
	got, want := readAll(t, b), readAll(t, src)
	if len(got) != len(want) {
		t.Fatalf("%d records, want %d", len(got), len(want))
	}
	for i := range got {
		n := len(got[i].Headers) - 1
		if !strings.HasPrefix(got[i].Headers[n], "_d=") {
			t.Errorf("record %d ends in header %q", i, got[i].Headers[n])
		}
		got[i].Headers = got[i].Headers[:n]
		if fmt.Sprint(got[i]) != fmt.Sprint(want[i]) {
			t.Errorf("record %d = %+v, want %+v", i, got[i], want[i])
		}
	}
}

func TestStageRejectsInvalidHeaders(t *testing.T) {
	limit := plan()
	limit.MaxDelay = time.Hour
	fine := clientRecord{Value: "fine"}
	for _, c := range []struct {
		name    string
		header  batch.Header
		plan    Plan
		wantErr string
	}{
		{"seconds", header(batch.HeaderScheduleTs, "1900000000"), plan(), ""},
		{"words", header(batch.HeaderScheduleTs, "tomorrow"), plan(), ""},
		{"negative", header(batch.HeaderScheduleJitter, "-5s"), plan(), ""},
		{"unknown", header("chronos-schedule-when", "1"), plan(), ""},
		{"cron", header(batch.HeaderScheduleCron, "* * *"), plan(), ""},
		{"cron never", header(batch.HeaderScheduleCron, "0 0 30 2 *"), plan(), ""},
		{"every", header(batch.HeaderScheduleEvery, "1ms"), plan(), ""},
		{"id", header(batch.HeaderScheduleID, ""), plan(), ""},
		{"half a pair", header(batch.HeaderScheduleID, `"chat-\ud83d"`), plan(), "its other half"},
		{"half a pair, quoted twice", header(batch.HeaderScheduleCancel, `"\"\\udc00\""`), plan(), "its other half"},
		{"every too far", header(batch.HeaderScheduleEvery, "61m"), limit, "max.delay.ms=3600000"},
		{
			"too far", tsHeader(testNow + 3_600_001), limit,
			"chronos.schedule.max.delay.ms=3600000",
		},
		{
			"delay too far", header(batch.HeaderScheduleDelay, "61m"), limit,
			"chronos.schedule.max.delay.ms=3600000",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			bad := clientRecord{Headers: []batch.Header{c.header}}
			src := clientBatch(t, compression.Zstd, fine, bad, fine)
			_, _, err := Stage(nil, src, c.plan)
			var rec *batch.RecordError
			var control *batch.ControlError
			if !errors.As(err, &rec) || rec.Index != 1 || !errors.As(err, &control) {
				t.Fatalf("err = %v", err)
			}
			if control.Header != c.header.Key || !strings.Contains(control.Reason, c.wantErr) {
				t.Fatalf("error = %q", control.Error())
			}
		})
	}
}

// A record with a known message ID is dropped regardless of its other headers, even within one
// batch. An unscheduled record with a new ID stays a plain record and keeps its header.
func TestStageDropsDuplicates(t *testing.T) {
	id := func(s string) batch.Header { return header(batch.HeaderMessageID, s) }
	src := clientBatch(t, compression.Zstd,
		clientRecord{Value: "old", Headers: []batch.Header{
			id("old"), header(batch.HeaderScheduleExpireTs, "1900000000001"),
			header(batch.HeaderScheduleTs, "1900000000000"),
		}},
		clientRecord{Value: "new", Headers: []batch.Header{id("new")}},
		clientRecord{Value: "again", Headers: []batch.Header{id("new")}},
		clientRecord{Value: "waits", Headers: []batch.Header{id("waits"), tsHeader(testNow + 5)}},
		clientRecord{Value: "none"})
	p := plan()
	seen := map[string]bool{"old": true}
	p.IsDuplicate = func(id []byte) bool {
		known := seen[string(id)]
		seen[string(id)] = true
		return known
	}
	b, info, err := Stage(nil, src, p)
	if err != nil {
		t.Fatal(err)
	}
	if info.Duplicates != 2 || info.Count != 5 || info.DueNow != 2 {
		t.Errorf("info = %+v", info)
	}
	entries, d := staged(t, b)
	var actions []Action
	for i := range d {
		actions = append(actions, d[i].Action)
	}
	want := []Action{ActionDrop, ActionDeliver, ActionDrop, ActionDeliver, ActionDeliver}
	if !slices.Equal(actions, want) {
		t.Fatalf("actions = %v, not %v", actions, want)
	}
	if entries[1].Flags.Has(entry.HasOptions) {
		t.Error("a message ID alone must not set HasOptions")
	}
	var ids []string
	if err := EachMessageID(b, func(id []byte, at UnixMs) error {
		ids = append(ids, fmt.Sprintf("%s at %d", id, at-testNow))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if want := []string{"new at 0", "waits at 0"}; !slices.Equal(ids, want) {
		t.Errorf("the staged batch has %q, not %q", ids, want)
	}
	out := readAll(t, delivered(t, b, entries[1:2], testNow+9))
	if got := out[0]; got.Headers[0] != batch.HeaderMessageID+"=new" || len(got.Headers) != 3 ||
		!strings.HasPrefix(got.Headers[1], batch.HeaderMessageAccepted+"=") {
		t.Errorf("a record that only has a message id is delivered as %+v", got)
	}
}

func TestStageAcceptsTheMaximumDelay(t *testing.T) {
	p := plan()
	p.MaxDelay = time.Hour
	src := clientBatch(t, compression.None, clientRecord{
		Headers: []batch.Header{tsHeader(testNow + 3_600_000)},
	})
	if _, _, err := Stage(nil, src, p); err != nil {
		t.Fatal(err)
	}
}

func TestStageUnderLogAppendTime(t *testing.T) {
	p := plan()
	p.LogAppendTime = true
	b, _, err := Stage(nil, clientBatch(t, compression.None, clientRecord{Value: "plain"},
		clientRecord{Headers: []batch.Header{tsHeader(testNow + 5)}}), p)
	if err != nil {
		t.Fatal(err)
	}
	_, d := staged(t, b)
	if d[0].Timestamp != testNow || d[1].Timestamp != testNow-5 {
		t.Fatalf("timestamps %d and %d", d[0].Timestamp, d[1].Timestamp)
	}
}

func TestStageBoundsInflation(t *testing.T) {
	p := plan()
	p.InflateLimit = 1000
	src := clientBatch(t, compression.Zstd, clientRecord{Value: strings.Repeat("a", 5000)})
	if _, _, err := Stage(nil, src, p); !errors.Is(err, compression.ErrBomb) {
		t.Fatalf("err = %v", err)
	}
}

// A client may send a header that looks like the decision: only the last one is the leader's.
func TestAForgedDecisionIsAPlainHeader(t *testing.T) {
	forged := Decision{Due: 1, Appended: 1}.append([]byte{0}, 1)
	value := string(forged[len(forged)-decisionBytes:])
	src := clientBatch(t, compression.None, clientRecord{Headers: []batch.Header{
		tsHeader(testNow + 9), header("_d", value),
	}})
	b, _, err := Stage(nil, src, plan())
	if err != nil {
		t.Fatal(err)
	}
	entries, d := staged(t, b)
	if d[0].Due != testNow+9 {
		t.Fatalf("due = %d", d[0].Due)
	}
	out := delivered(t, b, entries, testNow+9)
	if got := readAll(t, out)[0].Headers[0]; got != "_d="+value {
		t.Fatalf("first header = %q", got)
	}
}

func TestCorruptStagedRecordIsDetected(t *testing.T) {
	src := clientBatch(t, compression.None, clientRecord{Key: "key", Value: "value"})
	b, _, err := Stage(nil, src, plan())
	if err != nil {
		t.Fatal(err)
	}
	entries, _ := staged(t, b)
	rec := b[entries[0].At : entries[0].At+entries[0].Length]
	for i := range rec {
		for _, flip := range []byte{1, 0x80} {
			bad := bytes.Clone(rec)
			bad[i] ^= flip
			if _, err := CheckRecord(bad); !errors.Is(err, ErrBadDecision) {
				t.Fatalf("byte %d flipped by %#x: err = %v", i, flip, err)
			}
		}
		if _, err := CheckRecord(rec[:i]); !errors.Is(err, ErrBadDecision) {
			t.Fatalf("cut at %d: err = %v", i, err)
		}
	}
}

func TestNewerDecisionVersionIsRejected(t *testing.T) {
	rec := Decision{}.append([]byte{0, 0}, 1)
	rec[len(rec)-decisionBytes] = 8
	_, err := decisionOf(rec)
	if !errors.Is(err, ErrBadDecision) || !strings.Contains(err.Error(), "version 8") {
		t.Fatalf("err = %v", err)
	}
}

func FuzzDecision(f *testing.F) {
	rec := Decision{Flags: FlagControl, Due: testNow, Appended: testNow, Timestamp: 5}.append(
		[]byte{0, 0, 0, 0, 1, 1, 2}, 1)
	f.Add(rec)
	f.Fuzz(func(t *testing.T, p []byte) {
		d, err := decisionOf(p)
		if err != nil {
			if !errors.Is(err, ErrBadDecision) {
				t.Fatalf("err = %v", err)
			}
			return
		}
		again := d.append(bytes.Clone(p[:len(p)-decisionHeaderBytes]), 0)
		if !bytes.Equal(again[:len(again)-4], p[:len(p)-4]) {
			t.Fatalf("%x was read as %+v, which is written as %x", p, d, again)
		}
		if _, err := CheckRecord(p); err == nil {
			n, at := binary.Varint(p)
			if int(n) != len(p)-at {
				t.Fatalf("accepted length %d for %d bytes", n, len(p))
			}
		}
	})
}

func BenchmarkStage(b *testing.B) {
	for _, c := range []compression.Codec{compression.None, compression.Lz4, compression.Zstd} {
		b.Run(c.String(), func(b *testing.B) {
			var records []clientRecord
			for range 1000 {
				records = append(records, clientRecord{
					Value:   strings.Repeat("x", 100),
					Headers: []batch.Header{tsHeader(testNow + 60_000)},
				})
			}
			src := clientBatch(b, c, records...)
			var buf []byte
			b.ReportAllocs()
			for b.Loop() {
				out, _, err := Stage(buf[:0], src, plan())
				if err != nil {
					b.Fatal(err)
				}
				buf = out
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/1000, "ns/record")
		})
	}
}
