package metadata

import (
	"errors"
	"testing"
)

func TestGroupLimits(t *testing.T) {
	l := DefaultGroupLimits()
	for _, c := range []struct {
		set  GroupConfig
		want string      // the expected error
		of   GroupConfig // the effective values, had the config been accepted earlier
	}{
		{GroupConfig{}, "", GroupConfig{45_000, 5000}},
		{GroupConfig{SessionTimeoutMs: 50_000}, "", GroupConfig{50_000, 5000}},
		{GroupConfig{HeartbeatIntervalMs: 15_000}, "", GroupConfig{45_000, 15_000}},
		{
			GroupConfig{SessionTimeoutMs: 44_999},
			"consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive.",
			GroupConfig{45_000, 5000},
		},
		{
			GroupConfig{60_001, 15_001},
			"consumer.heartbeat.interval.ms must be in the range 5000 to 15000 inclusive.",
			GroupConfig{60_000, 15_000},
		},
	} {
		err := l.Check(c.set)
		if c.want == "" && err != nil || c.want != "" && (!errors.Is(err, ErrInvalidConfig) || err.Error() != c.want) {
			t.Errorf("%+v: %v, want %q", c.set, err, c.want)
		}
		if got := l.Effective(c.set); got != c.of {
			t.Errorf("Effective(%+v) = %+v, want %+v", c.set, got, c.of)
		}
	}
	l.HeartbeatIntervalMaxMs = 100_000
	err := l.Check(GroupConfig{HeartbeatIntervalMs: 45_000})
	if err == nil || err.Error() != "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms" {
		t.Errorf("an interval as long as the session: %v", err)
	}
	if got, want := l.Effective(GroupConfig{HeartbeatIntervalMs: 45_000}), (GroupConfig{45_000, 5000}); got != want {
		t.Errorf("the effective config is %+v, want %+v", got, want)
	}
}

func TestGroupLimitsValidate(t *testing.T) {
	for _, change := range []func(l *GroupLimits){
		func(l *GroupLimits) { l.SessionTimeoutMs = 44_999 },
		func(l *GroupLimits) { l.SessionTimeoutMs = 60_001 },
		func(l *GroupLimits) { l.SessionTimeoutMinMs = 60_001 },
		func(l *GroupLimits) { l.HeartbeatIntervalMs = 4999 },
		func(l *GroupLimits) { l.HeartbeatIntervalMinMs = 0 },
		func(l *GroupLimits) { l.HeartbeatIntervalMs, l.HeartbeatIntervalMaxMs = 45_000, 45_000 },
	} {
		l := DefaultGroupLimits()
		if err := l.Validate(); err != nil {
			t.Fatal(err)
		}
		change(&l)
		if l.Validate() == nil {
			t.Errorf("accepted: %+v", l)
		}
	}
}
