package groups

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
)

const day = 24 * time.Hour

// TestRetention checks when an offset and its group expire.
func TestRetention(t *testing.T) {
	member := func(w *harness) {
		m := w.stable("g", 1)[0]
		r := commitRequest("g", 1)
		r.MemberID, r.Generation = m.MemberID, m.Generation
		w.mustCommit(r)
	}
	tests := map[string]struct {
		scenario func(w *harness)
		lives    time.Duration // retention after the setup; the next check must delete the offset
	}{
		"simple commit": {func(w *harness) { w.mustCommit(commitRequest("g", 1)) }, 7 * day},
		"retention of its own": {func(w *harness) {
			r := commitRequest("g", 1)
			r.RetentionMs = time.Hour.Milliseconds()
			w.mustCommit(r)
		}, time.Hour},
		"from the last member on": {func(w *harness) {
			member(w)
			w.Advance(session)
		}, 7 * day},
		"from a commit after that": {func(w *harness) {
			member(w)
			w.Advance(session)
			w.Advance(6 * day)
			w.mustCommit(commitRequest("g", 2))
		}, 7 * day},
	}
	for name, tt := range tests {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, restart %v", name, restarts), func(t *testing.T) {
				withHarness(t, nil, func(w *harness) {
					tt.scenario(w)
					if restarts {
						w.Restart()
					}
					w.Advance(tt.lives - time.Second)
					if w.offset("g", "orders", 0) == -1 {
						t.Fatal("the offset expired too early")
					}
					w.Advance(2*OffsetRetentionCheckDefault + time.Second)
					if w.offset("g", "orders", 0) != -1 {
						t.Fatal("the offset did not expire")
					}
					if m := w.C.Metrics(); m.ExpiredOffsets != 1 {
						t.Errorf("counted %d", m.ExpiredOffsets)
					}
					if all, _ := w.C.List(ListFilter{}); len(all) != 0 {
						t.Errorf("groups are left: %+v", all)
					}
					w.Restart()
					if all, _ := w.C.List(ListFilter{}); len(all) != 0 {
						t.Errorf("groups are back: %+v", all)
					}
				})
			})
		}
	}
}

// In an active group, only the offsets of unsubscribed topics expire.
func TestRetentionSkipsSubscribedTopics(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		m := w.stable("g", 1)[0]
		r := commitRequest("g", 1)
		r.MemberID, r.Generation = m.MemberID, m.Generation
		r.Topics = append(r.Topics, CommitTopic{
			Topic: "left", Partitions: []CommitPartition{{Offset: 2}},
		})
		w.mustCommit(r)
		for range 8 * 24 * 60 * 60 / 9 {
			w.Clock.Advance(9 * time.Second)
			wantErr(t, w.heartbeat("g", m), nil)
		}
		w.WaitIdle()
		if got := w.offset("g", "orders", 0); got != 1 {
			t.Errorf("the offset of a consumed topic is %d", got)
		}
		if got := w.offset("g", "left", 0); got != -1 {
			t.Errorf("the offset of a topic left is %d", got)
		}
	})
}

// The old offset has passed its retention while a new commit is in flight.
func TestRetentionSkipsInFlightCommits(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		w.mustCommit(commitRequest("g", 1))
		w.Advance(7*day - time.Second)
		w.log.Hold()
		c := w.commit(commitRequest("g", 2))
		w.Advance(2 * OffsetRetentionCheckDefault)
		w.log.Heal()
		wantErr(t, c.Get().Err, nil)
		for range 2 {
			if got := w.offset("g", "orders", 0); got != 2 {
				t.Fatalf("offset is %d", got)
			}
			w.Restart()
		}
	})
}

// The next retention check deletes an empty group without offsets.
func TestEmptyGroupWithoutOffsetsExpires(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		w.stable("g", 1)
		w.Advance(session)
		w.wantState("g", Empty)
		w.Advance(OffsetRetentionCheckDefault)
		_, err := w.C.Describe("g")
		wantErr(t, err, ErrGroupNotFound)
		w.Advance(OffsetRetentionCheckDefault)
		if n := w.Clock.Armed(); n != 0 {
			t.Errorf("%d timers are armed without a group", n)
		}
	})
}

func deleteGroup(w *harness, id string) *response[error] {
	return coordinatortest.Send(w.T, w.C.DeleteGroup, id)
}

