package apps

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// excusedMax is how many cancellations and replacements of a profile may all coincide with events.
const excusedMax = 20

// Verify stops the clients, delivers the pending reminders, and runs the oracles. The brokers must
// accept writes over HTTP.
func (l *Load) Verify() {
	w := l.w
	l.Dismiss(nil)
	hangs := time.AfterFunc(w.Timeout, l.cancel)
	l.running.Wait()
	isInTime := hangs.Stop()
	if !isInTime {
		w.Fatalf("V: producers still wait for reports after %s", w.Timeout)
	}
	topics := map[string][]*Fleet{}
	for _, f := range l.fleets {
		topics[f.topic] = append(topics[f.topic], f)
	}
	releasedMs := time.Now().UnixMilli()
	w.Await(func() error {
		for topic := range topics {
			if err := l.deliverReminders(topic); err != nil {
				return err
			}
		}
		return w.CheckNonePending()
	})
	totals := map[string]total{}
	for topic, fleets := range topics {
		l.judge(fleets, l.readLog(topic), releasedMs, totals)
	}
	for _, label := range slices.Sorted(maps.Keys(totals)) {
		t := totals[label]
		w.Logf("%s: %d producers stored %d records; %d of %d cancellations and replacements had to "+
			"hold; longest wait %s", label, t.producers, t.stored, t.promised, t.ends,
			t.longest.Round(time.Millisecond))
		if t.promised == 0 && t.ends > excusedMax {
			w.Errorf("the oracles excuse every cancellation and replacement of %s", label)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, label := range slices.Sorted(maps.Keys(l.errors)) {
		w.Logf("%d errors of %s", l.errors[label], label)
	}
}

func (l *Load) deliverReminders(topic string) error {
	binary, err := harness.Binary()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(l.ctx, binary, "schedule", "now", "--yes", "--topic", topic,
		"--due-from", fmt.Sprint(workload.DueIn(reminderDelay/2)), "--http", l.w.Broker(1).HTTPAddr())
	cmd.Env = append(os.Environ(), "NO_PROXY=*") // The broker may be in a network namespace.
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, out)
	}
	return nil
}

func (l *Load) readLog(topic string) (log []entry) {
	records, reads := l.w.AwaitWritten(topic, nil)
	for i, r := range records {
		s := session{r.ProducerID, r.ProducerEpoch}
		log = append(log, entry{reads[i], r.LeaderEpoch, string(r.Value), s})
	}
	return log
}

func (l *Load) judge(fleets []*Fleet, log []entry, releasedMs int64, totals map[string]total) {
	ledgers := map[int]*ledger{}
	for _, f := range fleets {
		for _, p := range f.producers {
			ledgers[p.number] = &p.ledger
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	e := newEvidence(ledgers, log, releasedMs)
	l.w.Check(e.judgeProducers()...)
	for _, f := range fleets {
		for _, c := range f.consumers {
			if err := e.judgeConsumer(c); err != nil {
				l.w.Errorf("%s:\n%v", c.name, err)
			}
		}
		for _, p := range f.producers {
			totals[p.label()] = totals[p.label()].with(e, &p.ledger)
		}
	}
}

// total shows how much the oracles had to judge for one profile.
type total struct {
	producers, stored, ends, promised int
	longest                           time.Duration
}

func (t total) with(e *evidence, l *ledger) total {
	t.producers++
	for _, o := range l.operations {
		if o.outcome != stored {
			continue
		}
		t.stored, t.longest = t.stored+1, max(t.longest, o.reported.Sub(o.sent))
		if o.ends != nil {
			t.ends++
		}
		if e.mustEnd(l, o) {
			t.promised++
		}
	}
	return t
}
