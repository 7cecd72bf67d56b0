package metadata

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestQueueConfigs(t *testing.T) {
	for _, c := range []struct {
		name, value string
		want        QueueConfig
	}{
		{ConfigShareOrdering, " TRUE", QueueConfig{OrdersByKey: true}},
		{ConfigSharePaused, "true", QueueConfig{IsPaused: true}},
		{ConfigShareConcurrency, "10", QueueConfig{Concurrency: 10}},
		{ConfigShareRate, "0", QueueConfig{}},
		{ConfigShareRate, "100", QueueConfig{Rate: 100}},
		{ConfigShareRate, "0.5/s", QueueConfig{Rate: 0.5}},
		{ConfigShareRate, "30 / Min", QueueConfig{Rate: 0.5}},
		{ConfigShareRate, "7200 per hour", QueueConfig{Rate: 2}},
		{ConfigShareRate, "1/d", QueueConfig{Rate: 1.0 / 86400}},
		{ConfigSharePriority, "", QueueConfig{}},
		{ConfigSharePriority, "b, a", QueueConfig{Priorities: []TopicPriority{{"b", 0}, {"a", 0}}}},
		{ConfigSharePriority, "a: 3,b:1", QueueConfig{Priorities: []TopicPriority{{"a", 3}, {"b", 1}}}},
	} {
		if got := shareWith(t, c.name, c.value).Queue; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s=%q gives %+v, want %+v", c.name, c.value, got, c.want)
		}
	}
}

func TestQueueConfigsThatTheLastReleaseCannotRead(t *testing.T) {
	for _, c := range []struct {
		name, value string
		want        QueueConfig
	}{
		{ConfigShareFairness, "true", QueueConfig{IsFair: true}},
		{ConfigShareUnique, "true", QueueConfig{IsUnique: true}},
		{ConfigShareExact, "true", QueueConfig{IsExact: true}},
		{ConfigShareBurst, "FALSE", QueueConfig{HasNoBurst: true}},
		{ConfigShareKeyConcurrency, "3", QueueConfig{KeyConcurrency: 3}},
		{ConfigShareKeyRate, "30/min", QueueConfig{KeyRate: 0.5}},
		{ConfigShareRate, "100/10s", QueueConfig{Rate: 10}},
		{ConfigShareRate, "100/1s", QueueConfig{Rate: 100}},
		{ConfigShareRate, "1/500ms", QueueConfig{Rate: 2}},
		{ConfigShareRate, "900 per 15 Minutes", QueueConfig{Rate: 1}},
		{ConfigShareRate, "180/1.5m", QueueConfig{Rate: 2}},
	} {
		if got := shareWith(t, c.name, c.value).Queue; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s=%q gives %+v, want %+v", c.name, c.value, got, c.want)
		}
	}
}

func TestInvalidQueueConfigs(t *testing.T) {
	for name, values := range map[string][]string{
		ConfigShareOrdering:    {"", "key"},
		ConfigShareConcurrency: {"-1", "1.5", "ten"},
		ConfigShareRate:        {"", "-1", "NaN", "Inf", "1/", "/s", "1/ms", "1,5/s", "0.5/d", "2e9", "1/s/s"},
		ConfigShareKeyRate:     {"1/0s", "1/-1s", "1/10", "1/10x", "1/2d"},
		ConfigSharePriority:    {",", "a,", "a,a", "a:1,b", "a,b:1", "a:0", "a:", "a:1.5", "a:1001", "a b", "a;b"},
	} {
		for _, value := range values {
			m, _, err := Apply(newImage(), setGroup("g", setOf(name, value)))
			if !errors.Is(err, ErrInvalidConfig) || !strings.Contains(err.Error(), name) || m.Group("g") != nil {
				t.Errorf("%s=%q: %v, want a refusal that names it", name, value, err)
			}
		}
	}
}

func TestTheWorkerWarningCanBeTurnedOff(t *testing.T) {
	if !shareWith(t, ConfigShareWorkerWarning, "False").Queue.HasNoWorkerWarning {
		t.Error("the warning stays on")
	}
}

func TestOnlyAQueueHasATimeLimit(t *testing.T) {
	queue := []string{ConfigDeadLetterTopic, "dlq.g", ConfigShareExact, "false"}
	for _, c := range []struct {
		configs []string
		limit   time.Duration
		isQueue bool
	}{
		{queue, 12 * time.Hour, true},
		{queue[:2], 0, false},
		{queue[2:], 0, false},
		{[]string{ConfigShareTimeout, "1000"}, time.Second, true},
		{append([]string{ConfigShareTimeout, "-1"}, queue...), 0, true},
	} {
		m := applyAll(t, newImage(), setGroup("g", setOf(c.configs...)))
		if limit, isQueue := m.TimeLimit("g"); limit != c.limit || isQueue != c.isQueue {
			t.Errorf("%+v gives %v, %t", c, limit, isQueue)
		}
	}
	for _, ms := range []int64{-2, 0, 999, TimeoutMax.Milliseconds() + 1} {
		if checkTimeout(value{num: ms}) == "" {
			t.Errorf("%d is accepted", ms)
		}
	}
}
