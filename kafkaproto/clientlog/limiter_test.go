package clientlog

import (
	"fmt"
	"strings"
	"testing"
)

// recorder is a limiter that captures its lines.
type recorder struct {
	*limiter
	lines []string
}

func newRecorder() *recorder {
	p := &recorder{}
	p.limiter = newLimiter(func(e Event, times int64) {
		p.lines = append(p.lines, fmt.Sprintf("%s %s %s x%d", e.ID, e.Name, e.Cause, times))
	})
	return p
}

func (p *recorder) take() string {
	defer func() { p.lines = nil }()
	return strings.Join(p.lines, "\n")
}

func refused(client, topic, cause string) Event {
	return Event{
		Message: "refused", ID: client, Name: topic, Partition: None, Record: None,
		Cause: cause,
	}
}

// TestFirstAtOnceThenCounted follows one kind of event through several periods.
func TestFirstAtOnceThenCounted(t *testing.T) {
	p := newRecorder()
	p.add(refused("shop", "orders", "record 0: bad"))
	if got, want := p.take(), "shop orders record 0: bad x1"; got != want {
		t.Fatalf("the first: %q, want %q", got, want)
	}
	for _, other := range []Event{
		refused("bank", "orders", "record 0: bad"),
		refused("shop", "payments", "record 0: bad"),
		refused("shop", "orders", "record 0: worse"),
	} {
		p.add(other)
		if !strings.HasSuffix(p.take(), "x1") {
			t.Errorf("%v was not logged although it is a new kind", other)
		}
	}
	for range 5 {
		p.add(refused("shop", "orders", "record 0: bad"))
	}
	if got := p.take(); got != "" {
		t.Fatalf("repetitions were logged immediately: %q", got)
	}
	for i := range 10 { // Only the first few numeric variants are logged immediately.
		p.add(refused("shop", "orders", fmt.Sprintf("record %d: bad", i+1)))
	}
	if got, want := p.take(), "shop orders record 1: bad x1\nshop orders record 2: bad x1"; got != want {
		t.Fatalf("variants: %q, want %q", got, want)
	}
	p.nextPeriod()
	if got, want := p.take(), "shop orders record 10: bad x13"; got != want {
		t.Fatalf("after a period: %q, want %q", got, want)
	}
	p.nextPeriod()
	p.nextPeriod()
	if got := p.take(); got != "" || len(p.kinds) != 0 {
		t.Fatalf("after silence: %q, %d kinds remembered", got, len(p.kinds))
	}
	p.add(refused("shop", "orders", "record 0: bad"))
	if got := p.take(); got == "" {
		t.Error("an event was not logged after its kind had expired")
	}
}

// Summaries of an endlessly repeated event back off to one per summaryBackoff.Max periods.
func TestSummariesBackOff(t *testing.T) {
	p := newRecorder()
	lines, events := 0, 0
	periods := 15 + 4*summaryBackoff.Max
	for range periods {
		for range 100 {
			p.add(refused("shop", "orders", "bad"))
			events++
		}
		p.nextPeriod()
		if p.take() != "" {
			lines++
		}
	}
	if lines < 5 || lines > 9 {
		t.Errorf("%d lines in %d periods", lines, periods)
	}
}

// Under a flood of kinds from many clients, lines and memory stay bounded and every event is
// counted.
func TestLimiterIsBounded(t *testing.T) {
	p := newRecorder()
	total := int64(0)
	p.write = func(_ Event, times int64) {
		p.lines = append(p.lines, "")
		total += times
	}
	const events = 5 * kindsMax
	for i := range events {
		client := fmt.Sprint("client-", i%10)
		p.add(refused(client, "t-"+strings.Repeat("x", i%211)+strings.Repeat("y", i/211), "bad"))
	}
	if len(p.lines) != linesMax || len(p.kinds) != kindsMax || len(p.byClient) > linesMax {
		t.Errorf("%d lines at once, %d kinds, %d clients", len(p.lines), len(p.kinds), len(p.byClient))
	}
	for periods := 0; len(p.kinds) > 0; periods++ {
		p.lines = nil
		p.nextPeriod()
		if len(p.lines) > linesMax {
			t.Fatalf("%d lines in one period", len(p.lines))
		}
		if periods > events {
			t.Fatal("the limiter never becomes empty")
		}
	}
	if total != events {
		t.Errorf("%d of %d events were reported", total, events)
	}
}

// A client with many different errors does not use up the lines of other clients.
func TestOneClientLeavesRoom(t *testing.T) {
	p := newRecorder()
	for i := range 2 * linesMax {
		p.add(refused("noisy", strings.Repeat("t", i+1), "bad"))
	}
	if len(p.lines) != clientLinesMax {
		t.Errorf("%d lines of one client", len(p.lines))
	}
	p.lines = nil
	p.add(refused("shop", "orders", "bad"))
	if len(p.lines) != 1 {
		t.Error("another client's event was not logged")
	}
}

func TestSanitize(t *testing.T) {
	const quotes = `chronos-schedule-delay: "5 min" is no duration`
	for _, c := range []struct {
		in       string
		bytesMax int
		want     string
	}{
		{quotes, 1000, quotes},
		{"Grüße", 1000, "Grüße"},
		{"a\nb\x1b[31m", 1000, `a\nb\x1b[31m`},
		{"\u202egpj.exe", 1000, `\u202egpj.exe`},
		{"\xff", 1000, `\xff`},
		{strings.Repeat("ä", 20), 21, strings.Repeat("ä", 10) + "..."},
	} {
		if got := Sanitize(c.in, c.bytesMax); got != c.want {
			t.Errorf("Sanitize(%q, %d) = %q, want %q", c.in, c.bytesMax, got, c.want)
		}
	}
}
