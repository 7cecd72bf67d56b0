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

func TestAnUnreadTopicRemembersItsIDsWithinTheBudgetAndNeverGoesBlind(t *testing.T) {
	tracker, unread := New(fixedBudget(1<<20), ClaimHeldFor), Floor{Offset: None, Replays: &Replays{}}
	tracker.Lead(0, false)
	for end := Offset(0); end < 1_000_000; {
		hashes := make([]uint64, 1000)
		for i := range hashes {
			hashes[i], end = hashAt(end), end+1
		}
		tracker.Add(hashes, end, true)
		tracker.respond(unread, end)
		if end <= 10_000 && (!tracker.MayHave(hashAt(0)) || tracker.HasForgotten()) {
			t.Fatalf("the first ID is forgotten at %d", end)
		}
		if found := tracker.Matches([]uint64{hashAt(-2), hashAt(-3)}); len(found) == 2 {
			t.Fatalf("the tracker is blind at %d", end)
		}
	}
	if !tracker.HasForgotten() {
		t.Error("the tracker claims a million IDs in 1 MiB")
	}
}

func TestAQuietTopicKeepsItsRecentIDsWithoutQueries(t *testing.T) {
	for _, groups := range []Offset{None, 10} {
		tracker, isIdle := New(&testBudget{}, ClaimHeldFor), false
		tracker.Lead(0, false)
		tracker.Add([]uint64{7}, 10, true)
		for range 3 {
			f := Floor{Offset: groups, Replays: &Replays{Unread: 10}}
			isIdle = tracker.FinishQuery(tracker.BeginQuery(0), f, Moment{Staging: 10, PartitionLog: 10}, false)
		}
		if !isIdle || !tracker.MayHave(7) || tracker.MayHaveGroups() != (groups != None) {
			t.Errorf("groups at %d: idle: %v; has the ID: %v", groups, isIdle, tracker.MayHave(7))
		}
	}
}

func TestALongRebuildStartsAgainWhenAConsumerHasPassedMostOfIt(t *testing.T) {
	const end = 4 * restartMin
	tracker := leading(end, Floor{Offset: None, Replays: &Replays{Recent: end - 10}})
	tracker.MayHave(7)
	long, _ := tracker.BeginRebuild()
	tracker.respond(Floor{Offset: None, Replays: &Replays{Recent: end - 10, Unread: end}}, end)
	short, ok := tracker.BeginRebuild()
	if long.From != 0 || tracker.AddRebuilt(long, nil) || !ok || short.From != end-10 {
		t.Errorf("the rebuilds are %+v and %+v", long, short)
	}
}
