package ledger

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// Version 0.3.0 takes unread records for blocked ones, and may deliver a later one first.
func TestUnreadRecordsBeforeADeliveredOneAreBlocked(t *testing.T) {
	retry := share.Span{First: 2, Last: 2, Phase: share.Released, Count: 1}
	l := open(share.NewState(7, share.UnreadSpan(0, 1), retry, share.UnreadSpan(4, 5)), end, rules)
	if l.Next() != 4 || l.Horizon() != 7 || !l.NeedsScan() {
		t.Fatalf("the ledger has read up to %d of %d", l.Next(), l.Horizon())
	}
	l.Scan(Offer{End: 4, Runs: []Run{{First: 0, Last: 3}}}, Moment{})
	l.Tick(Moment{})
	if got, want := acquire(l, 1, 6), []Range{{0, 1, 1}, {2, 2, 2}, {4, 5, 1}, {7, 7, 1}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestOneChangeDropsABoundedNumberOfUnreadRecords(t *testing.T) {
	r := rules
	r.BacklogMax = BacklogMax
	l, stored := open(share.State{}, end, r), share.State{}
	tags := make([]Tag, unreadDropsMax+1)
	for i := range tags {
		tags[i] = Tag{Offset: batch.Offset(1 + i), IsVoid: true}
	}
	for _, want := range []int64{unreadDropsMax, unreadDropsMax + 1} {
		l.DropVoid(tags, Moment{})
		if got := l.Totals().Dropped; got != want {
			t.Fatalf("%d records are dropped, want %d", got, want)
		}
		change, _ := l.Change(false)
		stored = stored.With(change)
	}
	if want := share.NewState(unreadDropsMax+2, share.UnreadSpan(0, 0)); stored.String() != want.String() {
		t.Errorf("the state is %v", stored)
	}
}
