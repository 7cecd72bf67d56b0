package batch

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/compression"
)

func controlHeader(name string) []kmsg.Header {
	return []kmsg.Header{
		{Key: "a", Value: []byte("1")}, {Key: name, Value: []byte("2")}, {Key: "z"},
	}
}

func TestWalkControlFindsHeaders(t *testing.T) {
	for _, c := range []struct {
		name string
		want bool
	}{
		{HeaderScheduleTs, true},
		{HeaderScheduleDelay, true},
		{HeaderScheduleCancel, true},
		{"chronos-schedule-", true},
		{"chronos-schedule-nonsense", true},
		{HeaderMessageID, true},
		{"chronos-message-idx", false},
		{"chronos-message-i", false},
		{"chronos-schedule", true},
		{"Chronos-Schedule-Ts", true},
		{"CHRONOS_SCHEDULE.TS", true},
		{"chronos-scheduled-delay", false},
		{"xchronos-schedule-ts", false},
		{HeaderScheduledFor, false},
		{HeaderCreatedAt, false},
		{HeaderPosition, false},
		{"c", false},
		{"", false},
		{"due-at", false},
	} {
		rs := append(twoRecords(),
			kafkaRecord{ts: -3, headers: controlHeader(c.name)}, kafkaRecord{})
		for _, codec := range allCodecs {
			b, err := Recompress(makeKafka(rs, nil), codec, 0, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			got, err := walk(b, 1<<20)
			if err != nil {
				t.Fatalf("%q in %s: %v", c.name, codec, err)
			}
			want := ControlSummary{
				Records: 4, Bytes: got.Bytes, NullKeys: 3,
				Largest: got.Largest, LargestAt: got.LargestAt, // checked by TestWalkAgreesWithReader
				MinTimestamp: 1_767_225_599_997, MaxTimestamp: 1_767_225_600_007,
				Misspelled: got.Misspelled, // checked by TestNameGuesses
			}
			if c.want {
				want.Control, want.Schedules = 1, 1
			}
			if c.name == HeaderMessageID {
				want.Schedules, want.MessageIDs = 0, 1
			}
			switch c.name {
			case HeaderScheduleID:
				want.ScheduleIDs = 1
			case HeaderScheduleCancel:
				want.Cancels = 1
			}
			if got != want {
				t.Errorf("%q in %s:\ngot  %+v\nwant %+v", c.name, codec, got, want)
			}
		}
	}
}

func TestWalkUsesTheTopicsOwnHeader(t *testing.T) {
	rs := []kafkaRecord{{}, {headers: controlHeader("due-at")}}
	b := makeKafka(rs, nil)
	for _, c := range []struct {
		names ControlNames
		want  int
	}{
		{ControlNames{}, 0},
		{ControlNames{Ts: "due-at"}, 1},
		{ControlNames{Ts: "due-a"}, 0},
		{ControlNames{Ts: "c"}, 0},
	} {
		if got, err := walkBy(c.names, b, 0); err != nil || got.Control != c.want {
			t.Errorf("%+v: %d control records, %v; want %d", c.names, got.Control, err, c.want)
		}
	}
}

// A control header that the topic has disabled is treated as a plain header.
func TestWalkIgnoresDisabledHeaders(t *testing.T) {
	own := controlHeader("due-at")
	ts, id := controlHeader(HeaderScheduleTs), controlHeader(HeaderMessageID)
	b := makeKafka([]kafkaRecord{
		{headers: append(slices.Clone(id), ts...)}, {headers: id}, {headers: own}, {},
	}, nil)
	for _, c := range []struct {
		names                          ControlNames
		control, schedules, messageIDs int
	}{
		{ControlNames{Ts: "due-at"}, 3, 2, 2},
		{ControlNames{Ts: "due-at", NoSchedules: true}, 2, 0, 2},
		{ControlNames{Ts: "due-at", NoMessageIDs: true}, 2, 2, 0},
		{ControlNames{Ts: "due-at", NoSchedules: true, NoMessageIDs: true}, 0, 0, 0},
	} {
		got, err := walkBy(c.names, b, 0)
		if err != nil || got.Control != c.control || got.Schedules != c.schedules ||
			got.MessageIDs != c.messageIDs {
			t.Errorf("%+v: %+v, %v", c.names, got, err)
		}
		r, err := NewReader(b, 0)
		if err != nil {
			t.Fatal(err)
		}
		rec, _, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		control, present, err := ParseControl(rec, c.names)
		if err != nil && !c.names.NoSchedules { // The test's header value is not a valid time.
			continue
		}
		if err != nil || present != (c.control > 0) || control.Schedules() ||
			(control.MessageID != nil) != (c.messageIDs > 0) {
			t.Errorf("%+v: parsed as %+v, %v, %v", c.names, control, present, err)
		}
	}
}

func TestWalkIgnoresHeaderNamesInValues(t *testing.T) {
	inner := appendKafkaRecord(nil, kafkaRecord{headers: controlHeader(HeaderScheduleTs)}, 0)
	rs := []kafkaRecord{{
		key: inner, value: inner,
		headers: []kmsg.Header{
			{Key: "c", Value: inner}, {Key: "c" + HeaderScheduleTs, Value: inner},
		},
	}}
	if got, err := walk(makeKafka(rs, nil), 0); err != nil || got.Control != 0 {
		t.Errorf("%d control records, %v", got.Control, err)
	}
}

// brokenRecords returns malformed record sections, each with the index of the bad record (or -1)
// and a part of the expected error.
func brokenRecords() []struct {
	name    string
	count   int
	records []byte
	index   int
	text    string
} {
	ok := func(delta int32) []byte {
		return appendKafkaRecord(nil, kafkaRecord{key: []byte("k"), value: []byte("v")}, delta)
	}
	cat := func(ps ...[]byte) []byte { return bytes.Join(ps, nil) }
	rec := func(body ...byte) []byte { return append(appendVarint(nil, int32(len(body))), body...) }
	return []struct {
		name    string
		count   int
		records []byte
		index   int
		text    string
	}{
		{"one record less", 3, cat(ok(0), ok(1)), 2, "length"},
		{"one record more", 1, cat(ok(0), ok(1)), -1, "follow"},
		{"a byte behind", 2, cat(ok(0), ok(1), []byte{0}), -1, "1 bytes follow"},
		{"no records at all", 1, nil, 0, "length"},
		{"offset delta repeated", 2, cat(ok(0), ok(0)), 1, "offset delta is 0, not 1"},
		{"offset delta skipped", 2, cat(ok(0), ok(2)), 1, "offset delta is 2, not 1"},
		{"offset delta from 1", 1, ok(1), 0, "offset delta is 1, not 0"},
		{"offset delta negative", 1, ok(-1), 0, "offset delta is -1, not 0"},
		{"record length negative", 1, []byte{1}, 0, "length is -1"},
		{"record length beyond the end", 1, []byte{100, 0, 0}, 0, "length is 50, 2 bytes are left"},
		{"record length tiny", 1, []byte{2, 0}, 0, "length is 1"},
		{
			"record length of 6 bytes", 1,
			[]byte{0x8c, 0x80, 0x80, 0x80, 0x80, 0, 0, 0, 0, 1, 1, 0},
			0, "varint",
		},
		{"record length of 33 bits", 1, []byte{0xff, 0xff, 0xff, 0xff, 0x1f}, 0, "varint"},
		{
			"timestamp of 11 bytes", 1,
			rec(0, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0, 0, 1, 1, 0), 0,
			"timestamp",
		},
		{
			"timestamp of 65 bits", 1,
			rec(0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2, 0, 1, 1, 0), 0,
			"timestamp",
		},
		{"timestamp cut", 1, rec(0, 0x80, 0x80, 0x80, 0x80, 0x80), 0, "timestamp"},
		{"offset cut", 1, rec(0, 0, 0x80, 0x80, 0x80, 0x80), 0, "offset"},
		{"offset missing", 1, rec(0, 0x80, 0x80, 0x80, 0x80, 0), 0, "offset"},
		{"key length -2", 1, rec(0, 0, 0, 3, 1, 0), 0, "key"},
		{"key beyond the end", 1, rec(0, 0, 0, 8, 1, 0), 0, "key"},
		{"key to the end", 1, rec(0, 0, 0, 4, 1, 0), 0, "value"},
		{"key length huge", 1, rec(0, 0, 0, 0xfe, 0xff, 0xff, 0xff, 0x0f), 0, "key"},
		{"value length -2", 1, rec(0, 0, 0, 1, 3, 0), 0, "value"},
		{"value beyond the end", 1, rec(0, 0, 0, 1, 4, 0), 0, "value"},
		{"value to the end", 1, rec(0, 0, 0, 1, 2, 0), 0, "header count"},
		{"headers negative", 1, rec(0, 0, 0, 1, 1, 1), 0, "-1 headers"},
		{"headers claimed", 1, rec(0, 0, 0, 1, 1, 2), 0, "1 headers in 0 bytes"},
		{"headers claimed in half", 1, rec(0, 0, 0, 1, 1, 4, 0, 1, 0), 0, "2 headers in 3 bytes"},
		{
			"headers huge", 1, rec(0, 0, 0, 1, 1, 0xfe, 0xff, 0xff, 0xff, 0x0f), 0,
			"2147483647 headers",
		},
		{"header name negative", 1, rec(0, 0, 0, 1, 1, 2, 1, 1), 0, "header 0 of 1"},
		{"header name beyond", 1, rec(0, 0, 0, 1, 1, 2, 8, 'a', 'b'), 0, "header 0 of 1"},
		{"header name to the end", 1, rec(0, 0, 0, 1, 1, 2, 2, 'a'), 0, "header 0 of 1"},
		{"header value -2", 1, rec(0, 0, 0, 1, 1, 2, 0, 3), 0, "header 0 of 1"},
		{"header value beyond", 1, rec(0, 0, 0, 1, 1, 2, 0, 2), 0, "header 0 of 1"},
		{"bytes behind no headers", 1, rec(0, 0, 0, 1, 1, 0, 0), 0, "1 bytes follow its headers"},
		{
			"bytes behind a header", 1, rec(0, 0, 0, 1, 1, 2, 0, 1, 0), 0,
			"1 bytes follow its headers",
		},
		{"second record broken", 2, cat(ok(0), rec(0, 0, 2, 3, 1, 0)), 1, "key"},
	}
}

func TestWalkControlRefusesBrokenFraming(t *testing.T) {
	for _, c := range brokenRecords() {
		b := makeKafka(nil, func(rb *kmsg.RecordBatch) {
			rb.Records = c.records
			rb.NumRecords, rb.LastOffsetDelta = int32(c.count), int32(c.count-1)
		})
		if err := CheckFromClient(b, 0); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		_, err := walk(b, 0)
		checkBroken(t, c.name+": walk", err, c.index, c.text)
		if strings.HasPrefix(c.name, "offset delta") {
			continue // A Reader allows gaps.
		}
		_, err = readAll(b, 0)
		checkBroken(t, c.name+": read", err, c.index, c.text)
	}
}

func checkBroken(t *testing.T, name string, err error, index int, text string) {
	t.Helper()
	got := -1
	if re := (*RecordError)(nil); errors.As(err, &re) {
		got = re.Index
	}
	if !errors.Is(err, ErrInvalid) || got != index || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: %v (record %d), want record %d and %q", name, err, got, index, text)
	}
}

