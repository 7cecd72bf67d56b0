package groups

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

func ordersAt(index int32) share.Partition { return share.Partition{Topic: orders.ID, Index: index} }

func (w *harness) exchange(q share.Exchange) (a share.ExchangeResponse, err error) {
	c := coordinatortest.NewResponse[error](w.T)
	w.C.ExchangeShares("g", &q, func(got share.ExchangeResponse, err error) {
		a = got
		c.Reply(err)
	})
	err = c.Get()
	return a, err
}

// claim claims a partition with the initial offset 1.
func (w *harness) claim(p share.Partition) share.Grant {
	w.T.Helper()
	a, err := w.exchange(share.Exchange{Claims: []share.Claim{{Partition: p, Start: 1}}})
	wantErr(w.T, err, nil)
	return a.Claims[0]
}

// hold stores a change that acquires the given number of records, at every other offset from
// serial*1000.
func (w *harness) hold(p share.Partition, token share.Token, serial uint64, records int) share.Verdict {
	w.T.Helper()
	c := share.Change{Partition: p, FencingToken: token, Serial: serial}
	for i := range records {
		at := batch.Offset(int(serial)*1000 + 2*i)
		c.State = c.State.With(share.NewState(at+1, share.Span{First: at, Last: at, Count: 1, Phase: share.Acquired}))
	}
	a, err := w.exchange(share.Exchange{Changes: []share.Change{c}})
	wantErr(w.T, err, nil)
	return a.Changes[0]
}

// work writes a snapshot and deltas for a partition, whose start offset becomes 1000.
func (w *harness) work(p share.Partition) share.Token {
	w.T.Helper()
	token := w.claim(p).FencingToken
	for serial := range uint64(4) {
		if v := w.hold(p, token, serial+1, 30); v != share.Granted {
			w.T.Fatalf("change %d has the verdict %d", serial+1, v)
		}
	}
	return token
}

func (w *harness) resetShares(offset batch.Offset, partitions ...share.Partition) error {
	var starts []ShareStart
	for _, p := range partitions {
		starts = append(starts, ShareStart{Partition: p, Offset: offset, LeaderEpoch: batch.NoLeaderEpoch})
	}
	c := coordinatortest.NewResponse[error](w.T)
	w.C.ResetSharesAs("", "g", starts, c.Reply)
	return c.Get()
}

func (w *harness) removeShares(topics ...assignor.TopicID) error {
	c := coordinatortest.NewResponse[error](w.T)
	w.C.RemoveShares("g", topics, c.Reply)
	return c.Get()
}

// wantStarts checks the start offsets of all partitions, before and after a restart.
func (w *harness) wantStarts(want ...batch.Offset) {
	w.T.Helper()
	for _, when := range []string{"before", "after"} {
		var got []batch.Offset
		for _, p := range w.describeShares().Partitions {
			got = append(got, p.State.Start())
		}
		w.checkMemory()
		if !slices.Equal(got, want) {
			w.T.Fatalf("%s a restart the starts are %v, want %v", when, got, want)
		}
		w.Restart()
	}
}

// wantLiveKeys checks how many records compaction would leave.
func (w *harness) wantLiveKeys(want int) {
	w.T.Helper()
	live := map[string]bool{}
	records, _ := w.log.Records()
	for _, r := range records {
		live[string(r.Key)] = true
		if r.Value == nil {
			delete(live, string(r.Key))
		}
	}
	if len(live) != want {
		w.T.Fatalf("the log has the keys %q, want %d", slices.Collect(maps.Keys(live)), want)
	}
}

func (w *harness) wantNothingLeft() {
	w.T.Helper()
	w.wantLiveKeys(0)
	if used := w.o.Memory.Metrics().Used.Total(); used != 0 || len(w.groups()) > 0 {
		w.T.Fatalf("%d groups and %d bytes are left", len(w.groups()), used)
	}
}

func TestSharesAreResetAndRemoved(t *testing.T) {
	withShareHarness(t, nil, func(w *shareHarness) {
		w.setTopic("jobs", jobs)
		wantErr(t, w.removeShares(orders.ID), share.ErrNotShareGroup)
		wantErr(t, w.resetShares(7, share.Partition{Topic: jobs.ID}), nil)
		w.wantStarts(7)
		w.shares("a", 0, "orders")
		first, second := w.work(ordersAt(0)), w.work(ordersAt(1))
		wantErr(t, w.resetShares(5, ordersAt(0)), ErrNonEmptyGroup)
		wantErr(t, w.removeShares(orders.ID), ErrNonEmptyGroup)
		w.shares("a", share.LeaveEpoch)

		w.log.Reject(errors.New("no space"))
		wantErr(t, w.resetShares(5, ordersAt(0)), ErrCoordinatorNotAvailable)
		wantErr(t, w.removeShares(orders.ID), ErrCoordinatorNotAvailable)
		w.log.Heal()
		w.wantStarts(1000, 1000, 7)

		wantErr(t, w.resetShares(5, ordersAt(0)), nil)
		w.wantStarts(5, 1000, 7)
		if w.hold(ordersAt(0), first, 5, 1) != share.Fenced || w.hold(ordersAt(1), second, 5, 1) != share.Granted {
			t.Error("the reset must invalidate the fencing token of exactly its own partition")
		}
		wantErr(t, w.removeShares(orders.ID), nil)
		w.wantStarts(7)
		if w.hold(ordersAt(1), second, 6, 1) != share.Fenced || w.claim(ordersAt(1)).Verdict != share.NotSubscribed {
			t.Error("a leader restored the removed state")
		}
		w.wantLiveKeys(3)
	})
}

