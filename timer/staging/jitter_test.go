package staging

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// withOptions returns a record with the headers chronos-schedule-NAME, given as "NAME=value;...".
func withOptions(options string) (r clientRecord) {
	for option := range strings.SplitSeq(options, ";") {
		name, value, _ := strings.Cut(option, "=")
		r.Headers = append(r.Headers, header("chronos-schedule-"+name, value))
	}
	return r
}

// Identical records must spread, whether they share a batch, a millisecond or only their due time.
func TestJitterSpreadsOverItsWindow(t *testing.T) {
	const records, buckets, due = 4000, 10, testNow + 3_600_000
	r := withOptions(fmt.Sprint("jitter=10ms;ts=", int64(due)))
	for name, c := range map[string]struct {
		perBatch int
		change   func(p *Plan)
	}{
		"one batch":       {records, func(*Plan) {}},
		"one millisecond": {1, func(p *Plan) { p.JitterSeed++ }},
		"one seed":        {1, func(p *Plan) { p.Now++ }},
	} {
		src := clientBatch(t, compression.None, slices.Repeat([]clientRecord{r}, c.perBatch)...)
		p, counts := plan(), [buckets]int{}
		for range records / c.perBatch {
			c.change(&p)
			b, _, err := Stage(nil, src, p)
			if err != nil {
				t.Fatal(err)
			}
			entries, _ := staged(t, b)
			for _, e := range entries {
				if e.Due < due || e.Due >= due+buckets {
					t.Fatalf("%s: a record is due %d ms after the start of a window of %d ms", name, e.Due-due, buckets)
				}
				counts[e.Due-due]++
			}
		}
		if slices.Min(counts[:]) < records/buckets*8/10 {
			t.Errorf("%s: the milliseconds of the window have %v records", name, counts)
		}
	}
}

func TestJitterWithinTheLimitsOfItsRecord(t *testing.T) {
	expire := func(ms UnixMs) string { return fmt.Sprint(";expire-ts=", int64(testNow+ms)) }
	p := plan()
	p.MaxDelay = time.Hour
	for options, want := range map[string]string{
		"delay=1s;jitter=1s" + expire(2000): "",
		"delay=1s;jitter=1s" + expire(1999): "expire-ts: 1900000001999 is before the end of the jitter window, 1900000002000",
		"delay=1s;jitter=1s" + expire(-1):   "", // A late retry is accepted, and expires.
		"delay=59m;jitter=1m":               "",
		"delay=59m;jitter=60001":            "jitter: asks for 1900003600001",
		"delay=61m;jitter=1m":               "delay: asks for 1900003660000",
		"jitter=0":                          "",
		"jitter=-1s":                        `jitter: "-1s" is negative`,
		"every=1m;overlap=queue":            `overlap: "queue" is not an overlap policy; write allow, wait or skip`,
		"delay=1m;overlap=allow":            "overlap: comes without a recurrence",
	} {
		_, _, err := Stage(nil, clientBatch(t, compression.None, withOptions(options)), p)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), "chronos-schedule-"+want) {
			t.Errorf("%s: %v, want %q", options, err, want)
		}
	}
}

func TestOnlyExtendedRecurrencesNeedTheNewFormat(t *testing.T) {
	for options, version := range map[string]byte{
		"delay=1m;jitter=1m":                  1,
		"id=a;jitter=1m":                      2,
		"every=1m;overlap=Allow;jitter=0":     2,
		"cron=0 0 9 ? JUL WED":                2,
		"every=1m;overlap= SKIP\n":            3,
		"every=1d;tz=Asia/Tokyo;jitter=1":     3,
		"cron=0 9 * * fril":                   3,
		`cron=0 9 LW * *;id=a;overlap="wait"`: 3,
	} {
		src := clientBatch(t, compression.None, withOptions(options))
		b, _, err := Stage(nil, src, plan())
		if err != nil {
			t.Fatal(err)
		}
		if _, decisions := staged(t, b); b[len(b)-decisionBytes] != version {
			t.Errorf("%s: version %d, want %d: %+v", options, b[len(b)-decisionBytes], version, decisions)
		}
	}
}

func TestExtendedOptionsAreDecodedOrRejected(t *testing.T) {
	want := noOptions
	want.ID, want.Recur.Every, want.Recur.Overlap = []byte("a"), time.Second, batch.OverlapSkip
	want.Recur.Jitter = Jitter{Window: time.Hour, Offset: time.Hour - time.Millisecond}
	decode := func(change func(*Recurrence)) (ScheduleOptions, error) {
		options, d := want, Decision{}
		change(&options.Recur)
		if d.setOptions(options) != nil {
			t.Fatal("the options are too long")
		}
		return d.Options()
	}
	if got, err := decode(func(*Recurrence) {}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v, want %+v", got, err, want)
	}
	for name, change := range map[string]func(*Recurrence){
		"an unknown policy":           func(r *Recurrence) { r.Overlap++ },
		"an offset beyond its window": func(r *Recurrence) { r.Jitter.Offset = r.Jitter.Window },
		"no recurrence":               func(r *Recurrence) { r.Every = 0 },
	} {
		if _, err := decode(change); !errors.Is(err, ErrBadDecision) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
