package groups

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/share"
)

// someTopics is one version of a cluster's topics.
type someTopics struct {
	version int64
	byName  map[string]assignor.Topic
}

func (s *someTopics) Version() int64 { return s.version }

func (s *someTopics) Topic(name string) (assignor.Topic, bool) {
	t, ok := s.byName[name]
	return t, ok
}

func (s *someTopics) Name(id assignor.TopicID) (string, bool) {
	for name, t := range s.byName {
		if t.ID == id {
			return name, true
		}
	}
	return "", false
}

func (s *someTopics) All() iter.Seq2[string, assignor.Topic] { return maps.All(s.byName) }

// sharing is a world whose topics change. It begins with "orders".
type sharing struct {
	*world
	topics atomic.Pointer[someTopics]
}

var jobs = assignor.Topic{ID: assignor.TopicID{2, 7}, Partitions: 3}

func inSharing(t *testing.T, change func(o *Options), story func(w *sharing)) {
	t.Helper()
	s := &sharing{}
	s.topics.Store(&someTopics{1, map[string]assignor.Topic{"orders": orders}})
	inWorld(t, func(o *Options) {
		if o.Topics = func() consumer.Topics { return s.topics.Load() }; change != nil {
			change(o)
		}
	}, func(w *world) {
		s.world = w
		story(s)
	})
}

// setTopic makes or changes one, and removes one without partitions.
func (w *sharing) setTopic(name string, t assignor.Topic) {
	next := &someTopics{w.topics.Load().version + 1, maps.Clone(w.topics.Load().byName)}
	if next.byName[name] = t; t.Partitions == 0 {
		delete(next.byName, name)
	}
	w.topics.Store(next)
}

func (w *world) shareBeat(group, id string, epoch int32, topics ...string) *answer[share.HeartbeatResponse] {
	c := coordinatortest.NewAnswer[share.HeartbeatResponse](w.T)
	w.C.ShareHeartbeat(group, share.HeartbeatRequest{MemberID: id, MemberEpoch: epoch, TopicNames: topics}, c.Reply)
	w.Settle()
	return c
}

// shares is a heartbeat to the group "g" that is accepted.
func (w *world) shares(id string, epoch int32, topics ...string) share.HeartbeatResponse {
	w.T.Helper()
	r := w.shareBeat("g", id, epoch, topics...).Get()
	wantErr(w.T, r.Err, nil)
	return r
}

func (w *world) describeShares() share.Description {
	w.T.Helper()
	d, err := w.C.DescribeShares("g")
	wantErr(w.T, err, nil)
	return d
}

func (w *world) wantSharers(want ...string) {
	w.T.Helper()
	var got []string
	for _, m := range w.describeShares().Members {
		got = append(got, m.MemberID)
	}
	if w.checkMemory(); !slices.Equal(got, want) {
		w.T.Fatalf("the members are %v, want %v", got, want)
	}
}

// wantTold checks that a member hears of so many partitions, in an epoch after another one.
func (w *world) wantTold(r share.HeartbeatResponse, after int32, partitions int) int32 {
	w.T.Helper()
	if r.MemberEpoch <= after || !r.HasAssignment || r.Assignment.Count() != partitions {
		w.T.Fatalf("got %+v, want %d partitions after epoch %d", r, partitions, after)
	}
	return r.MemberEpoch
}

