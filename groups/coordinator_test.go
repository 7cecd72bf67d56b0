package groups

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
)

func TestOptionsValidate(t *testing.T) {
	open := func(int32) (coordinator.Log, error) { return &memLog{}, nil }
	tests := map[string]struct {
		o  Options
		ok bool
	}{
		"defaults":         {Options{OpenLog: open}, true},
		"no log":           {Options{}, false},
		"bounds reversed":  {Options{OpenLog: open, SessionTimeoutMin: time.Hour}, false},
		"negative members": {Options{OpenLog: open, GroupMaxSize: -1}, false},
		"negative shards":  {Options{OpenLog: open, Partitions: -1}, false},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			tt.o.EnsureDefaults()
			if err := tt.o.Validate(); (err == nil) != tt.ok {
				t.Errorf("Validate: %v", err)
			}
		})
	}
}

func TestListAndDescribe(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		members := w.stable("b", 2)
		w.mustCommit(commitRequest("a", 1))
		tests := []struct {
			f    ListFilter
			want []string
		}{
			{ListFilter{}, []string{"a", "b"}},
			{ListFilter{States: []string{"stable"}}, []string{"b"}},
			{ListFilter{States: []string{"Empty", "Stable"}}, []string{"a", "b"}},
			{ListFilter{States: []string{"nonsense"}}, nil},
			{ListFilter{Types: []string{"Classic"}}, []string{"a", "b"}},
			{ListFilter{Types: []string{"consumer"}}, nil},
		}
		for _, tt := range tests {
			all, err := w.C.List(tt.f)
			wantErr(t, err, nil)
			var ids []string
			for _, l := range all {
				ids = append(ids, l.GroupID)
			}
			if !slices.Equal(ids, tt.want) {
				t.Errorf("%+v lists %v, want %v", tt.f, ids, tt.want)
			}
		}
		all, _ := w.C.List(ListFilter{States: []string{"Stable"}})
		if want := (Listing{"b", "consumer", "Stable", "classic"}); all[0] != want {
			t.Errorf("listed %+v, want %+v", all[0], want)
		}

		_, err := w.C.Describe("none")
		wantErr(t, err, ErrGroupNotFound)
		d, err := w.C.Describe("b")
		wantErr(t, err, nil)
		if d.State != "Stable" || d.Protocol != "range" || len(d.Members) != 2 {
			t.Fatalf("described %+v", d)
		}
		m := d.Members[1]
		if m.MemberID != members[1].MemberID || m.ClientID != "client" ||
			m.ClientHost != "/127.0.0.1" || string(m.Assignment) != m.MemberID ||
			!slices.Equal(m.Metadata, subscription("orders")) {
			t.Errorf("described %+v", m)
		}
		w.join(joinRequest("b", members[0].MemberID))
		d, _ = w.C.Describe("b")
		if d.State != "PreparingRebalance" || d.Protocol != "" || d.Members[0].Metadata != nil ||
			len(d.Members[0].Assignment) == 0 {
			t.Errorf("described %+v", d)
		}
		got := w.C.Metrics()
		if got.Groups["Empty"] != 1 || got.Groups["PreparingRebalance"] != 1 ||
			got.Members != 2 || got.Offsets != 1 || got.Rebalances != 1 || got.Commits != 1 {
			t.Errorf("metrics %+v", got)
		}
	})
}

// everyRequest checks that each type of request fails with want.
func everyRequest(w *harness, want error) {
	w.T.Helper()
	t := w.T
	wantErr(t, w.join(joinRequest("g", "")).Get().Err, want)
	wantErr(t, w.sync(SyncRequest{GroupID: "g"}).Get().Err, want)
	beat := want
	if errors.Is(want, ErrCoordinatorLoading) {
		beat = nil // heartbeats succeed while the shard loads
	}
	wantErr(t, w.C.Heartbeat(HeartbeatRequest{GroupID: "g"}), beat)
	wantErr(t, w.leave(LeaveRequest{GroupID: "g"}).Get().Err, want)
	wantErr(t, w.commit(commitRequest("g", 1)).Get().Err, want)
	wantErr(t, w.C.Fetch(FetchRequest{GroupID: "g"}).Err, want)
	wantErr(t, deleteGroup(w, "g").Get(), want)
	wantErr(t, w.C.ForgetTopic("orders", TopicID{}), want)
	c := coordinatortest.NewResponse[CommitResponse](t)
	w.C.DeleteOffsets(DeleteOffsetsRequest{GroupID: "g"}, c.Reply)
	wantErr(t, c.Get().Err, want)
	_, err := w.C.List(ListFilter{})
	wantErr(t, err, want)
	_, err = w.C.Describe("g")
	wantErr(t, err, want)
}

// Requests fail with retriable errors until the log is replayed.
func TestLoading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHarness(t)
		gate := make(chan error)
		w.o.OpenLog = func(int32) (coordinator.Log, error) { return w.log, <-gate }
		w.Load()
		everyRequest(w, ErrCoordinatorLoading)
		gate <- errors.New("no such disk")
		w.WaitIdle()
		everyRequest(w, ErrCoordinatorNotAvailable)
		if w.C.Metrics().ShardsLoading != 1 {
			t.Error("the shard does not count as loading")
		}
		w.Clock.Advance(time.Second)
		gate <- nil
		<-w.C.Ready()
		w.mustCommit(commitRequest("g", 1))
		w.Close()
	})
}

