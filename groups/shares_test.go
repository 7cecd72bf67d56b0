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

// shareHarness is a harness with changeable topics. It starts with the topic "orders".
type shareHarness struct {
	*harness
	topics atomic.Pointer[someTopics]
}

var jobs = assignor.Topic{ID: assignor.TopicID{2, 7}, Partitions: 3}

func withShareHarness(t *testing.T, change func(o *Options), scenario func(w *shareHarness)) {
	t.Helper()
	s := &shareHarness{}
	s.topics.Store(&someTopics{1, map[string]assignor.Topic{"orders": orders}})
	withHarness(t, func(o *Options) {
		o.Topics = func() consumer.Topics { return s.topics.Load() }
		if change != nil {
			change(o)
		}
	}, func(w *harness) {
		s.harness = w
		scenario(s)
	})
}

// setTopic creates or changes a topic, or deletes it if t has no partitions.
func (w *shareHarness) setTopic(name string, t assignor.Topic) {
	next := &someTopics{w.topics.Load().version + 1, maps.Clone(w.topics.Load().byName)}
	next.byName[name] = t
	if t.Partitions == 0 {
		delete(next.byName, name)
	}
	w.topics.Store(next)
}

func (w *harness) shareBeat(group, id string, epoch int32, topics ...string) *response[share.HeartbeatResponse] {
	c := coordinatortest.NewResponse[share.HeartbeatResponse](w.T)
	w.C.ShareHeartbeat(group, share.HeartbeatRequest{MemberID: id, MemberEpoch: epoch, TopicNames: topics}, c.Reply)
	w.WaitIdle()
	return c
}

// shares sends a heartbeat to group "g" and requires it to succeed.
func (w *harness) shares(id string, epoch int32, topics ...string) share.HeartbeatResponse {
	w.T.Helper()
	r := w.shareBeat("g", id, epoch, topics...).Get()
	wantErr(w.T, r.Err, nil)
	return r
}

func (w *harness) describeShares() share.Description {
	w.T.Helper()
	d, err := w.C.DescribeShares("g")
	wantErr(w.T, err, nil)
	return d
}

func (w *harness) wantSharers(want ...string) {
	w.T.Helper()
	var got []string
	for _, m := range w.describeShares().Members {
		got = append(got, m.MemberID)
	}
	w.checkMemory()
	if !slices.Equal(got, want) {
		w.T.Fatalf("the members are %v, want %v", got, want)
	}
}

// wantAssigned checks that the response assigns the given number of partitions, in an epoch above
// after.
func (w *harness) wantAssigned(r share.HeartbeatResponse, after int32, partitions int) int32 {
	w.T.Helper()
	if r.MemberEpoch <= after || !r.HasAssignment || r.Assignment.Count() != partitions {
		w.T.Fatalf("got %+v, want %d partitions after epoch %d", r, partitions, after)
	}
	return r.MemberEpoch
}

func TestShareEpochs(t *testing.T) {
	withShareHarness(t, nil, func(w *shareHarness) {
		wantErr(t, w.shareBeat("g", "a", 1).Get().Err, ErrUnknownMember)
		first := w.wantAssigned(w.shares("a", 0, "orders"), 0, 4)
		w.wantListed("g", "Stable", "share")
		size := w.log.size()
		if r := w.shares("a", first); r.MemberEpoch != first || r.HasAssignment || w.log.size() != size ||
			r.HeartbeatInterval != 5*time.Second {
			t.Errorf("an unchanged heartbeat got %+v and wrote %d records", r, w.log.size()-size)
		}
		w.shares("b", 0, "orders")
		second := w.wantAssigned(w.shares("a", first), first, 4)
		w.shares("b", share.LeaveEpoch)
		// The responses with the second and the third epoch are lost.
		third := w.wantAssigned(w.shares("a", first), second, 4)
		w.wantAssigned(w.shares("a", first), second, 4)
		w.shares("b", 0, "orders")
		fourth := w.wantAssigned(w.shares("a", third), third, 4)
		for _, epoch := range []int32{first, second, fourth + 1} {
			wantErr(t, w.shareBeat("g", "a", epoch).Get().Err, consumer.ErrFencedMemberEpoch)
		}
		w.wantAssigned(w.shares("a", 0, "orders"), third, 4)
		wantErr(t, w.shareBeat("g", "c", share.LeaveEpoch).Get().Err, ErrUnknownMember)
		w.shares("a", share.LeaveEpoch)
		w.shares("b", share.LeaveEpoch)
		w.wantListed("g", "Empty", "share")
		wantErr(t, w.shareBeat("g", "a", fourth).Get().Err, ErrUnknownMember)
	})
}