func TestShareEpochs(t *testing.T) {
	inSharing(t, nil, func(w *sharing) {
		wantErr(t, w.shareBeat("g", "a", 1).Get().Err, ErrUnknownMember)
		first := w.wantTold(w.shares("a", 0, "orders"), 0, 4)
		w.wantListed("g", "Stable", "share")
		size := w.log.size()
		if r := w.shares("a", first); r.MemberEpoch != first || r.HasAssignment || w.log.size() != size ||
			r.HeartbeatInterval != 5*time.Second {
			t.Errorf("a heartbeat without news gets %+v, and has written %d records", r, w.log.size()-size)
		}
		w.shares("b", 0, "orders")
		second := w.wantTold(w.shares("a", first), first, 4)
		w.shares("b", share.LeaveEpoch)
		// The answers with the second and the third epoch are lost.
		third := w.wantTold(w.shares("a", first), second, 4)
		w.wantTold(w.shares("a", first), second, 4)
		w.shares("b", 0, "orders")
		fourth := w.wantTold(w.shares("a", third), third, 4)
		for _, epoch := range []int32{first, second, fourth + 1} {
			wantErr(t, w.shareBeat("g", "a", epoch).Get().Err, consumer.ErrFencedMemberEpoch)
		}
		w.wantTold(w.shares("a", 0, "orders"), third, 4)
		wantErr(t, w.shareBeat("g", "c", share.LeaveEpoch).Get().Err, ErrUnknownMember)
		w.shares("a", share.LeaveEpoch)
		w.shares("b", share.LeaveEpoch)
		w.wantListed("g", "Empty", "share")
		wantErr(t, w.shareBeat("g", "a", fourth).Get().Err, ErrUnknownMember)
	})
}

func TestShareSessionsAndSize(t *testing.T) {
	inSharing(t, func(o *Options) {
		o.ShareOf = func(string) share.Options {
			return share.Options{SessionTimeout: session, HeartbeatInterval: time.Second, MaxSize: 2}
		}
	}, func(w *sharing) {
		w.shares("a", 0, "orders")
		w.shares("b", 0, "orders")
		wantErr(t, w.shareBeat("g", "c", 0, "orders").Get().Err, consumer.ErrGroupMaxSizeReached)
		w.Advance(session - time.Millisecond)
		b := w.shares("b", 0, "orders") // A member may join again in a full group.
		wantErr(t, w.shareBeat("g", "a", 99).Get().Err, consumer.ErrFencedMemberEpoch)
		w.wantSharers("a", "b")
		w.Advance(time.Millisecond)
		w.wantSharers("b")
		w.wantTold(w.shares("b", b.MemberEpoch), b.MemberEpoch, 4)
		w.shares("c", 0, "orders")
		w.Advance(session / 2)
		w.Restart()
		w.Advance(session - time.Millisecond)
		w.wantSharers("b", "c")
		w.Advance(time.Millisecond)
		w.Restart()
		w.wantSharers()
		w.Advance(30 * 24 * time.Hour)
		w.wantListed("g", "Empty", "share")
	})
}

func TestShareAssignmentsFollowTopics(t *testing.T) {
	inSharing(t, nil, func(w *sharing) {
		epoch := w.wantTold(w.shares("a", 0, "jobs"), 0, 0)
		w.setTopic("jobs", jobs)
		epoch = w.wantTold(w.shares("a", epoch), epoch, 3)
		w.setTopic("other", assignor.Topic{ID: assignor.TopicID{3}, Partitions: 1})
		if r := w.shares("a", epoch); r.MemberEpoch != epoch || r.HasAssignment {
			t.Errorf("a topic of others gives %+v", r)
		}
		w.setTopic("jobs", assignor.Topic{ID: jobs.ID, Partitions: 5})
		w.describeShares() // It is the first to see that.
		epoch = w.wantTold(w.shares("a", epoch), epoch, 5)
		epoch = w.wantTold(w.shares("a", epoch, "orders", "jobs"), epoch, 9)
		w.setTopic("jobs", assignor.Topic{})
		epoch = w.wantTold(w.shares("a", epoch), epoch, 4)
		w.Close()
		w.setTopic("jobs", jobs)
		w.Open()
		w.wantTold(w.shares("a", epoch), epoch, 7)
	})
}

