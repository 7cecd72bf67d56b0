package ledger

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"
	"unsafe"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

const end = batch.Offset(1 << 40)

var rules = Rules{Lock: time.Minute, DeliveryLimit: 5, LocksMax: 2000, WaitingMax: WaitingMax}

func open(s share.State, end batch.Offset, r Rules) *Ledger {
	return New(&share.Grant{State: s, FencingToken: 1}, end, r, Moment{})
}

func snapshot(l *Ledger) share.State {
	s, _ := l.Change(true)
	return s
}

// acquire delivers up to the given number of records from an endless partition.
func acquire(l *Ledger, h Owner, records int) (got []Range) {
	w := Demand{Owner: h, Sharers: 1, Records: records, IsExact: true}
	if s := l.Available(&w, end); s.Records > 0 {
		got = l.Acquire(nil, &w, Offer{From: s.From, End: end, Runs: oneBatch(s.From, end-1)}, Moment{})
	}
	l.Send(h, got, Moment{})
	return got
}

func ack(l *Ledger, h Owner, first, last batch.Offset, types ...AckType) error {
	acks := []Ack{{first, last, types, nil}}
	if err := CheckAcks(acks, true); err != nil {
		return err
	}
	return l.Acknowledge(h, acks, false, Moment{}, func(time.Duration, int) {})
}

// Every record fails and waits at least an hour for its retry.
func TestAMillionFailuresTakeBoundedMemory(t *testing.T) {
	seeds.Long(t)
	r := rules
	r.Backoff = Backoff{FirstMs: 3_600_000, Factor: 1, Jitter: 1}
	l := open(share.State{}, end, r)
	for range 1_000_000 / r.LocksMax {
		for _, got := range acquire(l, 1, math.MaxInt32) {
			if err := ack(l, 1, got.First, got.Last, Release); err != nil {
				t.Fatal(err)
			}
		}
		l.Change(false)
	}
	if l.Len() != 1_000_000 || l.Bytes() > 10<<20 || cap(l.entries) > 2*r.LocksMax ||
		unsafe.Sizeof(entry{}) != entryBytes {
		t.Errorf("%d records take %d bytes and %d entries", l.Len(), l.Bytes(), cap(l.entries))
	}
	if got := acquire(l, 1, 1); !slices.Equal(got, []Range{{1_000_000, 1_000_000, 1}}) {
		t.Errorf("got %v, want a new record", got)
	}
	s := snapshot(l)
	if first := s.FirstDue(); first <= 3_600_000 || first > 3_700_000 || s.Stats(7_100_000).Waiting == 0 ||
		s.Stats(7_200_001).Waiting > 0 {
		t.Errorf("the first retry is due at %d; the counts two hours later are %+v", first, s.Stats(7_200_001))
	}
	// All retries become due at once. They are loaded in chunks, and each is delivered once.
	for next := batch.Offset(0); next < 1_000_000; next += 1000 {
		l.Tick(Moment{Now: 7_200_001})
		got := acquire(l, 1, 1000)
		if !slices.Equal(got, []Range{{next, next + 999, 2}}) || ack(l, 1, next, next+999, Accept) != nil ||
			len(l.entries) > 2*readyMax {
			t.Fatalf("at offset %d got %v, with %d entries", next, got, len(l.entries))
		}
		l.Change(false)
	}
}

func TestTheAgeOfTheOldestRecordOutlastsManyOthers(t *testing.T) {
	l := open(share.State{}, end, rules)
	for i := range batch.Offset(3 * agesMax) {
		at, w := Moment{Running: time.Duration(i) * time.Second}, Demand{Owner: 1, Records: 1}
		l.Send(1, l.Acquire(nil, &w, Offer{From: i, End: i + 1, Runs: oneBatch(i, i)}, at), at)
		if i != 100 && ack(l, 1, i, i, Accept) != nil {
			t.Fatalf("offset %d cannot be accepted", i)
		}
		l.Change(false)
		if got := l.Stats(at).Oldest; got != max(at.Running-100*time.Second, 0) || len(l.ages) > agesMax {
			t.Fatalf("after %v the age is %v, with %d ages", at.Running, got, len(l.ages))
		}
	}
}

