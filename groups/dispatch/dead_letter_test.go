package dispatch_test

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
)

func TestAnAutomaticDeadLetterWaitsForAWorkerAfterALeaderChange(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters, s.IsAutomatic, s.DeliveryLimit = true, true, 1
	for principal, want := range map[string]string{letterReader: valueOf(0), "User:other": ""} {
		withHarness(t, s, func(w *harness) {
			join := func() *member {
				m := w.member("member", w.nodes[0])
				m.principal = principal
				m.want(m.do(request{limits: exactly(1)}), "")
				return m
			}
			m := join()
			w.parts[0].produce(1)
			w.rejectLetters = func(batch.Batch) error { return errNotLeader }
			m.want(m.do(request{limits: exactly(1), parks: true}), "0-0:1")
			m.ack(ledger.Release, 0, 0)
			m.disconnect()
			w.nodes[0].crash()
			w.rejectLetters = nil
			if err := w.nodes[0].d.Visit(groupID, w.parts[0].key); err != nil {
				t.Fatal(err)
			}
			w.advance(time.Second)
			join()
			w.advance(10 * time.Second)
			if len(w.letters) != 1 || w.letters[0].value != want {
				t.Errorf("for %s the letters are %+v", principal, w.letters)
			}
		})
	}
}
