package groups

import (
	"errors"
	"iter"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
)

// oneTopic is a cluster with the topic "orders" of four partitions.
type oneTopic struct{}

var orders = assignor.Topic{ID: assignor.TopicID{1}, Partitions: 4}

func (oneTopic) Version() int64 { return 1 }

func (oneTopic) Topic(name string) (assignor.Topic, bool) { return orders, name == "orders" }

func (oneTopic) Name(id assignor.TopicID) (string, bool) { return "orders", id == orders.ID }

func (oneTopic) All() iter.Seq2[string, assignor.Topic] {
	return func(yield func(string, assignor.Topic) bool) { yield("orders", orders) }
}

func withTopics(o *Options) { o.Topics = func() consumer.Topics { return oneTopic{} } }

func consumerBeat(id string, epoch int32) consumer.HeartbeatRequest {
	r := consumer.HeartbeatRequest{MemberID: id, MemberEpoch: epoch, RebalanceTimeout: -1}
	if epoch == consumer.JoinEpoch {
		r.RebalanceTimeout, r.TopicNames = rebalance, []string{"orders"}
		r.Owned = []assignor.TopicPartitions{}
	}
	return r
}

func (w *harness) beat(group, id string, epoch int32) *response[consumer.HeartbeatResponse] {
	c := coordinatortest.NewResponse[consumer.HeartbeatResponse](w.T)
	w.C.ConsumerHeartbeat(group, consumerBeat(id, epoch), c.Reply)
	w.WaitIdle()
	return c
}

// consuming joins a member to an empty consumer group.
func (w *harness) consuming(group, id string) consumer.HeartbeatResponse {
	w.T.Helper()
	r := w.beat(group, id, consumer.JoinEpoch).Get()
	if r.Err != nil || r.MemberEpoch == 0 || r.Assignment.Count() != 4 {
		w.T.Fatalf("got %+v", r)
	}
	return r
}

func (w *harness) wantListed(group, state, kind string) {
	w.T.Helper()
	all, err := w.C.List(ListFilter{Types: []string{kind}})
	if err != nil || len(all) != 1 || all[0].GroupID != group || all[0].State != state {
		w.T.Fatalf("got %+v, %v, want %s %s", all, err, group, state)
	}
}

// TestConsumerGroup covers the life cycle of a group, with restarts.
func TestConsumerGroup(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		wantErr(t, w.beat("g", "a", 1).Get().Err, ErrUnknownMember)
		a := w.consuming("g", "a")
		w.wantListed("g", "Stable", "consumer")

		r := commitRequest("g", 7)
		r.MemberID, r.Generation = "a", a.MemberEpoch
		wantErr(t, w.commit(r).Get().Err, nil)
		r.Generation = a.MemberEpoch + 1
		wantErr(t, w.commit(r).Get().Err, consumer.ErrStaleMemberEpoch)
		r.Generation, r.BeforeMemberEpochs = a.MemberEpoch, true
		wantErr(t, w.commit(r).Get().Err, ErrUnsupportedVersion)
		r.MemberID, r.Generation = "", -1
		wantErr(t, w.commit(r).Get().Err, ErrUnknownMember)

		w.Restart()
		wantErr(t, w.beat("g", "a", a.MemberEpoch).Get().Err, nil)
		f := FetchRequest{GroupID: "g", MemberID: new("a"), MemberEpoch: a.MemberEpoch}
		if got := w.C.Fetch(f); got.Err != nil || len(got.Topics) != 1 {
			t.Errorf("got %+v", got)
		}
		f.MemberEpoch++
		wantErr(t, w.C.Fetch(f).Err, consumer.ErrStaleMemberEpoch)
		wantErr(t, w.C.Fetch(FetchRequest{GroupID: "g"}).Err, nil)

		d, err := w.C.DescribeConsumers("g")
		if err != nil || len(d.Members) != 1 || d.State != consumer.StateStable {
			t.Errorf("got %+v, %v", d, err)
		}
		_, err = w.C.Describe("g")
		wantErr(t, err, ErrGroupNotFound)
		wantErr(t, w.deleteGroup("g"), ErrNonEmptyGroup)

		wantErr(t, w.beat("g", "a", consumer.LeaveEpoch).Get().Err, nil)
		w.wantListed("g", "Empty", "consumer")
		wantErr(t, w.deleteGroup("g"), nil)
		w.Restart()
		if all, err := w.C.List(ListFilter{}); err != nil || len(all) > 0 {
			t.Errorf("%+v is left, %v", all, err)
		}
	})
}