func TestShareStateOfDeletedTopicsIsRemoved(t *testing.T) {
	withShareHarness(t, nil, func(w *shareHarness) {
		w.setTopic("jobs", jobs)
		w.shares("a", 0, "orders", "jobs")
		w.work(ordersAt(0))
		w.work(share.Partition{Topic: jobs.ID})
		w.setTopic("jobs", assignor.Topic{})
		w.setTopic("orders", assignor.Topic{}) // A topic that lagging metadata lacks is not deleted.
		wantErr(t, w.C.ForgetTopic("jobs", TopicID(jobs.ID)), nil)
		w.WaitIdle()
		w.setTopic("orders", orders)
		w.wantStarts(1000)

		w.Close()
		w.setTopic("orders", assignor.Topic{ID: assignor.TopicID{9}, Partitions: 1}) // recreated topic
		w.Open()
		w.wantStarts()
		w.wantLiveKeys(2) // the group and its member
	})
}

// busyGroup leaves an empty share group with records of every kind.
func (w *harness) busyGroup() {
	w.T.Helper()
	w.shares("a", 0, "orders")
	w.work(ordersAt(0))
	w.work(ordersAt(1))
	w.claim(ordersAt(1)) // This leaves stale deltas in the log.
	c := coordinatortest.NewResponse[error](w.T)
	w.C.ChangeRedrives("g", "orders", ordersAt(0), &deadletter.Change{Done: deadletter.Range(1, 3)}, 0,
		func(_ deadletter.Progress, err error) { c.Reply(err) })
	wantErr(w.T, c.Get(), nil)
	w.shares("a", share.LeaveEpoch)
}

func TestADeletedShareGroupLeavesNothing(t *testing.T) {
	for name, before := range map[string]func(w *harness){
		"at once": func(*harness) {}, "after a restart": (*harness).Restart,
		"after a failure": func(w *harness) {
			w.log.Lose(errors.New("no space"))
			wantErr(w.T, w.deleteGroup("g"), ErrCoordinatorNotAvailable)
			w.log.Heal()
			w.wantListed("g", "Empty", "share")
		},
		"after a member's end was lost": func(w *harness) {
			w.shares("b", 0, "orders")
			w.log.Lose(errors.New("no space"))
			w.shareBeat("g", "b", share.LeaveEpoch)
			w.log.Heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withShareHarness(t, nil, func(w *shareHarness) {
				w.busyGroup()
				before(w.harness)
				w.log.Hold()
				deleted := deleteGroup(w.harness, "g")
				deleted.WantParked()
				wantErr(t, w.shareBeat("g", "c", 0, "orders").Get().Err, ErrCoordinatorNotAvailable)
				_, err := w.exchange(share.Exchange{Claims: []share.Claim{{Partition: ordersAt(0)}}})
				wantErr(t, err, ErrCoordinatorNotAvailable)
				w.log.Heal()
				wantErr(t, deleted.Get(), nil)
				w.wantNothingLeft()
				w.Restart()
				w.wantNothingLeft()
			})
		})
	}
}

// A crash interrupts the deletion after each of its appends. The rest of the group must still be
// deletable.
func TestInterruptedShareGroupDeletion(t *testing.T) {
	withShareHarness(t, nil, func(w *shareHarness) {
		w.busyGroup()
		from := w.log.size()
		wantErr(t, w.deleteGroup("g"), nil)
		stored, _ := w.log.Records()
		var all []coordinator.Record
		for _, r := range stored {
			all = append(all, r.Record)
		}
		for end := from; end < len(all); end++ {
			if end > from && len(all[end].Key) > 20 && all[end].Key[len(all[end].Key)-1] != 0 {
				continue // The tombstones of one partition are one append.
			}
			w.Close()
			w.log.Fill(all[:end]...)
			w.Open()
			w.wantListed("g", "Empty", "share")
			wantErr(t, w.deleteGroup("g"), nil)
			w.wantNothingLeft()
		}
	})
}

