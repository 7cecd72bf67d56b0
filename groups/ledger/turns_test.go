package ledger

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
)

// Each job has a key of its own, whose rate limit lasts for longer than the test.
func TestAMillionKeysTakeBoundedMemory(t *testing.T) {
	seeds.Long(t)
	r := rules
	r.Keys = KeyRules{Concurrency: 1, Pace: flow.PaceOf(1.0/3600, false)}
	l, at, most := open(share.State{}, end, r), Moment{Running: time.Second}, int64(0)
	for accepted := 0; accepted < 1_000_000; {
		for l.ReadAhead() > 0 {
			o := Offer{From: l.next, End: l.next + 2000, Runs: oneBatch(l.next, l.next+1999), Inspection: l.Inspection()}
			for offset := o.From; offset < o.End; offset++ {
				o.Tags = append(o.Tags, Tag{Offset: offset, Lane: uint64(offset) + 1})
			}
			l.Reach(o, o.End-1, at)
		}
		w, first := Demand{Owner: 1, Sharers: 1, Records: 1000}, batch.Offset(accepted)
		l.Deal(&w, 1000, at)
		o := Offer{From: first, End: first + 1000, Runs: oneBatch(first, first+999), Inspection: l.Inspection()}
		l.Send(1, l.Acquire(nil, &w, o, at), at)
		if err := ack(l, 1, first, first+999, Accept); err != nil {
			t.Fatal(err)
		}
		l.Change(false)
		accepted, most = accepted+1000, max(most, l.Bytes())
	}
	t.Logf("at most %d bytes", most)
	if most > 16<<20 {
		t.Errorf("the ledger has taken %d bytes", most)
	}
}
