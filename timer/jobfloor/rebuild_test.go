package jobfloor

import "testing"

// leading returns a tracker whose leadership has begun at end, and that has learned a floor.
func leading(end Offset, f Floor) *Tracker {
	t := New(&testBudget{}, ClaimHeldFor)
	t.Lead(end, false)
	t.respond(f, end)
	return t
}

func (t *Tracker) respond(f Floor, end Offset) {
	t.FinishQuery(t.BeginQuery(0), f, Moment{Staging: end, PartitionLog: end}, false)
}

func TestALongBacklogIsReadOnlyForATopicThatAsks(t *testing.T) {
	if !leading(unaskedMax, Floor{}).WantsRebuild() {
		t.Error("a short backlog is not read")
	}
	tracker := leading(unaskedMax+1, Floor{})
	if tracker.WantsRebuild() {
		t.Error("a long backlog is read for nothing")
	}
	if !tracker.MayHave(7) || !tracker.WantsRebuild() {
		t.Error("a question does not start the rebuild")
	}
}

func TestAFailedRebuildIsRepeatedAfterAPause(t *testing.T) {
	tracker := leading(10, Floor{})
	r, _ := tracker.BeginRebuild()
	tracker.FinishRebuild(r, false)
	for range retryQueries {
		if tracker.WantsRebuild() || !tracker.MayHave(7) {
			t.Fatal("the tracker retries at once, or relies on a part of the IDs")
		}
		tracker.respond(Floor{}, 10)
	}
	if !tracker.WantsRebuild() {
		t.Error("the rebuild is never repeated")
	}
}

func TestARebuildStopsWhenTheFloorHasPassedIt(t *testing.T) {
	tracker := leading(10, Floor{})
	r, _ := tracker.BeginRebuild()
	tracker.respond(marked(10, 10), 10)
	if tracker.AddRebuilt(r, []uint64{7}) || tracker.MayHave(7) {
		t.Error("the tracker wants the IDs of finished jobs")
	}
}

func TestADeadLetterWithoutAPinCountsForEveryIDAndRow(t *testing.T) {
	tracker := leading(10, Floor{Offset: 10, HasUnpinned: true, Replays: Replays{LogStart: 10}})
	for _, hasUnpinned := range []bool{true, false} {
		for range 3 {
			tracker.respond(Floor{Offset: 10, HasUnpinned: hasUnpinned, Replays: Replays{LogStart: 10}}, 10)
		}
		settled := tracker.Passed().Settled
		if tracker.MayHave(7) != hasUnpinned || (settled.Staging == 0) != hasUnpinned {
			t.Errorf("unpinned: %v; any ID counts: %v; settled to %d", hasUnpinned, tracker.MayHave(7), settled.Staging)
		}
	}
}