// At the memory limit, existing members and partitions keep working, and new ones are rejected.
func TestSharesOnAFullServer(t *testing.T) {
	withShareHarness(t, func(o *Options) { o.Memory = memory.NewAccount(100_000, nil) }, func(w *shareHarness) {
		epoch := w.shares("a", 0, "orders").MemberEpoch
		token := w.claim(ordersAt(0)).FencingToken
		made := 0
		for ; w.shareBeat(fmt.Sprint("g", made), "a", 0, "orders").Get().Err == nil && made < 1000; made++ {
			w.checkMemory()
		}
		wantErr(t, w.shareBeat("new", "a", 0, "orders").Get().Err, ErrGroupMaxSizeReached)
		if n := len(w.groups()); n != made+1 {
			t.Errorf("%d groups are there, and %d were accepted", n, made+1)
		}
		for index := int32(1); w.claim(ordersAt(index)).Verdict != share.Retry; index++ {
			if index == 1000 {
				t.Fatal("no claim is refused")
			}
		}
		if m := w.o.Memory.Metrics(); m.Used.Total() > m.Limit {
			t.Errorf("more is used than allowed: %+v", m)
		}
		w.shares("a", epoch)
		w.shares("a", 0, "orders")
		if w.hold(ordersAt(0), token, 1, 400) != share.Granted || w.claim(ordersAt(0)).Verdict != share.Granted {
			t.Error("an existing partition was rejected at the memory limit")
		}
		w.Advance(share.DefaultOptions().SessionTimeout)
		for id := range w.groups() {
			wantErr(t, w.deleteGroup(id), nil)
		}
		w.wantNothingLeft()
	})
}

// A rejected request must not leave a share group behind, because it would never expire.
func TestARefusedShareRequestMakesNoGroup(t *testing.T) {
	withShareHarness(t, func(o *Options) { o.Memory = memory.NewAccount(100_000, nil) }, func(w *shareHarness) {
		var topics []string
		var partitions []share.Partition
		for i := range int32(5000) {
			topics, partitions = append(topics, fmt.Sprint("topic-", i)), append(partitions, ordersAt(i))
		}
		wantErr(t, w.shareBeat("g", "a", 0, topics...).Get().Err, ErrGroupMaxSizeReached)
		wantErr(t, w.resetShares(0, partitions...), ErrLimit)
		wantErr(t, w.shareBeat("g", "a", 0).Get().Err, consumer.ErrInvalidRequest)
		wantErr(t, w.shareBeat("", "a", 0, "orders").Get().Err, ErrInvalidGroupID)
		w.wantNothingLeft()
	})
}

func TestTheLastSubscriberOfALaterTopicLeavesAStartWithoutABaseline(t *testing.T) {
	for name, leave := range map[string]func(w *shareHarness, id string){
		"leaves":       func(w *shareHarness, id string) { w.shares(id, share.LeaveEpoch) },
		"unsubscribes": func(w *shareHarness, id string) { w.shares(id, share.JoinEpoch, "missing") },
		"times out":    func(w *shareHarness, _ string) { w.Advance(consumer.SessionTimeoutDefault) },
	} {
		for _, isEarliest := range []bool{true, false} {
			t.Run(fmt.Sprint(name, "/", isEarliest), func(t *testing.T) {
				settings := share.DefaultOptions()
				settings.StartsAtEarliest = isEarliest
				withShareHarness(t, func(o *Options) {
					o.ShareOf = func(string) share.Options { return settings }
				}, func(w *shareHarness) {
					w.shares("a", share.JoinEpoch, "jobs")
					w.shares("b", share.JoinEpoch, "jobs")
					w.setTopic("jobs", jobs)
					w.shares("a", share.LeaveEpoch)
					w.wantStarts()
					leave(w, "b")
					if !isEarliest {
						w.wantStarts()
						return
					}
					w.wantStarts(0, 0, 0)
					if unread := w.C.UnreadShareTopics("g", []assignor.TopicID{jobs.ID}); len(unread) > 0 {
						t.Error("the next join would take a baseline")
					}
				})
			})
		}
	}
}

func TestAResetThatKeepsStateStartsOnlyANewTopic(t *testing.T) {
	withShareHarness(t, nil, func(w *shareHarness) {
		w.setTopic("jobs", jobs)
		start := func(offset batch.Offset, partitions ...share.Partition) {
			var starts []ShareStart
			for _, p := range partitions {
				starts = append(starts, ShareStart{Partition: p, Offset: offset, KeepsState: true})
			}
			c := coordinatortest.NewResponse[error](w.T)
			w.C.ResetSharesAs("", "g", starts, c.Reply)
			wantErr(t, c.Get(), nil)
		}
		start(7, ordersAt(0), ordersAt(1))
		start(3, ordersAt(0), ordersAt(1))
		w.wantStarts(7, 7)
		start(3, ordersAt(0), share.Partition{Topic: jobs.ID})
		w.wantStarts(7, 7, 3)
	})
}
