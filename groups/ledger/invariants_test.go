package ledger

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/share"
)

// violation returns the message with which f panics, or "".
func violation(f func()) (message string) {
	defer func() {
		if r := recover(); r != nil {
			message = fmt.Sprint(r)
		}
	}()
	f()
	return ""
}

// busyLedger has acquired offsets 0 and 2, with the keys 1 and 2. Offset 1 is blocked by key 1.
// The lanes 3 and 4 are in the ring, and the lanes 5 and 6 rest.
func busyLedger() *Ledger {
	r := rules
	r.OrdersByKey, r.Keys = true, KeyRules{Pace: flow.PaceOf(1, false)}
	l, w := open(share.State{}, end, r), Demand{Owner: 1, Records: 2}
	l.lanes.setStart(5, start{until: 5e9})
	l.lanes.setStart(6, start{until: 6e9})
	tags := []Tag{{Key: 1, Lane: 1, Series: 7}, {Offset: 1, Key: 1, Lane: 1}, {Offset: 2, Key: 2, Lane: 2}}
	for key := uint64(3); key <= 6; key++ {
		tags = append(tags, Tag{Offset: tags[key-1].Offset + 1, Lane: key})
	}
	l.Reach(tagged(l, tags...), 6, Moment{})
	l.Deal(&w, 2, Moment{})
	l.Send(1, l.Acquire(nil, &w, tagged(l, tags[:3]...), Moment{}), Moment{})
	return l
}

func TestCheckInvariantsFindsEachFault(t *testing.T) {
	for want, spoil := range map[string]func(l *Ledger){
		"2 records are locked, want at most 1":      func(l *Ledger) { l.rules.LocksMax, l.audit.locks = 1, 1 },
		"offset 0, want more than 0":                func(l *Ledger) { l.entries[1].offset = 0 },
		"has taken offset 0 in phase 1":             func(l *Ledger) { l.entries[0].prevPhase = share.Acquired },
		"lockEnd is":                                func(l *Ledger) { l.lockEnd = never },
		"want it dirty for offset 0":                func(l *Ledger) { l.isDirty = false },
		"owner 1 counts 3 locks, want 2":            func(l *Ledger) { l.held[1]++ },
		"ready entries is 1, want 0":                func(l *Ledger) { l.ready++ },
		"offset 1 is parked and has an entry":       func(l *Ledger) { l.entries[1].offset = 1 },
		"parked dead records is 1, want 0":          func(l *Ledger) { l.parkedDead++ },
		"the totals is 1, want 0":                   func(l *Ledger) { l.totals.Accepted++ },
		"the totals is 0, want 1":                   func(l *Ledger) { l.next++ },
		"has 2 holders, want 1":                     func(l *Ledger) { l.index.add(&Tag{Offset: 3, Key: 2}, false) },
		"series 7 counts 0 unfinished runs, want 1": func(l *Ledger) { l.index.series[7] = series{} },
		"waits for a key: true, want false":         func(l *Ledger) { l.index.add(&Tag{Offset: 3, Key: 2}, true) },
		"waits for a key: false, want true": func(l *Ledger) {
			l.index.chains[1], l.index.chained = chain{holders: 1}, 0
		},
		"offset 9 is finished or dead and holds":   func(l *Ledger) { l.index.add(&Tag{Offset: 9, Key: 9}, true) },
		"want it in no line":                       func(l *Ledger) { l.index.lines.join(7, 9) },
		"names is 1, want 0":                       func(l *Ledger) { l.names.count++ },
		"the seat of offset 0 has state 0, want 3": func(l *Ledger) { delete(l.lanes.seats, 0) },
		"lane 1 counts 2 running records, want 1":  func(l *Ledger) { l.lanes.byKey[1].running++ },
		"has no place, want a turn or a rest":      func(l *Ledger) { l.lanes.byKey[3].isInRing = false },
		"the ring is 1, want 2":                    func(l *Ledger) { l.lanes.first.next = nil },
		"want at least its parent's":               func(l *Ledger) { l.lanes.resting.Swap(0, 1) },
	} {
		l := busyLedger()
		l.checkInvariants()
		spoil(l)
		if got := violation(l.checkInvariants); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestALargeLedgerIsCheckedAtIntervals(t *testing.T) {
	const interval = 4
	l := open(share.State{}, end, rules)
	acquire(l, 1, interval*checkedPerChange)
	l.audit.credit = 0
	l.totals.Accepted++
	for change := 1; change <= interval; change++ {
		if got := violation(l.checkInvariants); (got != "") != (change == interval) {
			t.Errorf("check %d of %d reports %q", change, interval, got)
		}
	}
}