func TestDeleteGroup(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		wantErr(t, deleteGroup(w, "g").Get(), ErrGroupNotFound)
		w.stable("g", 1)
		wantErr(t, deleteGroup(w, "g").Get(), ErrNonEmptyGroup)
		w.Advance(session)
		w.mustCommit(commitRequest("g", 1))

		w.log.Hold()
		late := w.commit(commitRequest("g", 2))
		c := deleteGroup(w, "g")
		c.WantParked()
		w.wantState("g", Dead)
		wantErr(t, deleteGroup(w, "g").Get(), ErrGroupNotFound)
		wantErr(t, w.join(joinRequest("g", "")).Get().Err, ErrCoordinatorNotAvailable)
		wantErr(t, w.commit(commitRequest("g", 3)).Get().Err, ErrCoordinatorNotAvailable)
		w.log.Heal()
		wantErr(t, late.Get().Err, nil)
		wantErr(t, c.Get(), nil)
		for range 2 {
			if got := w.offset("g", "orders", 0); got != -1 {
				t.Errorf("offset is %d", got)
			}
			_, err := w.C.Describe("g")
			wantErr(t, err, ErrGroupNotFound)
			w.Restart()
		}
		w.mustCommit(commitRequest("g", 4)) // the name is free again
	})
}

func TestDeleteGroupThatCannotBeStored(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		w.mustCommit(commitRequest("g", 1))
		w.log.Reject(errors.New("disk is gone"))
		wantErr(t, deleteGroup(w, "g").Get(), ErrCoordinatorNotAvailable)
		w.wantState("g", Empty)
		if got := w.offset("g", "orders", 0); got != 1 {
			t.Errorf("offset is %d", got)
		}
	})
}

// The group is deleted while its first metadata record is in flight.
func TestDeleteGroupWithInFlightRecord(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		w.log.Hold()
		w.join(joinRequest("g", ""))
		w.Advance(3 * time.Second)
		w.Advance(session) // the first record of the group says that it is empty
		w.wantState("g", Empty)
		c := deleteGroup(w, "g")
		w.log.Heal()
		wantErr(t, c.Get(), nil)
		w.Restart()
		_, err := w.C.Describe("g")
		wantErr(t, err, ErrGroupNotFound)
	})
}

// TestDeleteLargeGroup needs several appends for its tombstones.
func TestDeleteLargeGroup(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		name := strings.Repeat("n", 20_000)
		for i := range 10 {
			r := commitRequest(name, 1)
			r.Topics[0].Partitions = nil
			for p := range int32(10) {
				r.Topics[0].Partitions = append(r.Topics[0].Partitions,
					CommitPartition{Partition: int32(i)*10 + p, Offset: 1})
			}
			w.mustCommit(r)
		}
		if m := w.C.Metrics(); m.Offsets != 100 {
			t.Fatalf("%d offsets", m.Offsets)
		}
		wantErr(t, deleteGroup(w, name).Get(), nil)
		if m := w.C.Metrics(); m.Offsets != 0 {
			t.Fatalf("%d offsets are left", m.Offsets)
		}
		w.Restart()
		if m := w.C.Metrics(); m.Offsets != 0 {
			t.Fatalf("%d offsets are back", m.Offsets)
		}
	})
}

func TestDeleteOffsets(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		del := func(group string) CommitResponse {
			c := coordinatortest.NewResponse[CommitResponse](w.T)
			w.C.DeleteOffsets(DeleteOffsetsRequest{GroupID: group, Topics: []FetchTopic{
				{Topic: "orders", Partitions: []int32{0}},
				{Topic: "left", Partitions: []int32{0, 5}},
			}}, c.Reply)
			return c.Get()
		}
		wantErr(t, del("g").Err, ErrGroupNotFound)
		m := w.stable("g", 1)[0]
		r := commitRequest("g", 1)
		r.MemberID, r.Generation = m.MemberID, m.Generation
		r.Topics = append(r.Topics, CommitTopic{
			Topic: "left", Partitions: []CommitPartition{{Offset: 2}},
		})
		w.mustCommit(r)
		resp := del("g")
		wantErr(t, resp.Err, nil)
		wantErr(t, resp.Topics[0].Partitions[0].Err, ErrGroupSubscribed)
		wantErr(t, resp.Topics[1].Partitions[0].Err, nil)
		wantErr(t, resp.Topics[1].Partitions[1].Err, nil)
		if a, b := w.offset("g", "orders", 0), w.offset("g", "left", 0); a != 1 || b != -1 {
			t.Errorf("offsets are %d and %d", a, b)
		}
		w.Advance(session)
		wantErr(t, del("g").Topics[0].Partitions[0].Err, nil)
		if a := w.offset("g", "orders", 0); a != -1 {
			t.Errorf("offset is %d", a)
		}
	})
}

