package failuretag

import (
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/ledger"
)

// TestEncoding pins the bytes, because workers and brokers are upgraded separately.
func TestEncoding(t *testing.T) {
	for delay, want := range map[time.Duration]string{
		-time.Second: "\x00\x00\x00\x00", time.Nanosecond: "\x00\x00\x00\x01",
		258 * time.Millisecond: "\x00\x00\x01\x02", 72 * time.Hour: "\x0f\x73\x14\x00",
	} {
		var tags kmsg.Tags
		Set(&tags, ledger.Failure{Reason: "why", RetryAfter: delay})
		if got := string(tags.AppendEach(nil)); got != "\xc8\x86\x01\x07"+want+"why" {
			t.Errorf("%v is encoded as %q", delay, got)
		}
	}
}

func TestGet(t *testing.T) {
	const noDelay = "\x00\x00\x00\x00"
	long := strings.Repeat("x", ledger.FailureBytesMax-1)
	for value, want := range map[string]*ledger.Failure{
		"":                          nil,
		"\x00\x00\x01":              nil,
		noDelay:                     {},
		"\x00\x00\x03\xe8größe\n2":  {Reason: "größe\n2", RetryAfter: time.Second},
		"\xff\xff\xff\xff":          {RetryAfter: math.MaxUint32 * time.Millisecond},
		noDelay + "a\xffb\xc3":      {Reason: "a?b?"},
		noDelay + long + "é" + long: {Reason: long[:512] + "\n…\n" + long[:1531]},
	} {
		var tags kmsg.Tags
		frame := []byte(value)
		tags.Set(number, frame)
		tags.Set(number+1, []byte("another tag"))
		got := Get(&tags)
		clear(frame) // The server reuses a request's frame.
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%q gives %+v, want %+v", value, got, want)
		}
	}
}

func TestLongDelays(t *testing.T) {
	const longestShort = math.MaxUint32 * time.Millisecond
	for _, delay := range []time.Duration{longestShort, longestShort + time.Millisecond, math.MaxInt64} {
		var tags kmsg.Tags
		Set(&tags, ledger.Failure{RetryAfter: delay})
		if got := Get(&tags).RetryAfter; got != min(delay, ledger.RetryAfterMax) {
			t.Errorf("%v is read as %v", delay, got)
		}
	}
	var tags kmsg.Tags
	Set(&tags, ledger.Failure{RetryAfter: ledger.RetryAfterMax})
	got := string(tags.AppendEach(nil))
	if !strings.Contains(got, "\xc8\x86\x01\x04\xff\xff\xff\xff") ||
		!strings.Contains(got, "\xcb\x86\x01\x08\x00\x00\x00\x49\x6c\xeb\xb8\x00") {
		t.Errorf("the longest delay is encoded as %q", got)
	}
	tags.Set(longNumber, []byte(strings.Repeat("\xff", longBytes)))
	if got := Get(&tags).RetryAfter; got != ledger.RetryAfterMax {
		t.Errorf("the largest value is read as %v", got)
	}
}

func TestSparedReleases(t *testing.T) {
	for want, f := range map[string]ledger.Failure{"\x01": {IsPutOff: true}, "\x02": {IsInterrupted: true}} {
		var tags kmsg.Tags
		Set(&tags, f)
		if got := string(tags.AppendEach(nil)); len(got) != 13 || !strings.Contains(got, "\xca\x86\x01\x01"+want) ||
			!strings.Contains(got, "\xc8\x86\x01\x04\x00\x00\x00\x00") || *Get(&tags) != f {
			t.Errorf("%+v is encoded as %q, and read as %+v", f, got, Get(&tags))
		}
	}
}

func TestGetWithoutTagsAllocatesNothing(t *testing.T) {
	var tags kmsg.Tags
	if n := testing.AllocsPerRun(10, func() { Get(&tags) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
