package main

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestMixCancelsHalfInTime(t *testing.T) {
	const rate, seconds = 1000, 20
	m := &mixRun{mixPlan: newMixPlan(rate, seconds*time.Second), began: time.Now(), values: [][]byte{{1}}}
	if n := len(m.due); n < 0.97*rate*seconds || n > 1.03*rate*seconds {
		t.Errorf("%d reminders", n)
	}
	sent, cancelled := map[int]time.Duration{}, map[int]bool{}
	for _, s := range m.sends {
		at, isSent := sent[s.reminder]
		if s.cancels != isSent || s.cancels && s.at != at+mixCancelAfter {
			t.Fatalf("%+v follows a record at %s: %v", s, at, isSent)
		}
		if delay := m.due[s.reminder] - s.at; !s.cancels && (delay < mixDelayMin || delay > mixDelayMax) {
			t.Fatalf("%+v has a delay of %s", s, delay)
		}
		sent[s.reminder], cancelled[s.reminder] = s.at, s.cancels
	}
	check := checkNumbered(len(m.due), m.delivery)
	for i, due := range m.due {
		if due >= seconds*time.Second {
			continue
		}
		err := check(&kgo.Record{Key: numberedKey(i), Value: m.values[0]}, time.UnixMilli(m.dueMs(i)))
		if cancelled[i] != (i%2 == 1) || cancelled[i] != (err != nil) {
			t.Fatalf("reminder %d is cancelled: %v; its delivery gives %v", i, cancelled[i], err)
		}
	}
}
