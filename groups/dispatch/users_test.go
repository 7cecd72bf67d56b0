package dispatch_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
)

func TestSessionsAreLimitedForEachUser(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		w.sessionsOf = func(string) int64 { return 1 }
		w.nodes[0].crash()
		open := func(id, principal string) (*member, error) {
			m := w.member(id, w.nodes[0])
			m.principal = principal
			return m, m.do(request{limits: exactly(1)}).err
		}
		first, firstErr := open("1", "User:a")
		if _, err := open("2", "User:a"); !errors.Is(err, dispatch.ErrSessionLimit) ||
			!strings.Contains(err.Error(), "User:a has 1") {
			t.Errorf("beyond the limit: %v", err)
		}
		_, otherErr := open("3", "User:b")
		first.disconnect()
		_, freedErr := open("4", "User:a")
		_, againErr := open("4", "User:a") // A new connection replaces the session.
		if err := errors.Join(firstErr, otherErr, freedErr, againErr); err != nil {
			t.Error(err)
		}
		if got := w.nodes[0].d.SessionsByUser(); len(got) != 2 || got["User:a"] != 1 {
			t.Errorf("the sessions are %v", got)
		}
	})
}

func TestDeadLettersWaitForTheWorkersQuota(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters = true
	withHarness(t, s, func(w *harness) {
		var charged atomic.Int64
		w.chargeLetters = func(principal string, bytes int) time.Duration {
			if principal == "User:a" && charged.Add(int64(bytes)) > 0 {
				return time.Minute
			}
			return 0
		}
		w.nodes[0].crash()
		m := w.member("m", w.nodes[0])
		m.principal = "User:a"
		m.want(m.do(request{limits: exactly(1)}), "")
		w.parts[0].produce(2)
		m.fetch(2, "0-1:1")
		m.ack(ledger.Reject, 0, 0)
		w.advance(time.Second)
		m.ack(ledger.Reject, 1, 1)
		w.advance(50 * time.Second)
		if len(w.letters) != 1 {
			t.Errorf("%d dead letters while the worker is over its quota", len(w.letters))
		}
		w.advance(20 * time.Second)
		if len(w.letters) != 2 {
			t.Errorf("%d dead letters after the wait", len(w.letters))
		}
	})
}
