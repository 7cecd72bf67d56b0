package batch

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// sentHeaders converts name=value to a header, and a bare name to a null header. A leading "-" stands for
// "chronos-schedule-".
func sentHeaders(texts string) (all []Header) {
	for text := range strings.FieldsSeq(texts) {
		name, value, hasValue := strings.Cut(text, "=")
		if strings.HasPrefix(name, "-") {
			name = controlPrefix + name[1:]
		}
		h := Header{Key: name}
		if hasValue {
			h.Value = []byte(value)
		}
		all = append(all, h)
	}
	return all
}

func TestNullHeadersAreAbsent(t *testing.T) {
	names := ControlNames{Ts: "due-at"}
	nulls := []string{"due-at", "Chronos_Deliver_At", "CHRONOS.MESSAGE.ID", "-ts -id"}
	var each []string
	for _, name := range controlHeaders {
		if name != HeaderScheduleCancel {
			nulls, each = append(nulls, name, name+" "+name), append(each, name)
		}
	}
	for _, null := range append(nulls, strings.Join(each, " ")) {
		for _, rest := range []string{
			"", "-ts=1767225600000", "-delay=5s -id=a", "-cancel=a", "-cron=@daily -count=2", "chronos-message-id=m",
		} {
			want, wantPresent, _ := controlOf(t, names, sentHeaders(rest)...)
			for _, all := range []string{null + " " + rest, rest + " " + null} {
				got, present, err := controlOf(t, names, sentHeaders(all)...)
				got.nulls = 0
				if err != nil || present != wantPresent || !reflect.DeepEqual(got, want) {
					t.Errorf("%s: %+v, %v, %v; want %+v", all, got, present, err, want)
				}
			}
		}
	}
}

func TestNullCancelIsRejected(t *testing.T) {
	for _, all := range []string{
		"-cancel", "Chronos_Schedule_Cancel a=b", "-cancel -id", "-cancel -id=a", "-cancel chronos-message-id=m",
		"-ts -id -cancel", "-delay=5s -cancel", "-cancel -every=1h", "-cancel -cancel=a",
	} {
		_, _, err := controlOf(t, ControlNames{}, sentHeaders(all)...)
		if refusal, ok := errors.AsType[*ControlError](err); !ok || foldName(refusal.Header) != HeaderScheduleCancel {
			t.Errorf("%s: %v; want a refusal", all, err)
		}
	}
}

func TestOnlyKnownNullHeadersAreAbsent(t *testing.T) {
	for _, name := range controlHeaders {
		checkRejected(t, name, "", "has no value")
	}
	checkRejected(t, HeaderScheduleTs, "null", "header.converter")
	checkRejected(t, HeaderScheduleDelay, "null", "header.converter")
	if _, _, err := controlOf(t, ControlNames{}, sentHeaders("chronos-shedule-ts")...); err == nil {
		t.Error("a misspelled null header is accepted")
	}
}