// A corrupt record fails the whole load, so that a shard never serves partial state.
func TestBadRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHarness(t)
		w.log.Fill(
			coordinator.Record{Key: []byte{0, 99, 1}, Value: []byte("a kind of a later version")},
			coordinator.Record{Key: metadataKey("g"), Value: []byte{0, 3, 1}},
		)
		w.Load()
		w.WaitIdle()
		err := w.C.Heartbeat(HeartbeatRequest{GroupID: "g"})
		wantErr(t, err, ErrCoordinatorNotAvailable)
		wantErr(t, err, errRecord)
		w.Close()
	})
}

func TestARecordOfALaterVersionStopsTheLoadUnlessItIsDeleted(t *testing.T) {
	later := coordinator.Record{Key: []byte{0x43, 0x05, 0, 1, 'g'}, Value: []byte{0, 0}}
	offset := offsetRecord("g", topicPartition{"orders", 0}, &committed{topicID: TopicID{1}, expires: noExpiry})
	offset.Value[1] = valueVersionMax + 1
	for _, r := range []coordinator.Record{later, offset} {
		synctest.Test(t, func(t *testing.T) {
			w := newHarness(t)
			w.log.Fill(r)
			w.Load()
			w.WaitIdle()
			everyRequest(w, ErrCoordinatorNotAvailable)
			before := w.C.LoadError()
			w.log.Fill(later, coordinator.Record{Key: later.Key})
			w.Advance(time.Second)
			if after := w.C.LoadError(); before == nil || after != nil {
				t.Errorf("the load error is %v, and then %v", before, after)
			}
			w.mustCommit(commitRequest("g", 1))
			w.Close()
		})
	}
}

// Close fails all waiting requests and all later ones.
func TestClose(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		members := w.stable("g", 2)
		a, b := w.join(joinRequest("h", "")), w.join(joinRequest("h", ""))
		w.Advance(6 * time.Second)
		_ = a.Get()
		parkedSync := w.sync(SyncRequest{
			GroupID: "h", MemberID: b.Get().MemberID, Generation: 1,
		})
		parkedJoin := w.join(joinRequest("g", members[0].MemberID))
		w.log.Hold()
		var commits []*response[CommitResponse]
		for range 3 {
			commits = append(commits, w.commit(commitRequest("i", 1)))
		}
		w.Close()
		wantErr(t, parkedSync.Get().Err, ErrCoordinatorNotAvailable)
		wantErr(t, parkedJoin.Get().Err, ErrCoordinatorNotAvailable)
		for _, c := range commits {
			wantErr(t, c.Get().Err, ErrCoordinatorNotAvailable)
		}
		everyRequest(w, ErrCoordinatorNotAvailable)
		if n := w.Clock.Armed(); n != 0 {
			t.Errorf("%d timers are armed", n)
		}
		w.Advance(time.Hour)
	})
}

// Groups are spread over the shards and survive a restart.
func TestManyShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logs := make([]memLog, 7)
		w := newHarness(t)
		w.o.Partitions = 7
		w.o.OpenLog = func(p int32) (coordinator.Log, error) { return &logs[p], nil }
		w.Open()
		for i := range 100 {
			w.mustCommit(commitRequest(fmt.Sprint("group-", i), int64(i)))
		}
		w.Restart()
		for i := range 100 {
			id := fmt.Sprint("group-", i)
			if got := w.offset(id, "orders", 0); got != int64(i) {
				t.Errorf("%s is at %d", id, got)
			}
			if logs[w.C.PartitionFor(id)].size() == 0 {
				t.Errorf("%s is not in partition %d", id, w.C.PartitionFor(id))
			}
		}
		w.Close()
	})
}

// After a restart, members have a full session timeout to reconnect.
func TestMembersReconnectAfterRestart(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		members := w.stable("g", 2)
		w.Advance(session - time.Second)
		w.Restart()
		w.Advance(session - time.Second)
		wantErr(t, w.heartbeat("g", members[0]), nil)
		s := w.sync(SyncRequest{GroupID: "g", MemberID: members[0].MemberID, Generation: 1})
		if r := s.Get(); r.Err != nil || string(r.Assignment) != members[0].MemberID {
			t.Errorf("got %+v", r)
		}
		w.Advance(time.Second)
		wantErr(t, w.heartbeat("g", members[1]), ErrUnknownMember)
		wantErr(t, w.heartbeat("g", members[0]), ErrRebalanceInProgress)
	})
}

// A group that exceeds a lowered size limit rebalances.
func TestSmallerLimitAfterRestart(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		members := w.stable("g", 3)
		w.o.GroupMaxSize = 2
		w.Restart()
		var calls []*response[JoinResponse]
		for _, m := range members {
			calls = append(calls, w.join(joinRequest("g", m.MemberID)))
		}
		wantErr(t, calls[2].Get().Err, ErrGroupMaxSizeReached)
		for _, c := range calls[:2] {
			if r := c.Get(); r.Err != nil || r.Generation != 2 {
				t.Errorf("got %+v", r)
			}
		}
	})
}
