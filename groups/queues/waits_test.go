package queues

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestAgeOfTheOldestReadyJob(t *testing.T) {
	type round struct {
		second clock.UnixMs
		state  share.State
		end    batch.Offset
		probed *probed // nil if the round must send no probe
		age    time.Duration
	}
	at := share.NewState
	job := func(offset batch.Offset, second clock.UnixMs) *probed { return &probed{offset, true, second * 1000} }
	retry := at(1, share.Span{Phase: share.Released, Count: 1, Due: 150_000})
	orphan := at(1, share.Span{Phase: share.Orphaned})
	for name, rounds := range map[string][]round{
		"new coordinator":  {{100, at(0), 5, job(0, 40), 60}, {200, at(0), 9, nil, 160}, {201, at(9), 9, nil, 0}},
		"workers keep up":  {{100, at(0), 0, nil, 0}, {101, at(3), 5, nil, 0}, {102, at(7), 9, nil, 0}},
		"moving backlog":   {{100, at(0), 9, job(0, 40), 60}, {101, at(1), 9, nil, 61}, {110, at(5), 9, job(5, 90), 20}},
		"old timestamp":    {{100, at(0), 0, nil, 0}, {101, at(0), 1, nil, 0}, {102, at(0), 1, job(0, 1), 2}},
		"future timestamp": {{100, at(0), 1, job(0, 999), 0}, {130, at(0), 1, nil, 30}},
		"only a marker":    {{100, at(0), 1, &probed{Offset: 1}, 0}, {900, at(0), 1, nil, 0}},
		"failed probe":     {{100, at(0), 9, &probed{}, 0}, {130, at(0), 9, &probed{}, 30}, {160, at(4), 9, &probed{}, 0}},
		"no leader":        {{100, at(0), 1, job(0, 40), 60}, {110, at(0), -1, nil, 70}},
		"reset":            {{100, at(9), 9, nil, 0}, {101, at(0), 9, job(0, 1), 1}},
		"backoff":          {{100, retry, 1, nil, 0}, {170, retry, 1, nil, 20}},
		"interrupted":      {{100, orphan, 1, nil, 0}, {170, orphan, 1, nil, 70}},
		"blocked":          {{100, at(1, share.Span{Phase: share.Blocked}), 1, nil, 0}},
		"unread":           {{100, at(5, share.UnreadSpan(0, 3)), 5, job(0, 40), 60}},
	} {
		var w wait
		for i, r := range rounds {
			now, elapsed := r.second*1000, time.Duration(r.second)*time.Second
			w.observe(&measurement{End: r.end, state: r.state}, now)
			if got := w.needsProbe(elapsed); got != (r.probed != nil) {
				t.Errorf("%s, round %d: needs a probe: %v", name, i, got)
			} else if got {
				w.apply(*r.probed, elapsed)
			}
			if got := w.age(now); got != r.age*time.Second {
				t.Errorf("%s, round %d: the age is %v, want %d s", name, i, got, r.age)
			}
		}
	}
}

func TestAMemberAttendsOnlyToItsTopics(t *testing.T) {
	for topic, want := range map[string]time.Duration{"urgent": 0, "bulk": time.Hour} {
		g := &groups.ShareOverview{ID: "g", Members: 1, Subscribed: []string{"urgent"}}
		all, partitions := waits{{group: "g"}: {since: 1}}, []measurement{{Topic: topic}}
		if got := all.sum(g, partitions, false, 2, time.Hour).Unattended; got != want {
			t.Errorf("%s has been unattended for %v, want %v", topic, got, want)
		}
	}
}

func TestOnlyRecurringRepeatsAreReported(t *testing.T) {
	type round struct {
		second        time.Duration
		late, expired int64
		lock          time.Duration
		want          bool
	}
	for name, rounds := range map[string][]round{
		"recurring":    {{0, 0, 9, 0, false}, {5, 9, 9, 0, false}, {30, 18, 18, 0, true}, {3630, 18, 18, 0, false}},
		"one incident": {{0, 5, 9, 0, false}, {2, 9, 9, 0, false}, {60, 9, 9, 0, false}},
		"rare":         {{0, 1, 1, 0, false}, {4000, 2, 2, 0, false}},
		"resent":       {{0, 1, 0, 0, false}, {60, 2, 0, 0, false}},
		"crashes":      {{0, 0, 1, 0, false}, {60, 0, 2, 0, false}},
		"longer lock":  {{0, 1, 1, 0, false}, {60, 2, 2, 0, true}, {61, 2, 2, 1, false}},
	} {
		var got repeats
		for i, r := range rounds {
			got = got.next(r.late, r.expired, lockSetting{duration: r.lock}, r.second*time.Second)
			if got.isRecurring() != r.want {
				t.Errorf("%s, round %d: %+v", name, i, got)
			}
		}
	}
}
