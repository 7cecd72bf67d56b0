package input

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

var rules = Rules{Routes: []string{"a"}, Margin: time.Second}

func at(ms int64) Instant {
	return Instant{clock.UnixMs(1_000_000 + ms), time.Duration(ms) * time.Millisecond}
}

// report takes a ticket at one instant, and returns it at another.
func report(t *Tracker, r Rules, route string, issued, returned Instant) {
	ticket, _ := t.Exchange(r, route, nil, issued)
	t.Exchange(r, route, ticket.Encode(), returned)
}

func TestTheSlowestRouteSetsTheHorizon(t *testing.T) {
	tracker, both := NewTracker(1), Rules{Routes: []string{"a", "b"}, Margin: time.Second}
	report(tracker, both, "a", at(500), at(600))
	if got := tracker.Horizon(both, at(600)); got != 0 {
		t.Errorf("without a report of b, the horizon is %d", got)
	}
	report(tracker, both, "b", at(100), at(700))
	report(tracker, both, "b", at(50), at(800)) // A deposed instance reports late.
	if got := tracker.Horizon(both, at(9000)); got != at(1100).Wall {
		t.Errorf("the horizon is %d", got)
	}
	if got := tracker.Horizon(rules, at(9000)); got != at(1500).Wall {
		t.Errorf("without b, the horizon is %d", got)
	}
}

func TestOnlyThisTermsTicketsCount(t *testing.T) {
	tracker := NewTracker(2)
	for _, wrong := range [][]byte{
		Ticket{Term: 1, Instant: at(0)}.Encode(), Ticket{Term: 2, Instant: at(11)}.Encode(), []byte("short"),
	} {
		if _, isNews := tracker.Exchange(rules, "a", wrong, at(10)); isNews || tracker.Horizon(rules, at(10)) != 0 {
			t.Errorf("%x has counted", wrong)
		}
	}
}

func TestAClockThatIsSetBackLowersTheHorizon(t *testing.T) {
	tracker := NewTracker(1)
	report(tracker, rules, "a", at(0), at(100))
	now := at(200)
	now.Wall -= 60_000
	if got, want := tracker.Horizon(rules, now), now.Wall+800; got < want || got > want+1 {
		t.Errorf("the horizon is %d, want %d", got, want)
	}
}

func TestStatusTellsAStoppedRouteFromASlowOne(t *testing.T) {
	tracker := NewTracker(1)
	report(tracker, rules, "a", at(0), at(20_000))
	for now, want := range map[int64]Status{
		21_000: {Route: "a", Wait: 20 * time.Second}, 31_000: {Route: "a", Wait: 30 * time.Second, IsSilent: true},
	} {
		if got := tracker.Statuses(rules, at(now))[0]; got != want {
			t.Errorf("at %d: %+v", now, got)
		}
	}
}

func TestOnlyALastingSkewBeyondTheMarginIsReported(t *testing.T) {
	for _, c := range []struct {
		offsets []int64 // of the source's clock, in each round
		want    time.Duration
	}{
		{[]int64{900, 900, 900}, 0},
		{[]int64{-900, -900, -900}, 0},
		{[]int64{-9000, -9000, 0, -9000}, 0},
		{[]int64{5000, 5000, 5000}, 5 * time.Second},
		{[]int64{-5000, -5000, -5000}, -5 * time.Second},
	} {
		tracker, now := NewTracker(1), at(0)
		for i, offset := range c.offsets {
			now = at(int64(i) * 200)
			report(tracker, rules, "a", now, now)
			for range skewedMin { // The batches of one round count once.
				tracker.NoteAppendTime(rules, "a", now.Wall+clock.UnixMs(offset), now)
			}
		}
		if got := tracker.Statuses(rules, now)[0].Skew; got != c.want {
			t.Errorf("%v gives %v", c.offsets, got)
		}
	}
}