func TestAcknowledgeIsAtomic(t *testing.T) {
	l := open(share.State{Next: 10}, end, rules)
	acquire(l, 1, 5)
	acquire(l, 2, 5)
	if err := ack(l, 1, 12, 12, Accept); err != nil {
		t.Fatal(err)
	}
	l.Change(false)
	for _, c := range []struct {
		first, last batch.Offset
		types       []AckType
		want        error
	}{
		{13, 15, []AckType{Accept}, ErrNotHeld}, // held by another member
		{10, 12, []AckType{Accept}, ErrNotHeld}, // already accepted
		{13, 15, []AckType{Gap}, ErrNotHeld},
		{10, 10, []AckType{Renew}, ErrNoRenewal},
		{10, 20, []AckType{Accept}, ErrInvalidAck}, // not delivered yet
		{0, math.MaxInt64, []AckType{Gap}, ErrInvalidAck},
		{-1, 10, []AckType{Accept}, ErrInvalidAck},
		{11, 10, []AckType{Accept}, ErrInvalidAck},
		{10, 10, nil, ErrInvalidAck},
		{10, 12, []AckType{Accept, Accept}, ErrInvalidAck},
		{10, 11, []AckType{Accept, 5}, ErrInvalidAck},
		{0, 9, []AckType{Reject}, nil}, // below the start
		{12, 12, []AckType{Gap}, nil},
	} {
		if err := ack(l, 1, c.first, c.last, c.types...); !errors.Is(err, c.want) || l.IsDirty() {
			t.Errorf("%+v returned %v and left the state %v", c, err, snapshot(l))
		}
	}
	overlapping := []Ack{{5, 6, []AckType{1}, nil}, {6, 7, []AckType{1}, nil}}
	if err := CheckAcks(overlapping, false); !errors.Is(err, ErrInvalidAck) {
		t.Errorf("overlapping ranges returned %v", err)
	}
}

// If a retry at a lower offset ended the response, a steady stream of retries would starve the
// higher offsets.
func TestResponseSkipsEarlierRetry(t *testing.T) {
	l := open(share.NewState(100, share.Span{First: 1, Last: 1, Phase: share.Released, Count: 1},
		share.Span{First: 70, Last: 70, Phase: share.Released, Count: 1}), end, rules)
	if got := l.Available(&Demand{Owner: 1, Records: 9, HasSome: true, From: 50}, end); got.From != 70 {
		t.Errorf("the response continues with %+v", got)
	}
}

func TestMemberWaitsForMinCredit(t *testing.T) {
	for held, want := range map[int]int{0: 1000, 250: 750, 251: 0} {
		l := open(share.State{}, end, rules)
		acquire(l, 1, held)
		if got := l.Available(&Demand{Owner: 1, Sharers: 2, Records: 5000, MinCredit: 900}, end); got.Records != want {
			t.Errorf("a member that holds %d records can acquire %d, want %d", held, got.Records, want)
		}
	}
}

// Suspects are delivered one at a time, which would cost a second per record with a client that
// polls its brokers in turn.
func TestACrashOfTheLeaderMakesNoSuspects(t *testing.T) {
	held := share.NewState(9, share.Span{First: 0, Last: 8, Phase: share.Acquired, Count: 5})
	l := open(snapshot(open(held, end, rules)), end, rules)               // two crashes in a row
	w := Demand{Owner: 1, Records: 9, IsExact: true, IsIndependent: true} // Only suspects come alone.
	got := l.Acquire(nil, &w, Offer{End: end, Runs: oneBatch(0, end-1)}, Moment{})
	l.Send(1, got, Moment{})
	if !slices.Equal(got, []Range{{0, 8, 5}}) {
		t.Errorf("a member gets %v", got)
	}
	// The first record hangs its worker. The other records must not lose their final attempt.
	for _, want := range []Range{{0, 0, 5}, {1, 1, 5}} {
		l.Tick(Moment{Running: rules.Lock})
		if got := acquire(l, 1, 9); !slices.Equal(got, []Range{want}) {
			t.Errorf("after the lock expiry a member got %v, want %v", got, want)
		}
	}
}

// The state can be beyond the log end after a power loss in the periodic sync mode, or after a
// reset to an offset that does not exist yet. Records that later get those offsets are new.
func TestStateBeyondLogEndIsTruncated(t *testing.T) {
	l := open(share.NewState(20, share.Span{First: 8, Last: 15, Phase: share.Acquired, Count: 1}), 10, rules)
	if got := acquire(l, 1, 4); !slices.Equal(got, []Range{{8, 9, 2}, {10, 11, 1}}) {
		t.Errorf("a member gets %v", got)
	}
}

