package ledger

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"
	"unsafe"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

const end = batch.Offset(1 << 40)

var rules = Rules{Lock: time.Minute, DeliveryLimit: 5, LocksMax: 2000}

// take hands out as many as it can of a partition without an end.
func take(l *Ledger, h Holder, records int) (got []Range) {
	w := Want{Holder: h, Sharers: 1, Records: records, IsExact: true}
	if s := l.Supply(&w, end); s.Records > 0 {
		got = l.Take(nil, &w, Offer{From: s.From, End: end, Runs: []Run{{s.From, end - 1, true}}}, Moment{})
	}
	l.Send(h, got, Moment{})
	return got
}

func say(l *Ledger, h Holder, first, last batch.Offset, types ...AckType) error {
	acks := []Ack{{first, last, types}}
	if err := CheckAcks(acks, true); err != nil {
		return err
	}
	return l.Acknowledge(h, acks, Moment{}, func(time.Duration, int) {})
}

// TestAMillionFailuresTakeBoundedMemory: all records fail, and wait for an hour.
func TestAMillionFailuresTakeBoundedMemory(t *testing.T) {
	r := rules
	r.Backoff = Backoff{FirstMs: 3_600_000, Factor: 1, Jitter: 1}
	l := New(share.State{}, end, r, Moment{}, 1)
	for range 1_000_000 / r.LocksMax {
		for _, got := range take(l, 1, math.MaxInt32) {
			if err := say(l, 1, got.First, got.Last, Release); err != nil {
				t.Fatal(err)
			}
		}
		l.Change(false)
	}
	if bytes := uintptr(cap(l.entries)) * unsafe.Sizeof(entry{}); l.Len() != r.LocksMax+WaitingMax || bytes > 5<<18 {
		t.Errorf("%d records take %d bytes", l.Len(), bytes)
	}
	var dues []int64
	for _, e := range l.entries {
		dues = append(dues, e.until)
	}
	if first, last := slices.Min(dues), slices.Max(dues); first <= 3_600_000 || first > 3_700_000 ||
		last < 7_100_000 || last > 7_200_001 {
		t.Errorf("they are due from %d to %d", first, last)
	}
}

func TestAnAcknowledgementCountsWholeOrNotAtAll(t *testing.T) {
	l := New(share.State{Next: 10}, end, rules, Moment{}, 1)
	take(l, 1, 5)
	take(l, 2, 5)
	if err := say(l, 1, 12, 12, Accept); err != nil {
		t.Fatal(err)
	}
	l.Change(false)
	for _, c := range []struct {
		first, last batch.Offset
		types       []AckType
		want        error
	}{
		{13, 15, []AckType{Accept}, ErrNotHeld}, // another's
		{10, 12, []AckType{Accept}, ErrNotHeld}, // twice
		{13, 15, []AckType{Gap}, ErrNotHeld},
		{10, 10, []AckType{Renew}, ErrNoRenewal},
		{10, 20, []AckType{Accept}, ErrInvalidAck}, // nobody's yet
		{0, math.MaxInt64, []AckType{Gap}, ErrInvalidAck},
		{-1, 10, []AckType{Accept}, ErrInvalidAck},
		{11, 10, []AckType{Accept}, ErrInvalidAck},
		{10, 10, nil, ErrInvalidAck},
		{10, 12, []AckType{Accept, Accept}, ErrInvalidAck},
		{10, 11, []AckType{Accept, 5}, ErrInvalidAck},
		{0, 9, []AckType{Reject}, nil}, // below the start
		{12, 12, []AckType{Gap}, nil},
	} {
		if err := say(l, 1, c.first, c.last, c.types...); !errors.Is(err, c.want) || l.IsDirty() {
			t.Errorf("%+v has come to %v, and to the change %+v", c, err, l.Change(false))
		}
	}
	if err := CheckAcks([]Ack{{5, 6, []AckType{1}}, {6, 7, []AckType{1}}}, false); !errors.Is(err, ErrInvalidAck) {
		t.Errorf("ranges that overlap have come to %v", err)
	}
}

func TestAMemberThatHoldsMuchWaitsForAPortion(t *testing.T) {
	for held, want := range map[int]int{0: 1000, 250: 750, 251: 0} {
		l := New(share.State{}, end, rules, Moment{}, 1)
		take(l, 1, held)
		if got := l.Supply(&Want{Holder: 1, Sharers: 2, Records: 5000, Portion: 900}, end); got.Records != want {
			t.Errorf("who holds %d can have %d, want %d", held, got.Records, want)
		}
	}
}

// TestACrashOfTheLeaderMakesNoSuspects: one by one they would take a client that asks its brokers in
// turn a second each.
func TestACrashOfTheLeaderMakesNoSuspects(t *testing.T) {
	held := share.State{Next: 9, Spans: []share.Span{{First: 0, Last: 8, Phase: share.Held, Count: 5}}}
	l := New(New(held, end, rules, Moment{}, 1).Change(true), end, rules, Moment{}, 1) // two in a row
	if got := take(l, 1, 9); !slices.Equal(got, []Range{{0, 8, 5}}) {
		t.Errorf("a member gets %v", got)
	}
	// The first one hangs its worker, and takes no other with it.
	for _, want := range []Range{{0, 0, 5}, {1, 1, 5}} {
		l.Tick(Moment{Running: rules.Lock})
		if got := take(l, 1, 9); !slices.Equal(got, []Range{want}) {
			t.Errorf("after its silence a member gets %v, want %v", got, want)
		}
	}
}

// TestAStateBeyondTheEndIsCut: a power cut in the mode periodic has taken records, or a reset has named
// an offset that is not there. The records that get those offsets are new ones.
func TestAStateBeyondTheEndIsCut(t *testing.T) {
	l := New(share.State{Next: 20, Spans: []share.Span{{First: 8, Last: 15, Phase: share.Held, Count: 1}}}, 10,
		rules, Moment{}, 1)
	if got := take(l, 1, 4); !slices.Equal(got, []Range{{8, 9, 2}, {10, 11, 1}}) {
		t.Errorf("a member gets %v", got)
	}
}