func TestGroupOutlivesItsDeletedOffsets(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		del := func() error {
			c := coordinatortest.NewResponse[CommitResponse](w.T)
			w.C.DeleteOffsets(DeleteOffsetsRequest{GroupID: "g", Topics: []FetchTopic{
				{Topic: "orders", Partitions: []int32{0}},
			}}, c.Reply)
			return c.Get().Err
		}
		w.mustCommit(commitRequest("g", 1))
		wantErr(t, del(), nil)
		wantErr(t, del(), nil) // the group is still found
		w.Restart()
		wantErr(t, del(), nil)
		w.Advance(2 * OffsetRetentionCheckDefault)
		wantErr(t, del(), ErrGroupNotFound)
		w.Restart()
		wantErr(t, del(), ErrGroupNotFound)
	})
}

func TestDeleteOffsetsOfAnotherKindOfGroup(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		r := joinRequest("g", "")
		r.ProtocolType = "connect"
		w.join(r)
		c := coordinatortest.NewResponse[CommitResponse](w.T)
		w.C.DeleteOffsets(DeleteOffsetsRequest{GroupID: "g"}, c.Reply)
		wantErr(t, c.Get().Err, ErrNonEmptyGroup)
	})
}

func TestForgetTopic(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		r := commitRequest("g", 1)
		r.Topics[0].TopicID = TopicID{1}
		r.Topics = append(r.Topics, CommitTopic{
			Topic: "other", Partitions: []CommitPartition{{Offset: 2}},
		})
		w.mustCommit(r)
		wantErr(t, w.C.ForgetTopic("orders", TopicID{2}), nil)
		w.WaitIdle()
		if got := w.offset("g", "orders", 0); got != 1 {
			t.Errorf("after the deletion of another topic with the same name, the offset is %d", got)
		}
		wantErr(t, w.C.ForgetTopic("orders", TopicID{1}), nil)
		w.WaitIdle()
		w.Restart()
		if a, b := w.offset("g", "orders", 0), w.offset("g", "other", 0); a != -1 || b != 2 {
			t.Errorf("offsets are %d and %d", a, b)
		}
	})
}

// ForgetTopic is never called, so the load has to remove the offsets.
func TestLoadingForgetsTopicsThatAreGone(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		r := commitRequest("g", 1)
		r.Topics[0].TopicID = TopicID(orders.ID)
		r.Topics = append(r.Topics,
			CommitTopic{Topic: "gone", TopicID: TopicID{2}, Partitions: []CommitPartition{{Offset: 2}}},
			CommitTopic{Topic: "by name", Partitions: []CommitPartition{{Offset: 3}}})
		w.mustCommit(r)
		for _, topics := range []consumer.Topics{oneTopic{}, noTopics{}} { // The second load checks the tombstone.
			w.o.Topics = func() consumer.Topics { return topics }
			w.Restart()
			w.WaitIdle()
			got := [3]int64{w.offset("g", "orders", 0), w.offset("g", "gone", 0), w.offset("g", "by name", 0)}
			if got != [3]int64{1, -1, 3} {
				t.Errorf("with %T the offsets are %d", topics, got)
			}
		}
	})
}

// The open transaction's topic has the same name as a deleted topic.
func TestLoadingKeepsAnOpenOffsetOfANewTopic(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		old, open := commitRequest("g", 1), txnRequest(producer, 5)
		old.Topics[0].TopicID, open.Topics[0].TopicID = TopicID{2}, TopicID(orders.ID)
		w.mustCommit(old)
		wantErr(t, w.commitTxn(open).Get().Topics[0].Partitions[0].Err, nil)
		w.Restart()
		w.WaitIdle()
		wantErr(t, w.end(producer, true).Get(), nil)
		if got, err := w.stableOffset(); got != 5 {
			t.Errorf("the offset is %d, %v", got, err)
		}
	})
}
