package replication

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/run"
)

// whileStepping repeats the background work for which f waits.
func whileStepping(step, f func() error) error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	for len(result) == 0 {
		if err := step(); err != nil {
			return err
		}
		runtime.Gosched()
	}
	return <-result
}

func (n *node) doRuns(ctx context.Context, step func() error, requests []run.Request) error {
	return whileStepping(step, func() error {
		results, err := n.part().Runs().Do(ctx, requests)
		if slices.ContainsFunc(results, func(r run.Result) bool { return r.Outcome != run.Done }) {
			return fmt.Errorf("the results are %+v", results)
		}
		return err
	})
}

func (n *node) changeRuns(requests ...run.Request) {
	n.t.Helper()
	n.noError(n.doRuns(n.t.Context(), n.RunUntilIdle, requests))
}

func (n *node) survey() (expired []run.Request) {
	n.noError(whileStepping(n.RunUntilIdle, func() error {
		found, err := n.part().Runs().Survey(n.t.Context(), 0, 0)
		expired = found.Expired
		return err
	}))
	return expired
}

// restartRun consumes the direct signal of storeRun, and leaves the one from Kafka.
func (n *node) restartRun(id string) {
	n.changeRuns(run.Request{Op: run.OpSignal, ID: id, Name: "wake", Key: "k"})
	n.changeRuns(run.Request{Op: run.OpCommit, ID: id, Commit: &run.Commit{
		Revision: n.headOf(id).Revision, Restart: &run.Restart{Consumed: []run.SignalLabel{{Name: "s", Key: "k"}}},
	}})
}

// storeRun leaves a waiting run with the texts that it returns. They share no part, which the index would compress.
func (n *node) storeRun(id string) (texts []string) {
	n.t.Helper()
	data := func(padding int) json.RawMessage {
		texts = append(texts, fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, id, len(texts))))[:26])
		return fmt.Appendf(nil, `"%s%s"`, texts[len(texts)-1], strings.Repeat(".", padding))
	}
	n.changeRuns(run.Request{Op: run.OpStart, ID: id, Name: "w", Data: data(0)},
		run.Request{Op: run.OpSignal, ID: id, Name: "s", Key: "k", Data: data(0)})

	now := clock.ToMs(n.clock.Now())
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
	n.noError(b.Append(batch.RecordFields{
		TimestampMs: now, Key: []byte(id), Value: data(0),
		Headers: []batch.Header{{Key: "chronos-run-signal", Value: []byte("s")}},
	}))
	request, err := b.Build(nil)
	n.noError(err)
	n.appendAcked(request)

	head := n.headOf(id)
	n.changeRuns(run.Request{Op: run.OpCommit, ID: id, Turn: head.Turn, Commit: &run.Commit{
		Revision: head.Revision, Inputs: head.Inputs, Progress: data(0), Suspend: &run.Suspension{},
		Values: []run.NewValue{
			{Kind: run.KindOutcome, Call: run.CallStep, Name: "small", Data: data(0)},
			{Kind: run.KindOutcome, Call: run.CallStep, Name: "large", Data: data(index.InlineBytesMax)},
		},
	}})
	return texts
}

func TestTheDataOfRunsLeavesTheDisk(t *testing.T) {
	terminate := run.Request{Op: run.OpTerminate, ID: "gone"}
	for name, remove := range map[string]func(n *node){
		"deleted": func(n *node) { n.changeRuns(terminate, run.Request{Op: run.OpDelete, ID: "gone"}) },
		"expired": func(n *node) {
			n.changeRuns(terminate)
			n.advance(7*day + time.Second)
			n.changeRuns(n.survey()...)
		},
		"restarted": func(n *node) { n.restartRun("gone") },
		"deleted after a restart": func(n *node) {
			n.restartRun("gone")
			n.changeRuns(terminate, run.Request{Op: run.OpDelete, ID: "gone"})
		},
		"with the topic": func(n *node) { n.noError(n.DeleteTopic(n.topic.ID)) },
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t)
			var err error
			n.topic, err = n.CreateTopic(TopicSpec{
				Name: "flows", Partitions: 1, ReplicationFactor: -1,
				Configs: map[string]string{metadata.ConfigWorkflowEnable: "true"},
			}, false)
			n.noError(err)
			n.Queues().SetForwarder(func(ctx context.Context, _ string, requests []run.Request) error {
				return n.doRuns(ctx, n.CommitOnce, requests)
			})
			gone, kept := n.storeRun("gone"), n.storeRun("kept")
			all := slices.Concat(gone, kept)
			n.noError(n.FlushIndex())
			n.tendFor(day)
			n.wantOnDisk(all, all...)

			remove(n)
			n.tendFor(day)
			for range eraseAllEvery { // This is the second day.
				n.noError(n.eraser.erase(t.Context()))
			}
			n.restart() // This waits until Pebble has removed its obsolete files.
			if n.Image().Topic("flows") == nil {
				kept = nil
			} else if name == "restarted" {
				kept = append(kept, gone[2], gone[3]) // the other signal, and the progress
			}
			n.wantOnDisk(all, kept...)
		})
	}
}
