package groups

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/consumer"
)

// Per-group settings apply from the next heartbeat, and after a restart.
func TestGroupsHaveSettingsOfTheirOwn(t *testing.T) {
	var own *consumer.Options // settings of group "g"
	withHarness(t, func(o *Options) {
		withTopics(o)
		o.ConsumerOf = func(groupID string) *consumer.Options {
			if groupID == "g" {
				return own
			}
			return nil
		}
	}, func(w *harness) {
		a := w.consuming("g", "a")
		w.consuming("other", "a")
		own = &consumer.Options{SessionTimeout: time.Hour, HeartbeatInterval: 7 * time.Second}
		own.EnsureDefaults()
		beat := func() {
			t.Helper()
			r := w.beat("g", "a", a.MemberEpoch).Get()
			if r.Err != nil || r.HeartbeatInterval != own.HeartbeatInterval {
				t.Errorf("got %+v, want an interval of %v", r, own.HeartbeatInterval)
			}
		}
		beat()
		w.Advance(50 * time.Minute)
		beat()
		wantErr(t, w.beat("other", "a", a.MemberEpoch).Get().Err, ErrUnknownMember)
		w.Restart()
		w.Advance(50 * time.Minute)
		beat()
	})
}

// Upgrades and downgrades can be disabled separately.
func TestMigrationCanBeForbidden(t *testing.T) {
	withHarness(t, func(o *Options) { withTopics(o); o.NoUpgrade = true }, func(w *harness) {
		a, _ := classicPair(w)
		wantErr(t, w.beat("g", "new", consumer.JoinEpoch).Get().Err, ErrGroupNotFound)
		wantErr(t, a.beat(), nil)
		w.wantListed("g", "Stable", "classic")
	})
	withHarness(t, func(o *Options) { withTopics(o); o.NoUpgrade, o.NoDowngrade = true, true }, func(w *harness) {
		w.consuming("g", "old")
		a := &cooperative{w: w}
		wantErr(t, w.join(a.request()).Get().Err, ErrInconsistentGroupProtocol)
		w.wantListed("g", "Stable", "consumer")
	})
	withHarness(t, func(o *Options) { withTopics(o); o.NoDowngrade = true }, func(w *harness) {
		w.consuming("g", "old")
		a := &cooperative{w: w}
		a.id = w.join(a.request()).Get().MemberID
		a.rejoin()
		wantErr(t, w.beat("g", "old", consumer.LeaveEpoch).Get().Err, nil)
		wantErr(t, a.beat(), ErrRebalanceInProgress)
		a.rejoin()
		w.wantListed("g", "Stable", "consumer")
		if len(a.owned) != 4 {
			t.Errorf("the last one has %v", a.owned)
		}
	})
}