func TestShareSessionsAndSize(t *testing.T) {
	withShareHarness(t, func(o *Options) {
		o.ShareOf = func(string) share.Options {
			return share.Options{SessionTimeout: session, HeartbeatInterval: time.Second, MaxSize: 2}
		}
	}, func(w *shareHarness) {
		w.shares("a", 0, "orders")
		w.shares("b", 0, "orders")
		wantErr(t, w.shareBeat("g", "c", 0, "orders").Get().Err, consumer.ErrGroupMaxSizeReached)
		w.Advance(session - time.Millisecond)
		b := w.shares("b", 0, "orders") // A member may join again in a full group.
		wantErr(t, w.shareBeat("g", "a", 99).Get().Err, consumer.ErrFencedMemberEpoch)
		w.wantSharers("a", "b")
		w.Advance(time.Millisecond)
		w.wantSharers("b")
		w.wantAssigned(w.shares("b", b.MemberEpoch), b.MemberEpoch, 4)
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
	withShareHarness(t, nil, func(w *shareHarness) {
		epoch := w.wantAssigned(w.shares("a", 0, "jobs"), 0, 0)
		w.setTopic("jobs", jobs)
		epoch = w.wantAssigned(w.shares("a", epoch), epoch, 3)
		w.setTopic("other", assignor.Topic{ID: assignor.TopicID{3}, Partitions: 1})
		if r := w.shares("a", epoch); r.MemberEpoch != epoch || r.HasAssignment {
			t.Errorf("after an unrelated topic change, got %+v", r)
		}
		w.setTopic("jobs", assignor.Topic{ID: jobs.ID, Partitions: 5})
		w.describeShares() // Describe sees the change before any heartbeat does.
		epoch = w.wantAssigned(w.shares("a", epoch), epoch, 5)
		epoch = w.wantAssigned(w.shares("a", epoch, "orders", "jobs"), epoch, 9)
		w.setTopic("jobs", assignor.Topic{})
		epoch = w.wantAssigned(w.shares("a", epoch), epoch, 4)
		w.Close()
		w.setTopic("jobs", jobs)
		w.Open()
		w.wantAssigned(w.shares("a", epoch), epoch, 7)
	})
}

func TestShareAssignmentsAreEven(t *testing.T) {
	withShareHarness(t, nil, func(w *shareHarness) {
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

// The first two members have all partitions, which an assignment from scratch would not reproduce.
func TestShareMembersKeepTheirPartitionsInARestart(t *testing.T) {
	withShareHarness(t, nil, func(w *shareHarness) {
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
	withShareHarness(t, nil, func(w *shareHarness) {
		r := share.HeartbeatRequest{
			MemberID: "a", RackID: new("north"), TopicNames: []string{"orders", "jobs"}, ClientID: "c", ClientHost: "/h",
		}
		c := coordinatortest.NewResponse[share.HeartbeatResponse](t)
		w.C.ShareHeartbeat("g", r, c.Reply)
		w.shares("b", 0, "orders")
		w.shares("b", share.LeaveEpoch)
		before := w.describeShares()
		w.Restart()
		after := w.describeShares()
		if !reflect.DeepEqual(after.Members, before.Members) || after.Members[0].RackID != "north" {
			t.Errorf("got %+v, want %+v", after.Members, before.Members)
		}
		w.wantAssigned(w.shares("a", c.Get().MemberEpoch), before.Epoch, 4)
	})
}

// Only heartbeats that change the group wait for the disk.
func TestShareResponsesWaitForWrites(t *testing.T) {
	withShareHarness(t, nil, func(w *shareHarness) {
		epoch := w.shares("a", 0, "orders").MemberEpoch
		w.log.Hold()
		w.shares("a", epoch)
		join, heartbeat := w.shareBeat("g", "b", 0, "orders"), w.shareBeat("g", "a", epoch)
		join.WantParked()
		heartbeat.WantParked()
		w.log.Heal()
		w.wantAssigned(join.Get(), epoch, 4)
		w.wantAssigned(heartbeat.Get(), epoch, 4)
	})
}

// A failed write is reported to the member and repeated later.
func TestShareWritesFail(t *testing.T) {
	for _, fail := range []func(l *memLog, err error){(*memLog).Reject, (*memLog).Lose} {
		withShareHarness(t, nil, func(w *shareHarness) {
			fail(w.log, errors.New("no space"))
			wantErr(t, w.shareBeat("g", "a", 0, "orders").Get().Err, ErrCoordinatorNotAvailable)
			w.log.Heal()
			epoch := w.shares("a", 0, "orders").MemberEpoch
			w.shares("b", 0, "orders")
			fail(w.log, errors.New("no space"))
			wantErr(t, w.shareBeat("g", "b", share.LeaveEpoch).Get().Err, ErrCoordinatorNotAvailable)
			wantErr(t, w.shareBeat("g", "a", epoch).Get().Err, ErrCoordinatorNotAvailable)
			w.log.Heal()
			epoch = w.wantAssigned(w.shares("a", epoch), epoch, 4)
			w.Restart()
			w.wantSharers("a")
			w.wantAssigned(w.shares("a", epoch), epoch, 4)
		})
	}
}

func TestShareGroupRejectsOtherProtocols(t *testing.T) {
	withShareHarness(t, nil, func(w *shareHarness) {
		wantRejected := func() {
			size := w.log.size()
			wantErr(t, w.join(joinRequest("g", "")).Get().Err, ErrInconsistentGroupProtocol)
			wantErr(t, w.heartbeat("g", JoinResponse{MemberID: "a", Generation: 1}), ErrUnknownMember)
			wantErr(t, w.sync(SyncRequest{GroupID: "g", MemberID: "a"}).Get().Err, ErrUnknownMember)
			wantErr(t, w.beat("g", "a", consumer.JoinEpoch).Get().Err, ErrGroupNotFound)
			wantErr(t, w.commit(commitRequest("g", 1)).Get().Err, ErrGroupNotFound)
			wantErr(t, w.commitTxn(txnRequest(1, 1)).Get().Err, ErrGroupNotFound)
			wantErr(t, coordinatortest.Send(t, w.C.DeleteOffsets, DeleteOffsetsRequest{GroupID: "g"}).Get().Err,
				ErrGroupNotFound)
			_, err := w.C.Describe("g")
			wantErr(t, err, ErrGroupNotFound)
			_, err = w.C.DescribeConsumers("g")
			wantErr(t, err, ErrGroupNotFound)
			if w.log.size() != size {
				t.Errorf("refusals have written %d records", w.log.size()-size)
			}
		}
		w.shares("a", 0, "orders")
		wantRejected()
		wantErr(t, w.deleteGroup("g"), ErrNonEmptyGroup)
		w.wantSharers("a")
		w.shares("a", share.LeaveEpoch)
		wantRejected()
		w.Restart()
		wantRejected()
		wantErr(t, w.deleteGroup("g"), nil)
		w.consuming("g", "a")
		w.Restart()
		w.wantListed("g", "Stable", "consumer")
	})
}

func TestOtherGroupsRejectShareRequests(t *testing.T) {
	for name, begin := range map[string]func(w *harness) (end func()){
		"classic": func(w *harness) func() {
			w.stable("g", 1)
			return func() { w.Advance(session) }
		},
		"consumer": func(w *harness) func() {
			w.consuming("g", "a")
			return func() { w.beat("g", "a", consumer.LeaveEpoch) }
		},
		"offsets": func(w *harness) func() {
			w.mustCommit(commitRequest("g", 1))
			return func() {}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withShareHarness(t, nil, func(w *shareHarness) {
				for _, next := range []func(){begin(w.harness), func() { wantErr(t, w.deleteGroup("g"), nil) }} {
					wantErr(t, w.shareBeat("g", "a", 0, "orders").Get().Err, share.ErrNotShareGroup)
					wantErr(t, w.resetShares(5, ordersAt(0)), share.ErrNotShareGroup)
					wantErr(t, w.removeShares(orders.ID), share.ErrNotShareGroup)
					_, err := w.C.DescribeShares("g")
					wantErr(t, err, share.ErrNotShareGroup)
					if w.claim(ordersAt(0)).Verdict != share.NotSubscribed {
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

// An older release, which ignores share group records, has reused the group ID.
func TestShareGroupIDReusedByOlderRelease(t *testing.T) {
	for kind, begin := range map[string]func(w *harness){
		"classic":  func(w *harness) { w.stable("g", 1) },
		"consumer": func(w *harness) { w.consuming("g", "a") },
	} {
		var records []coordinator.Record
		for _, scenario := range []func(w *harness){func(w *harness) { w.shares("a", 0, "orders") }, begin} {
			withShareHarness(t, nil, func(w *shareHarness) {
				scenario(w.harness)
				stored, _ := w.log.Records()
				for _, s := range stored {
					records = append(records, s.Record)
				}
			})
		}
		withShareHarness(t, nil, func(w *shareHarness) {
			w.log.Fill(records...)
			w.Restart()
			w.wantListed("g", "Stable", kind)
			wantErr(t, w.shareBeat("g", "b", 0, "orders").Get().Err, share.ErrOtherType)
		})
	}
}
