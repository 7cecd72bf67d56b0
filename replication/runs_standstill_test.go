package replication

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/run"
)

func (n *node) createFlows() {
	n.t.Helper()
	spec := workflowSpec
	spec.Name, spec.ReplicationFactor = "flows", 1
	var err error
	n.topic, err = n.CreateTopic(spec, false)
	n.noError(err)
}

func (n *node) forwardRuns() {
	step := func() error { // RunUntilIdle is waiting for the forward.
		_, err := n.part().Schedule().Step()
		return errors.Join(err, n.CommitOnce())
	}
	n.Queues().SetForwarder(func(ctx context.Context, _ string, requests []run.Request) error {
		return n.doRuns(ctx, step, requests)
	})
}

// requestFor returns a producer's request.
func (n *node) requestFor(id, header string) batch.Batch {
	now := clock.ToMs(n.clock.Now())
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	n.noError(b.Append(batch.RecordFields{
		TimestampMs: now, Key: []byte(id), Headers: []batch.Header{{Key: header, Value: []byte("w")}},
	}))
	request, err := b.Build(nil)
	n.noError(err)
	return request
}

func (n *node) headOf(id string) (h run.Head) {
	n.t.Helper()
	n.noError(whileStepping(n.RunUntilIdle, func() error {
		r, err := n.loadRun(id)
		if r != nil {
			h = r.Head
		}
		return err
	}))
	return h
}

func (n *node) startRuns(ids ...string) {
	n.t.Helper()
	for _, id := range ids {
		n.changeRuns(run.Request{Op: run.OpStart, ID: id, Name: "w", DelayMs: 30 * day.Milliseconds()})
	}
}

// wantOnlyStops needs the open runs a, b and c.
func (n *node) wantOnlyStops(refusal error) {
	n.t.Helper()
	n.forwardRuns()
	if !n.part().Runs().StandStill() {
		n.t.Error("workers get turns")
	}
	for _, r := range []run.Request{
		{Op: run.OpStart, ID: "new", Name: "w"},
		{Op: run.OpSignal, ID: "a", Name: "s", Key: "k"},
		{Op: run.OpCommit, ID: "a", Commit: &run.Commit{Revision: n.headOf("a").Revision}},
	} {
		if err := n.doRuns(n.t.Context(), n.RunUntilIdle, []run.Request{r}); !errors.Is(err, refusal) {
			n.t.Errorf("a %s gets %v", r.Op, err)
		}
	}
	if _, err := n.try(n.requestFor("new", batch.HeaderRunStart), nil); !errors.Is(err, refusal) {
		n.t.Errorf("a producer's start gets %v", err)
	}
	n.changeRuns(run.Request{Op: run.OpCancel, ID: "a"}) // It causes a wake-up that is due at once.
	n.appendAcked(n.requestFor("b", batch.HeaderRunCancel))
	n.changeRuns(run.Request{Op: run.OpTerminate, ID: "c"}, run.Request{Op: run.OpDelete, ID: "c"})
	if a, b, c := n.headOf("a"), n.headOf("b"), n.headOf("c"); !a.IsCancelled || !b.IsCancelled || c.State != "" {
		n.t.Errorf("the stops have left %+v, %+v and %+v", a, b, c)
	}
	if end := n.part().LogEnd(); end != 0 {
		n.t.Errorf("%d wake-ups are delivered", end)
	}
}

func (n *node) wantWakeUps(count batch.Offset) {
	n.t.Helper()
	n.passTime(2 * time.Second)
	if end := n.part().LogEnd(); n.part().Runs().StandStill() || end != count {
		n.t.Errorf("the runs still stand, with %d of %d wake-ups", end, count)
	}
}

func TestAnUnfinishedRestoreAcceptsOnlyStops(t *testing.T) {
	n := startNode(t)
	n.createFlows()
	n.startRuns("a", "b", "c", "ended")
	n.changeRuns(run.Request{Op: run.OpTerminate, ID: "ended"})
	n.restoreAfter(8 * day)
	n.wantOnlyStops(partition.ErrNotEnoughReplicas)
	_ = n.doRuns(t.Context(), n.RunUntilIdle, []run.Request{{Op: run.OpCancel, ID: "ended"}}) // It has ended.
	if h := n.headOf("ended"); h.State != run.Terminated {
		t.Errorf("a run has expired before the finish: %+v", h)
	}
	n.finishRestore(FinishOptions{}, "[]")
	n.wantWakeUps(2)
}

