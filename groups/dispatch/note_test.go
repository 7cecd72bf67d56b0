package dispatch

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

func wholeText(e *ledger.Event) string { return e.Text }

func FuzzNote(f *testing.F) {
	// This value is stored, so the test pins its bytes.
	const stored = "\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x02\x06" +
		"\x08\x00\x02\x01\x02\xd0\x0f\x00\x04no" + "\x0a\x00\x04\x0a\x00\x01\x00\x01"
	by := author{1, 2, 3}
	events := []event{
		{by, ledger.Event{First: 64, Last: 65, At: 1000, Text: "no", Attempt: 1, Kind: ledger.EventReleased}},
		{by, ledger.Event{First: 70, Last: 70, At: 999, Text: "no", Attempt: 2, Kind: ledger.EventRejected}},
	}
	if got := appendNotes(nil, 65, events, wholeText); len(got) != 1 || string(got[0].Data) != stored {
		f.Fatalf("the notes are %+v", got)
	}
	f.Add([]byte(stored))
	f.Add([]byte(stored[:len(stored)-1]))
	f.Fuzz(func(t *testing.T, data []byte) {
		first, err := readNote(nil, 65, data)
		if string(data) == stored && (err != nil || !slices.Equal(first, events)) {
			t.Fatalf("got %+v, %v", first, err)
		}
		var second []event
		for _, n := range appendNotes(nil, 65, first, wholeText) {
			second, _ = readNote(second, 65, n.Data) // An error shows as a difference.
		}
		if !slices.Equal(first, second) {
			t.Fatalf("%+v became %+v", first, second)
		}
	})
}

func TestDeadLetterKeepsItsReasonInAStorm(t *testing.T) {
	d := New(Options{Clock: stoppedClock{}})
	d.journal.spend(reasonBurst, 0)
	text := strings.Repeat("x", ledger.FailureBytesMax)
	d.journal.add(share.Partition{}, source{}, author{}, []ledger.Event{
		{Text: text, Kind: ledger.EventReleased}, {Text: text, Kind: ledger.EventRejected, IsForLetter: true},
	}, true, false)
	got, err := readNote(nil, 1, d.encode(d.journal.next(share.Partition{}, nil))[0].Data)
	if err != nil || got[0].Text != text[:60]+"…"+text[len(text)-60:] || got[1].Text != text {
		t.Errorf("got %+v, %v", got, err)
	}
}

// BenchmarkAcceptance measures the leader's work for each job, from its acquisition to its encoded note. Workers
// accept the jobs in batches, or one at a time.
func BenchmarkAcceptance(b *testing.B) {
	for _, size := range []batch.Offset{500, 1} {
		for _, hasID := range []bool{false, true} {
			b.Run(fmt.Sprintf("batch=%d/id=%t", size, hasID), func(b *testing.B) { benchmarkAcceptance(b, size, hasID) })
		}
	}
}

func benchmarkAcceptance(b *testing.B, size batch.Offset, hasID bool) {
	d, at, bytes := New(Options{Clock: stoppedClock{}}), ledger.Moment{Now: 1 << 40}, 0
	l := ledger.New(&share.Grant{}, 0, ledger.Rules{Lock: time.Minute, DeliveryLimit: 5, LocksMax: 2000}, at)
	for b.Loop() {
		first, last := l.Next(), l.Next()+size-1
		o := ledger.Offer{From: first, End: last + 1, Runs: []ledger.Run{{First: first, Last: last, IsAnonymous: !hasID}}}
		l.Send(1, l.Acquire(nil, &ledger.Demand{Owner: 1, Records: int(size)}, o, at), at)
		acks := []ledger.Ack{{First: first, Last: last, Types: []ledger.AckType{ledger.Accept}}}
		if err := l.Acknowledge(1, acks, false, at, func(time.Duration, int) {}); err != nil {
			b.Fatal(err)
		}
		l.Change(false)
		if events := l.TakeEvents(at); len(events) > 0 {
			d.journal.add(share.Partition{}, source{}, author{}, events, true, false)
		}
		if hasID && l.Next()%500 == 0 {
			s := d.journal.next(share.Partition{}, nil)
			for _, n := range d.encode(s) {
				bytes += len(n.Data)
			}
			d.journal.finish(share.Partition{}, s, false)
		}
	}
	b.ReportMetric(float64(b.Elapsed())/float64(l.Next()), "ns/job")
	b.ReportMetric(float64(bytes)/float64(l.Next()), "B/job")
}

type stoppedClock struct{ clock.Clock }

func (stoppedClock) Read() (time.Time, time.Duration) { return time.Time{}, 0 }