// readAll reads every record of b with a Reader.
func readAll(b Batch, limit int) ([]Record, error) {
	r, err := NewReader(b, limit)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	var out []Record
	for {
		rec, ok, err := r.Next()
		if err != nil || !ok {
			return out, err
		}
		rec.Key, rec.Value = bytes.Clone(rec.Key), bytes.Clone(rec.Value)
		rec.Headers.Bytes = bytes.Clone(rec.Headers.Bytes)
		out = append(out, rec)
	}
}

// TestWalkAgreesWithReader changes random bytes. Walk must accept exactly the batches that
// Reader.Next accepts and that have consecutive offsets.
func TestWalkAgreesWithReader(t *testing.T) {
	seed := seeds.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	accepted, refused := 0, 0
	for range 20_000 {
		b := randomBatch(rng)
		for range rng.IntN(3) {
			records := b.Records()
			records[rng.IntN(len(records))] = byte(rng.Uint32())
		}
		if agree(t, b) {
			accepted++
		} else {
			refused++
		}
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	if accepted < 1000 || refused < 1000 {
		t.Errorf("seed %d: only %d accepted and %d refused", seed, accepted, refused)
	}
}

// agree compares Reader.Walk with a Reader and reports whether they accept b.
func agree(t *testing.T, b Batch) bool {
	t.Helper()
	sum, walkErr := walk(b, 1<<20)
	recs, readErr := readAll(b, 1<<20)
	want := ControlSummary{
		Records: len(recs), Bytes: sum.Bytes, Misspelled: sum.Misspelled,
	}
	for i, r := range recs {
		if int(r.OffsetDelta) != i && readErr == nil {
			readErr = fmt.Errorf("record %d has offset delta %d", i, r.OffsetDelta)
		}
		if ts := b.BaseTimestamp() + UnixMs(r.TimestampDelta); readErr == nil &&
			(ts < b.BaseTimestamp()) != (r.TimestampDelta < 0) {
			readErr = fmt.Errorf("record %d has a timestamp that wraps around", i)
		}
		addToSummary(&want, b, i, r)
	}
	want.Largest, want.LargestAt = largestOf(b)
	if (walkErr == nil) != (readErr == nil) {
		t.Errorf("walk says %v, reader says %v, of %x", walkErr, readErr, []byte(b))
	}
	if walkErr == nil && sum != want {
		t.Errorf("walk of %x\ngot  %+v\nwant %+v", []byte(b), sum, want)
	}
	return walkErr == nil
}

// largestOf returns the size and the index of the largest record, by the Reader.
func largestOf(b Batch) (size, at int) {
	r, err := NewReader(b, 1<<20)
	if err != nil {
		return 0, 0
	}
	defer r.Close()
	for {
		_, ok, err := r.Next()
		if !ok || err != nil {
			return size, at
		}
		if body, _, err := recordBody(r.Raw(), 0); err == nil && len(body) > size {
			size, at = len(body), r.Index()
		}
	}
}

// addToSummary is a naive implementation of Walk for one record.
func addToSummary(s *ControlSummary, b Batch, i int, r Record) {
	ts := b.BaseTimestamp() + UnixMs(r.TimestampDelta)
	if i == 0 {
		s.MinTimestamp, s.MaxTimestamp = ts, ts
	}
	s.MinTimestamp, s.MaxTimestamp = min(s.MinTimestamp, ts), max(s.MaxTimestamp, ts)
	if r.Key == nil {
		s.NullKeys++
	}
	schedules, messageIDs := 0, 0
	accepted, last := map[string]bool{}, ""
	_ = r.EachHeader(func(k, v []byte) bool {
		for v = bytes.Trim(v, `"`); IsAcceptedHeader(k) && len(v) >= 12; v = v[12:] {
			if strings.Trim(string(v[:12]), "abcdefghijklmnop") != "" {
				break
			}
			last = string(v[:12])
			accepted[last] = true
		}
		return true
	})
	_ = r.EachHeader(func(k, v []byte) bool {
		digest := string(digestOf(v).append(nil))
		isCopy := accepted[digest] || len(accepted) > digestsMax
		switch kind, _ := classify(k); {
		case v == nil && kind != 0 && kind != kindCancel:
		case foldName(string(k)) == "chronos-message-id":
			if isCopy && (r.Attributes&attrAccepted == 0 || digest != last) {
				break
			}
			messageIDs = 1
		case IsControlHeader(k):
			schedules = 1
			switch foldName(string(k)) {
			case HeaderScheduleID:
				s.ScheduleIDs++
			case HeaderScheduleCancel:
				s.Cancels++
			}
		}
		return true
	})
	s.Schedules += schedules
	s.MessageIDs += messageIDs
	if schedules+messageIDs > 0 {
		s.Control++
	}
}

// randomBatch returns a small valid batch.
func randomBatch(rng *rand.Rand) Batch {
	some := func() []byte {
		if rng.IntN(4) == 0 {
			return nil
		}
		return make([]byte, rng.IntN(3)*rng.IntN(100))
	}
	var rs []kafkaRecord
	for range 1 + rng.IntN(4) {
		r := kafkaRecord{key: some(), value: some(), ts: int64(rng.IntN(1<<20)) >> rng.IntN(20)}
		for range rng.IntN(3) {
			name := []string{"", "h", "chronos", HeaderScheduleTs, HeaderMessageID}[rng.IntN(5)]
			r.headers = append(r.headers, kmsg.Header{Key: name, Value: some()})
		}
		rs = append(rs, r)
	}
	return makeKafka(rs, nil)
}

func TestWalkRefusesTimestampsThatWrap(t *testing.T) {
	for _, c := range []struct {
		base, first, second int64
		ok                  bool
	}{
		{0, -1 << 63, 1<<63 - 1, true},
		{1, 0, 1<<63 - 2, true},
		{1, 0, 1<<63 - 1, false},
		{-1, -1<<63 + 1, 0, true},
		{-1, -1 << 63, 0, false},
		{1<<63 - 1, 0, 1, false},
	} {
		rs := []kafkaRecord{{ts: c.first}, {ts: c.second}}
		b := makeKafka(rs, func(rb *kmsg.RecordBatch) { rb.FirstTimestamp = c.base })
		sum, err := walk(b, 0)
		if (err == nil) != c.ok || err != nil && !errors.Is(err, ErrInvalid) {
			t.Errorf("%+v: %v", c, err)
		}
		if err == nil && (sum.MinTimestamp != UnixMs(c.base+c.first) ||
			sum.MaxTimestamp != UnixMs(c.base+c.second)) {
			t.Errorf("%+v: %d to %d", c, sum.MinTimestamp, sum.MaxTimestamp)
		}
	}
}

func TestWalkAllocatesNothing(t *testing.T) {
	for _, c := range []compression.Codec{compression.None, compression.Snappy, compression.Lz4} {
		b := makeBatch(t, c, 100, 100, 2)
		got := testing.AllocsPerRun(100, func() {
			if _, err := walk(b, 1<<20); err != nil {
				t.Fatal(err)
			}
		})
		if got >= 1 && !invariant.Enabled { // Under the race detector, sync.Pool drops items at random.
			t.Errorf("%s: %v allocations", c, got)
		}
	}
}

// walk opens a batch and walks it.
func walk(b Batch, limit int) (ControlSummary, error) { return walkBy(ControlNames{}, b, limit) }

// walkBy is walk for a topic with control headers of its own.
func walkBy(names ControlNames, b Batch, limit int) (ControlSummary, error) {
	var r Reader
	if err := r.Reset(b, limit); err != nil {
		return ControlSummary{}, err
	}
	defer r.Close()
	return r.Walk(names, 0)
}
