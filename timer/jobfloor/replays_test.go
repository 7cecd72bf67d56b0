package jobfloor

import "testing"

type fixedBudget int

func (b fixedBudget) Limit() int { return int(b) }
func (fixedBudget) Hold(int)     {}

// hashAt spreads the offsets like the hashes of their IDs.
func hashAt(offset Offset) uint64 {
	h := uint64(offset+1) * 0x9e3779b97f4a7c15
	return (h ^ h>>29) * 0xbf58476d1ce4e5b9
}

func marked(groups, to Offset) Floor { return Floor{Offset: groups, Replays: Replays{MarkedTo: to}} }

func TestATopicWithoutGroupsForgetsOnlyBelowItsMarkAndNeverGoesBlind(t *testing.T) {
	for _, recent := range []Offset{5000, 10_000_000} { // The second exceeds the budget.
		tracker, mark := New(fixedBudget(1<<20), ClaimHeldFor), Offset(0)
		tracker.Lead(0, false)
		for end := Offset(0); end < 1_000_000; {
			hashes := make([]uint64, 1000)
			for i := range hashes {
				hashes[i], end = hashAt(end), end+1
			}
			tracker.Add(hashes, end, true)
			tracker.respond(marked(None, mark), end)
			if mark < end && !tracker.MayHave(hashAt(mark)) {
				t.Fatalf("the ID at the mark %d is forgotten at %d", mark, end)
			}
			if found := tracker.Matches([]uint64{hashAt(-2), hashAt(-3)}); len(found) == 2 {
				t.Fatalf("the tracker is blind at %d", end)
			}
			if mark = max(mark, tracker.NextMark(0, end, recent)); end < 10_000 && mark > 0 {
				t.Fatalf("the mark is %d at %d", mark, end)
			}
		}
		if mark < 900_000 {
			t.Errorf("the mark is %d after a million IDs", mark)
		}
	}
}

func TestAMarkPassesNoJobThatAGroupNeeds(t *testing.T) {
	for _, c := range []struct{ groups, local, want Offset }{
		{None, 0, 90}, {70, 0, 70}, {55, 0, 0}, {55, 53, 55}, {None, 95, 95}, {40, 95, 0},
	} {
		tracker := leading(100, marked(c.groups, 50))
		if got := tracker.NextMark(c.local, 100, 10); got != 0 {
			t.Errorf("a topic without IDs gets the mark %d", got)
		}
		tracker.MayHave(7)
		if got := tracker.NextMark(c.local, 100, 10); got != c.want {
			t.Errorf("%+v: the next mark is %d", c, got)
		}
	}
}

func TestARecallHoldsUntilTheFloorPassesOrTheLeadershipEnds(t *testing.T) {
	tracker := leading(100, marked(10, 90))
	want := func(from Offset) {
		t.Helper()
		if got := tracker.RecalledFrom(); got != from {
			t.Fatalf("the jobs are recalled from %d, want %d", got, from)
		}
	}
	r := tracker.BeginRecall()
	want(None)
	tracker.respond(marked(20, 90), 100)
	tracker.respond(marked(10, 90), 100)
	tracker.FinishRecall(r)
	want(20)
	if r = tracker.BeginRecall(); r.From != 10 || r.To != 20 {
		t.Fatalf("the second recall is %+v", r)
	}
	tracker.FinishRecall(r)
	want(10)
	tracker.respond(marked(30, 90), 100)
	want(30)
	tracker.Forget()
	tracker.Lead(100, false)
	tracker.BeginRecall()
	tracker.FinishRecall(r)
	want(None)
}

func TestAQuietTopicKeepsItsRecentIDsWithoutQueries(t *testing.T) {
	for _, groups := range []Offset{None, 10} {
		tracker, isIdle := New(&testBudget{}, ClaimHeldFor), false
		tracker.Lead(0, false)
		tracker.Add([]uint64{7}, 10, true)
		for range 3 {
			isIdle = tracker.FinishQuery(tracker.BeginQuery(0), marked(groups, 0), Moment{Staging: 10, PartitionLog: 10}, false)
		}
		if !isIdle || !tracker.MayHave(7) || tracker.MayHaveGroups() != (groups != None) {
			t.Errorf("groups at %d: idle: %v; has the ID: %v", groups, isIdle, tracker.MayHave(7))
		}
	}
}

func TestALongRebuildStartsAgainWhenAMarkHasPassedMostOfIt(t *testing.T) {
	const end = 4 * restartMin
	tracker := leading(end, marked(None, 0))
	tracker.MayHave(7)
	long, _ := tracker.BeginRebuild()
	tracker.respond(marked(None, end-10), end)
	short, ok := tracker.BeginRebuild()
	if long.From != 0 || tracker.AddRebuilt(long, nil) || !ok || short.From != end-10 {
		t.Errorf("the rebuilds are %+v and %+v", long, short)
	}
}