func TestRunsStandStillUntilTheClockIsTrustedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		step time.Duration
		cure func(n *guardedNode)
	}{
		"ahead, and corrected": {time.Hour, func(n *guardedNode) { n.stepClock(-time.Hour) }},
		"ahead, and accepted":  {time.Hour, func(n *guardedNode) { n.AcceptClock() }},
		"back, and corrected":  {-time.Hour, func(n *guardedNode) { n.stepClock(time.Hour) }},
	} {
		t.Run(name, func(t *testing.T) {
			n := startGuarded(t)
			n.createFlows()
			n.startRuns("a")
			n.stepClock(c.step)
			n.idle()
			cancel := run.Request{Op: run.OpCancel, ID: "a"}
			err := n.doRuns(t.Context(), n.RunUntilIdle, []run.Request{cancel})
			if !errors.Is(err, partition.ErrNotEnoughReplicas) || !n.part().Runs().StandStill() {
				t.Fatalf("the runs go on, and a cancellation gets %v", err)
			}
			c.cure(n)
			n.wantWakeUps(0)
			n.changeRuns(cancel)
			n.wantWakeUps(1)
		})
	}
}

func TestRemovedRunsFreeAFullDisk(t *testing.T) {
	const exports = 40
	export := func(op run.Op, i int) run.Request { return run.Request{Op: op, ID: fmt.Sprint("export-", i)} }
	for name, remove := range map[string]func(n *node){
		"deleted": func(n *node) {
			for i := range exports {
				n.changeRuns(export(run.OpDelete, i))
			}
		},
		"expired": func(n *node) {
			n.advance(7*day + time.Second)
			n.changeRuns(n.survey()...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			n, _ := startFull(t, func(n *node) {
				n.createFlows()
				n.startRuns("a", "b", "c")
				for i := range exports {
					start := export(run.OpStart, i)
					start.Name, start.Data = "w", []byte(`"`+strings.Repeat("x", 100_000)+`"`)
					n.changeRuns(start, export(run.OpTerminate, i))
				}
			})
			n.wantOnlyStops(space.ErrFull)
			n.CleanStaging()
			n.KeepReserve()
			if n.Disk().Level < space.Full {
				t.Fatalf("the test shows nothing: %+v", n.Disk())
			}
			remove(n)
			n.idle()
			n.CleanStaging()
			n.KeepReserve()
			if n.Disk().Level >= space.Full {
				t.Fatalf("the disk is still full: %+v", n.Disk())
			}
			n.wantWakeUps(2)
		})
	}
}

func TestOnlyAnUnusedTopicBecomesAWorkflowQueue(t *testing.T) {
	for name, c := range map[string]struct {
		prepare  func(n *node)
		isUnused bool
	}{
		"empty":          {func(*node) {}, true},
		"aborted":        {func(n *node) { n.end(5, 0, false) }, true},
		"record":         {func(n *node) { n.append(n.record("x")) }, false},
		"pending record": {func(n *node) { n.schedule("x", batch.HeaderScheduleDelay, "1h") }, false},
		"job queue":      {func(n *node) { n.set(metadata.ConfigRetentionWaits, "true") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t)
			c.prepare(n)
			n.idle()
			_, refusal := n.try(n.requestFor("a", batch.HeaderRunStart), nil)
			if refusal == nil || errors.Is(refusal, partition.ErrNotEnoughReplicas) != c.isUnused {
				t.Errorf("an early start gets %v", refusal)
			}
			err := n.SetConfigs(n.topic.ID, map[string]*string{metadata.ConfigWorkflowEnable: new("true")})
			if !c.isUnused {
				if !errors.Is(err, metadata.ErrInvalidConfig) {
					t.Errorf("the change gets %v", err)
				}
				return
			}
			n.noError(err)
			n.forwardRuns()
			n.appendAcked(n.requestFor("a", batch.HeaderRunSignal))
			n.powerCut()
			if h := n.headOf("a"); h.State != run.Unstarted {
				t.Errorf("the signal has left %+v", h)
			}
		})
	}
}