func TestNullJobHeadersAreAbsent(t *testing.T) {
	r := recordWith(t, "chronos-job-name=a chronos-job-deadline=7 chronos-job-overlap=skip chronos-position=1.2.3 "+
		"chronos-job-name chronos-job-deadline chronos-job-overlap chronos-position")
	want := JobOptions{
		Name: []byte("a"), Position: []byte("1.2.3"), Series: []byte("1.2"), Deadline: 7, Overlap: OverlapSkip,
	}
	if got := ReadJobOptions(r); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestFinerTimes(t *testing.T) {
	const at = 1_767_225_600_000
	for text, want := range map[string]UnixMs{
		"1767225600000000":            at, // Debezium: timestamp
		"1767225600000001":            at + 1,
		`"1767225600000999"`:          at + 1,
		"1767225600000000000":         at,
		"1767225600000000001":         at + 1,
		bigEndian(at * 1000):          at,
		bigEndian(at*1_000_000 + 1):   at + 1,
		"1000000000000000":            1_000_000_000_000,
		"9999999999999999":            10_000_000_000_000,
		"999999999999999":             999_999_999_999_999, // These digits have always been milliseconds.
		"2026-01-01T00:00:00.000000Z": at,                  // Debezium: timestamptz
		"2026-01-01 00:00:00.000Z":    at,                  // Flink's JSON format: TIMESTAMP_LTZ
	} {
		for _, name := range []string{HeaderScheduleTs, HeaderScheduleExpireTs, HeaderScheduleUntil} {
			all := []Header{{name, []byte(text)}}
			if name == HeaderScheduleUntil {
				all = append(all, sentHeaders("-every=1h")...)
			}
			if c, _, err := controlOf(t, ControlNames{}, all...); err != nil || c.Due+c.Expire+c.Until != want {
				t.Errorf("%s: %q: %+v, %v; want %d", name, text, c, err, want)
			}
		}
		if got, err := timetext.ParseTime(text); err != nil || got != want {
			t.Errorf("%q as a text: %d, %v", text, got, err)
		}
	}
	for _, text := range []string{
		"10000000000000000", "999999999999999999", "9000000000000000000", "9223372036854775808",
		"639028224000000000",  // .NET's ticks
		"134116992000000000",  // a Windows file time
		"9223372036825200000", // Debezium: infinity
		bigEndian(math.MaxInt64),
	} {
		checkRejected(t, HeaderScheduleTs, text, "is not plausible as microseconds or nanoseconds")
	}
}

func TestNegativeDelays(t *testing.T) {
	for _, text := range []string{
		"-1", "-1500", `"-1500"`, " -5s\n", "-1m30.5s", "-5 min", "-999999999999", bigEndian(-5),
		"-PT5S", "PT-5S", "PT-1M-30S", "PT-0.5S", // Java
		"P0Y0M0DT0H-1M-30S", "P0Y0M-1DT0H0M0S", // Debezium
		"-1 day, 23:59:55",  // Python
		"-00:00:05",         // .NET
		"-1 days -02:00:00", // PostgreSQL
	} {
		c, _, err := controlOf(t, ControlNames{}, Header{HeaderScheduleDelay, []byte(text)})
		if err != nil || !c.HasDelay || c.DueAt(1000) != 1000 {
			t.Errorf("%q: %+v, %v", text, c, err)
		}
		if d, err := timetext.ParseDueDelay(text); d != 0 || err != nil && !lacksUnit(text, err) {
			t.Errorf("%q as a text: %v, %v", text, d, err)
		}
		if _, err := timetext.ParseDelay(text); err == nil {
			t.Errorf("%q is accepted as a length of time", text)
		}
		checkRejected(t, HeaderScheduleJitter, text, "")
		checkRejected(t, HeaderScheduleEvery, text, "")
	}
	for _, text := range []string{
		"-", "--5s", "-soon", "-1.5", "PT1H-5M", "-PT-5S", "P-1M",
		"-1767225600000", bigEndian(-1_767_225_600_000), // an unset time minus now
		bigEndian(math.MinInt64),
	} {
		checkRejected(t, HeaderScheduleDelay, text, "is malformed, or too far below zero")
	}
	checkRejected(t, HeaderScheduleDelay, "1 day -02:00:00", "is not a duration")
}

func batchWith(t *testing.T, records ...string) Batch {
	t.Helper()
	builder := NewBuilder(BuilderOptions{}.NoProducer())
	for _, texts := range records {
		if err := builder.Append(RecordFields{Headers: sentHeaders(texts)}); err != nil {
			t.Fatal(err)
		}
	}
	b, err := builder.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func recordWith(t *testing.T, texts string) Record {
	t.Helper()
	r, _, err := ParseRecord(batchWith(t, texts).Records())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestNormalize(t *testing.T) {
	names := ControlNames{Ts: "due-at"}
	for sent, want := range map[string]string{
		"a -ts -delay b= -id=x chronos-message-id":            "a b= -id=x",
		"due-at=1767225600000001 -id":                         "due-at=1767225600001",
		"CHRONOS_DELAY=-5s -every=1h -until=1767225600000000": "CHRONOS_DELAY=0 -every=1h -until=1767225600000",
		"-expire-ts=1767225600000000000 -delay=1m":            "-expire-ts=1767225600000 -delay=1m",
	} {
		r := recordWith(t, sent)
		c, _, err := ParseControl(r, names)
		if got := c.Normalize(r.Headers, names); err != nil || !reflect.DeepEqual(got, recordWith(t, want).Headers) {
			t.Errorf("%s: %d headers %q, %v; want %s", sent, got.Count, got.Bytes, err, want)
		}
	}
}

func TestAcceptedBatchHasNoNullMessageID(t *testing.T) {
	const id = HeaderMessageID
	accepted := fmt.Sprintf(" %s=%s", HeaderMessageAccepted, digestOf([]byte("m")).append(nil))
	sent := []string{id, "a Chronos_Message_Id -ts", id + " " + id + "=m", id + "=m " + id + accepted, id + "=m"}
	want := []string{"", "a -ts", id + "=m" + accepted, id + "=m" + accepted, id + "=m" + accepted}
	out, _, err := AcceptMessageIDs(batchWith(t, sent...), AcceptOptions{})
	if err != nil {
		t.Fatal(err)
	}
	stored, err := readAll(out, 0)
	if err != nil || len(stored) != len(want) {
		t.Fatal(len(stored), err)
	}
	for i, r := range stored {
		_, isOwn := r.OwnMessageID()
		if !slices.Equal(r.Headers.Bytes, recordWith(t, want[i]).Headers.Bytes) || isOwn != (i == 2 || i == 4) {
			t.Errorf("%s is stored as %q, with its own ID: %v", sent[i], r.Headers.Bytes, isOwn)
		}
	}
}