func TestShareAssignmentsAreEven(t *testing.T) {
	inSharing(t, nil, func(w *sharing) {
		for members := 1; members <= 24; members++ {
			w.shares(fmt.Sprint("m", members), 0, "jobs")
			for partitions := 1; partitions <= 26; partitions++ {
				w.setTopic("jobs", assignor.Topic{ID: assignor.TopicID{255, byte(partitions)}, Partitions: int32(partitions)})
				sharers, loads := make([]int, partitions), []int{}
				for _, m := range w.describeShares().Members {
					for _, topic := range m.Assignment {
						for _, p := range slices.Compact(slices.Clone(topic.Partitions)) {
							sharers[p]++
						}
					}
					loads = append(loads, m.Assignment.Count())
				}
				if slices.Min(sharers) < min(members, 2) || slices.Max(sharers) > slices.Min(sharers) ||
					slices.Min(loads) == 0 || slices.Max(loads) > slices.Min(loads)+1 {
					t.Fatalf("the partitions have %v members, and the members %v partitions", sharers, loads)
				}
			}
		}
	})
}

// TestShareMembersKeepTheirPartitionsInARestart: the first two have all, which no fresh deal gives them.
func TestShareMembersKeepTheirPartitionsInARestart(t *testing.T) {
	inSharing(t, nil, func(w *sharing) {
		for _, id := range []string{"a", "b", "c", "d"} {
			w.shares(id, 0, "orders")
		}
		before := w.describeShares().Members
		w.Restart()
		if after := w.describeShares().Members; !reflect.DeepEqual(after, before) || after[0].Assignment.Count() != 4 {
			t.Errorf("got %+v, want %+v", after, before)
		}
	})
}

func TestShareMembersOutliveARestart(t *testing.T) {
	inSharing(t, nil, func(w *sharing) {
		r := share.HeartbeatRequest{
			MemberID: "a", RackID: ptr("north"), TopicNames: []string{"orders", "jobs"}, ClientID: "c", ClientHost: "/h",
		}
		c := coordinatortest.NewAnswer[share.HeartbeatResponse](t)
		w.C.ShareHeartbeat("g", r, c.Reply)
		w.shares("b", 0, "orders")
		w.shares("b", share.LeaveEpoch)
		before := w.describeShares()
		w.Restart()
		after := w.describeShares()
		if !reflect.DeepEqual(after.Members, before.Members) || after.Members[0].RackID != "north" {
			t.Errorf("got %+v, want %+v", after.Members, before.Members)
		}
		w.wantTold(w.shares("a", c.Get().MemberEpoch), before.Epoch, 4)
	})
}

// TestShareAnswersWait for the disk if they have changed something. Others do not.
func TestShareAnswersWait(t *testing.T) {
	inSharing(t, nil, func(w *sharing) {
		epoch := w.shares("a", 0, "orders").MemberEpoch
		w.log.Hold()
		w.shares("a", epoch)
		join, told := w.shareBeat("g", "b", 0, "orders"), w.shareBeat("g", "a", epoch)
		join.WantParked()
		told.WantParked()
		w.log.Free()
		w.wantTold(join.Get(), epoch, 4)
		w.wantTold(told.Get(), epoch, 4)
	})
}

// TestShareWritesFail: the member hears of it, and what was not stored is stored later.
func TestShareWritesFail(t *testing.T) {
	for _, fail := range []func(l *memLog, err error){(*memLog).Refuse, (*memLog).Lose} {
		inSharing(t, nil, func(w *sharing) {
			fail(w.log, errors.New("no space"))
			wantErr(t, w.shareBeat("g", "a", 0, "orders").Get().Err, ErrCoordinatorNotAvailable)
			w.log.Free()
			epoch := w.shares("a", 0, "orders").MemberEpoch
			w.shares("b", 0, "orders")
			fail(w.log, errors.New("no space"))
			wantErr(t, w.shareBeat("g", "b", share.LeaveEpoch).Get().Err, ErrCoordinatorNotAvailable)
			wantErr(t, w.shareBeat("g", "a", epoch).Get().Err, ErrCoordinatorNotAvailable)
			w.log.Free()
			epoch = w.wantTold(w.shares("a", epoch), epoch, 4)
			w.Restart()
			w.wantSharers("a")
			w.wantTold(w.shares("a", epoch), epoch, 4)
		})
	}
}