// A worker dies while it holds one record from each of two brokers. If their final attempts were
// due together, the poison record would take the other one with it.
func TestBrokersScheduleFinalAttemptsApart(t *testing.T) {
	dueAt := func(token share.Token, backoffMs int64, d Departure) clock.UnixMs {
		r := rules
		r.Backoff = Backoff{FirstMs: backoffMs, Factor: 1}
		state := share.NewState(1, share.Span{Phase: share.Suspect, Count: r.DeliveryLimit - 2})
		l := New(&share.Grant{State: state, FencingToken: token}, end, r, Moment{})
		acquire(l, 1, 1)
		l.Abandon(1, Moment{}, d)
		return clock.UnixMs(l.entries[0].until)
	}
	lock := clock.UnixMs(rules.Lock.Milliseconds())
	for _, backoffMs := range []int64{0, 3_600_000} {
		for _, isOrderly := range []bool{false, true} {
			d := Departure{IsOrderly: isOrderly, HasOldest: true}
			single := dueAt(1, backoffMs, d)
			d.IsClustered = true
			a, b := dueAt(1, backoffMs, d), dueAt(2, backoffMs, d)
			if a == b || min(a, b) <= single || max(a, b) > single+lock {
				t.Errorf("%+v: due at %d and %d, and at %d on a single node", d, a, b, single)
			}
		}
	}
	if due := dueAt(1, 0, Departure{HasOldest: true}); due != 0 {
		t.Errorf("a single node delays the record until %d", due)
	}
}

// The run at offset 1 is appended before the one at offset 0 finishes, and the one at 2 afterwards.
func TestAnOverlappingRunIsSkippedWhileTheIndexIsRebuilt(t *testing.T) {
	ordered, unique := rules, rules
	ordered.OrdersByKey, unique.IsUnique = true, true
	for cause, reset := range map[string]func(*Ledger){
		"unique jobs": func(l *Ledger) { l.Configure(unique) },
		"ordering":    func(l *Ledger) { l.Configure(ordered) },
	} {
		for _, order := range [][]string{
			{"finish", "reset", "scan"}, {"reset", "finish", "scan"}, {"reset", "scan", "finish"},
		} {
			l, w := open(share.State{}, end, rules), Demand{Owner: 1, Records: 9}
			offer := func(first, last batch.Offset) Offer {
				o := Offer{From: first, End: last + 1, Runs: oneBatch(first, last), Inspection: l.Inspection()}
				for offset := first; offset <= last; offset++ {
					o.Tags = append(o.Tags, Tag{Offset: offset, Series: 1})
				}
				return o
			}
			l.Send(1, l.Acquire(nil, &w, offer(0, 0), Moment{}), Moment{})
			l.ObserveEnd(func() batch.Offset { return 2 })
			for _, step := range order {
				switch step {
				case "reset":
					reset(l)
				case "scan":
					l.Scan(offer(0, 1), Moment{})
				case "finish":
					if err := ack(l, 1, 0, 0, Accept); err != nil {
						t.Fatal(err)
					}
				}
			}
			if got := l.Acquire(nil, &w, offer(1, 2), Moment{}); !slices.Equal(got, []Range{{2, 2, 1}}) {
				t.Errorf("%s, %v: got %v, want only offset 2", cause, order, got)
			}
		}
	}
}

// The scan after a change of the rules finds the key of a running job, but no longer its series.
func TestAUniqueIDIsFreedAfterAScanWithoutIt(t *testing.T) {
	ordered := rules
	ordered.OrdersByKey = true
	unique := ordered
	unique.IsUnique = true
	l, w := open(share.State{}, end, unique), Demand{Owner: 1, Records: 9}
	l.Send(1, l.Acquire(nil, &w, tagged(l, Tag{Offset: 0, Key: 1, Series: 2}), Moment{}), Moment{})
	l.Configure(ordered)
	l.Scan(tagged(l, Tag{Offset: 0, Key: 1}), Moment{})
	if err := ack(l, 1, 0, 0, Accept); err != nil {
		t.Fatal(err)
	}
	l.Configure(unique)
	got := l.Acquire(nil, &w, tagged(l, Tag{Offset: 1, Key: 1, Series: 2}), Moment{})
	if !slices.Equal(got, []Range{{1, 1, 1}}) {
		t.Errorf("got %v, want the next job with the ID; the totals are %+v", got, l.Totals())
	}
}

// tagged returns an offer of consecutive records.
func tagged(l *Ledger, tags ...Tag) Offer {
	first, last := tags[0].Offset, tags[len(tags)-1].Offset
	return Offer{From: first, End: last + 1, Runs: oneBatch(first, last), Tags: tags, Inspection: l.Inspection()}
}

func oneBatch(first, last batch.Offset) []Run {
	return []Run{{First: first, Last: last, EndsBatch: true}}
}
