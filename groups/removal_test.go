package groups

import (
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/groups/consumer"
)

func TestARemovalIsLoggedWithItsReason(t *testing.T) {
	for reason, remove := range map[string]func(w *harness) (member string){
		removedLate: func(w *harness) string {
			m := w.stable("g", 1)[0]
			w.join(joinRequest("g", ""))
			for range rebalance / time.Second {
				wantErr(w.T, w.heartbeat("g", m), ErrRebalanceInProgress)
				w.Advance(time.Second)
			}
			return m.MemberID
		},
		removedSilent: func(w *harness) string {
			m := w.stable("g", 1)[0]
			w.Advance(session)
			return m.MemberID
		},
		removedLeft: func(w *harness) string {
			w.consuming("g", "m")
			w.beat("g", "m", consumer.LeaveEpoch).Get()
			return "m"
		},
		removedLeft + ": by an admin": func(w *harness) string {
			w.consuming("g", "m")
			w.leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{{MemberID: "m", Reason: "by an admin"}}}).Get()
			return "m"
		},
	} {
		core, logs := observer.New(zap.InfoLevel)
		withHarness(t, func(o *Options) { withTopics(o); o.Logger = zap.New(core) }, func(w *harness) {
			member := remove(w)
			lines := logs.FilterMessage("member removed").FilterField(zap.String("member", member)).All()
			if len(lines) != 1 || lines[0].ContextMap()["reason"] != reason {
				w.T.Errorf("got %v, want one line with %q", lines, reason)
			}
		})
	}
}