func TestAShareGroupIsOfNoOtherType(t *testing.T) {
	inSharing(t, nil, func(w *sharing) {
		refuses := func() {
			size := w.log.size()
			wantErr(t, w.join(joinRequest("g", "")).Get().Err, ErrInconsistentGroupProtocol)
			wantErr(t, w.heartbeat("g", JoinResponse{MemberID: "a", Generation: 1}), ErrUnknownMember)
			wantErr(t, w.sync(SyncRequest{GroupID: "g", MemberID: "a"}).Get().Err, ErrUnknownMember)
			wantErr(t, w.beat("g", "a", consumer.JoinEpoch).Get().Err, ErrGroupNotFound)
			wantErr(t, w.commit(commitRequest("g", 1)).Get().Err, ErrGroupNotFound)
			wantErr(t, w.commitTxn(txnRequest(1, 1)).Get().Err, ErrGroupNotFound)
			wantErr(t, coordinatortest.Ask(t, w.C.DeleteOffsets, DeleteOffsetsRequest{GroupID: "g"}).Get().Err,
				ErrGroupNotFound)
			_, err := w.C.Describe("g")
			wantErr(t, err, ErrGroupNotFound)
			_, err = w.C.DescribeConsumers("g")
			if wantErr(t, err, ErrGroupNotFound); w.log.size() != size {
				t.Errorf("refusals have written %d records", w.log.size()-size)
			}
		}
		w.shares("a", 0, "orders")
		refuses()
		wantErr(t, w.deleteGroup("g"), ErrNonEmptyGroup)
		w.wantSharers("a")
		w.shares("a", share.LeaveEpoch)
		refuses()
		w.Restart()
		refuses()
		wantErr(t, w.deleteGroup("g"), nil)
		w.consuming("g", "a")
		w.Restart()
		w.wantListed("g", "Stable", "consumer")
	})
}

func TestOtherGroupsAreNoShareGroups(t *testing.T) {
	for name, begin := range map[string]func(w *world) (end func()){
		"classic": func(w *world) func() {
			w.stable("g", 1)
			return func() { w.Advance(session) }
		},
		"consumer": func(w *world) func() {
			w.consuming("g", "a")
			return func() { w.beat("g", "a", consumer.LeaveEpoch) }
		},
		"offsets": func(w *world) func() {
			w.mustCommit(commitRequest("g", 1))
			return func() {}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSharing(t, nil, func(w *sharing) {
				for _, next := range []func(){begin(w.world), func() { wantErr(t, w.deleteGroup("g"), nil) }} {
					wantErr(t, w.shareBeat("g", "a", 0, "orders").Get().Err, share.ErrNotShareGroup)
					wantErr(t, w.resetShares(5, ordersAt(0)), share.ErrNotShareGroup)
					wantErr(t, w.removeShares(orders.ID), share.ErrNotShareGroup)
					_, err := w.C.DescribeShares("g")
					if wantErr(t, err, share.ErrNotShareGroup); w.claim(ordersAt(0)).Verdict != share.Unwanted {
						t.Error("a claim is not refused")
					}
					next()
				}
				w.shares("a", 0, "orders")
				w.Restart()
				w.wantListed("g", "Stable", "share")
			})
		})
	}
}

// TestAnOlderReleaseHasGivenTheIDAway, for it has not seen the share group.
func TestAnOlderReleaseHasGivenTheIDAway(t *testing.T) {
	for kind, begin := range map[string]func(w *world){
		"classic":  func(w *world) { w.stable("g", 1) },
		"consumer": func(w *world) { w.consuming("g", "a") },
	} {
		var records []coordinator.Record
		for _, story := range []func(w *world){func(w *world) { w.shares("a", 0, "orders") }, begin} {
			inSharing(t, nil, func(w *sharing) {
				story(w.world)
				stored, _ := w.log.Records()
				for _, s := range stored {
					records = append(records, s.Record)
				}
			})
		}
		inSharing(t, nil, func(w *sharing) {
			w.log.Fill(records...)
			w.Restart()
			w.wantListed("g", "Stable", kind)
			wantErr(t, w.shareBeat("g", "b", 0, "orders").Get().Err, share.ErrOtherType)
		})
	}
}