func (w *harness) deleteGroup(group string) error {
	c := coordinatortest.NewResponse[error](w.T)
	w.C.DeleteGroup(group, c.Reply)
	return c.Get()
}

// The deletion of a group without offsets also waits for its tombstones, and reports a failed
// write.
func TestConsumerGroupIsDeletedDurably(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		w.consuming("g", "a")
		wantErr(t, w.beat("g", "a", consumer.LeaveEpoch).Get().Err, nil)
		w.log.Lose(errors.New("no space"))
		wantErr(t, w.deleteGroup("g"), ErrCoordinatorNotAvailable)

		w.log.Hold()
		deleted := coordinatortest.NewResponse[error](t)
		w.C.DeleteGroup("g", deleted.Reply)
		deleted.WantParked()
		w.log.Heal()
		wantErr(t, deleted.Get(), nil)
		w.Restart()
		if all, err := w.C.List(ListFilter{}); err != nil || len(all) > 0 {
			t.Errorf("%+v is left, %v", all, err)
		}
	})
}

// Responses wait for in-flight writes, even if they write nothing themselves.
func TestConsumerResponsesWaitForWrites(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		w.log.Hold()
		join := w.beat("g", "a", consumer.JoinEpoch)
		join.WantParked()
		idle := w.beat("g", "a", 1)
		idle.WantParked()
		w.log.Heal()
		wantErr(t, join.Get().Err, nil)
		wantErr(t, idle.Get().Err, nil)

		w.log.Lose(errors.New("no space"))
		wantErr(t, w.beat("g", "b", consumer.JoinEpoch).Get().Err, ErrCoordinatorNotAvailable)
		w.log.Reject(errors.New("no space"))
		wantErr(t, w.beat("g", "b", consumer.JoinEpoch).Get().Err, ErrCoordinatorNotAvailable)
		w.log.Heal()
		wantErr(t, w.beat("g", "b", consumer.JoinEpoch).Get().Err, nil)
		w.Restart()
		if d, _ := w.C.DescribeConsumers("g"); len(d.Members) != 2 {
			t.Errorf("after a restart the group is %+v", d)
		}
	})
}

func TestConsumerSessionTimeout(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		w.consuming("g", "a")
		w.Advance(44 * time.Second)
		wantErr(t, w.beat("g", "a", 1).Get().Err, nil)
		w.Advance(44 * time.Second)
		w.wantListed("g", "Stable", "consumer")
		w.Advance(time.Second)
		w.wantListed("g", "Empty", "consumer")
		wantErr(t, w.beat("g", "a", 1).Get().Err, ErrUnknownMember)
		if m := w.C.Metrics(); m.SessionTimeouts != 1 || m.Groups["Empty"] != 1 {
			t.Errorf("got %+v", m)
		}
	})
}

// The offsets and the group expire one retention period after the last member has left.
func TestConsumerOffsetsExpire(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		a := w.consuming("g", "a")
		r := commitRequest("g", 7)
		r.MemberID, r.Generation = "a", a.MemberEpoch
		wantErr(t, w.commit(r).Get().Err, nil)
		for range 8 * 24 * 60 * 2 { // eight days of heartbeats
			w.Clock.Advance(30 * time.Second)
			w.C.ConsumerHeartbeat("g", consumerBeat("a", a.MemberEpoch), func(consumer.HeartbeatResponse) {})
		}
		wantErr(t, w.beat("g", "a", consumer.LeaveEpoch).Get().Err, nil)
		w.Advance(6 * 24 * time.Hour)
		if got := w.C.Fetch(FetchRequest{GroupID: "g"}); len(got.Topics) != 1 {
			t.Fatalf("got %+v", got)
		}
		w.Advance(25 * time.Hour)
		if all, _ := w.C.List(ListFilter{}); len(all) > 0 {
			t.Errorf("%+v is left", all)
		}
	})
}

// An empty group can change its type and keeps its offsets.
func TestGroupsChangeTheirType(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		classic := w.stable("g", 1)[0]
		r := commitRequest("g", 7)
		r.MemberID, r.Generation = classic.MemberID, classic.Generation
		wantErr(t, w.commit(r).Get().Err, nil)
		w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{{MemberID: classic.MemberID}}}).Get()

		w.consuming("g", "a")
		w.Restart()
		w.wantListed("g", "Stable", "consumer")
		r2 := joinRequest("g", "")
		r2.ProtocolType = "connect"
		wantErr(t, w.join(r2).Get().Err, ErrInconsistentGroupProtocol)
		wantErr(t, w.beat("g", "a", consumer.LeaveEpoch).Get().Err, nil)

		wantErr(t, w.join(joinRequest("g", "")).Get().Err, ErrCoordinatorNotAvailable)
		w.stable("g", 1)
		w.Restart()
		w.wantListed("g", "Stable", "classic")
		if got := w.C.Fetch(FetchRequest{GroupID: "g"}); len(got.Topics) != 1 {
			t.Errorf("the offsets are %+v", got)
		}
	})
}

// A transactional commit must either carry the member's current epoch or be anonymous.
func TestConsumersCommitInTransactions(t *testing.T) {
	withHarness(t, withTopics, func(w *harness) {
		a := w.consuming("g", "a")
		r := txnRequest(producer, 7)
		for _, c := range []struct {
			member string
			epoch  int32
			want   error
		}{
			{"", -1, nil},
			{"a", a.MemberEpoch, nil},
			{"a", a.MemberEpoch + 1, ErrIllegalGeneration},
			{"a", -1, ErrIllegalGeneration},
			{"b", a.MemberEpoch, ErrUnknownMember},
		} {
			r.MemberID, r.Generation = c.member, c.epoch
			wantErr(t, w.commitTxn(r).Get().Err, c.want)
		}
	})
}

// slowTopics blocks the iteration over all topics until matched is closed.
type slowTopics struct {
	oneTopic
	matched chan struct{}
}

func (s slowTopics) All() iter.Seq2[string, assignor.Topic] {
	return func(yield func(string, assignor.Topic) bool) {
		<-s.matched
		s.oneTopic.All()(yield)
	}
}

// A slow regular expression match must not block other requests of the shard.
func TestSlowRegexDoesNotBlockShard(t *testing.T) {
	var topics slowTopics
	withHarness(t, func(o *Options) {
		topics.matched = make(chan struct{})
		o.Topics = func() consumer.Topics { return topics }
	}, func(w *harness) {
		r := consumerBeat("a", consumer.JoinEpoch)
		r.TopicNames, r.TopicRegex = nil, new("ord.*")
		a := coordinatortest.NewResponse[consumer.HeartbeatResponse](t)
		// The goroutine exits after the topics are matched. The test waits for its response.
		go func() { w.C.ConsumerHeartbeat("g", r, a.Reply) }()
		a.WantParked()
		w.mustCommit(commitRequest("h", 1))
		close(topics.matched)
		if got := a.Get(); got.Err != nil || got.Assignment.Count() != 4 {
			t.Errorf("got %+v", got)
		}
	})
}
