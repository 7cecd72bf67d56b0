package replication

import (
	"context"
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/run"
)

var workflowSpec = TopicSpec{Partitions: 1, Configs: map[string]string{metadata.ConfigWorkflowEnable: "true"}}

// appendRunChange does not wait for the commit.
func (n *node) appendRunChange(r run.Request) {
	n.t.Helper()
	_, err := n.loadRun(r.ID) // The first call of a leader waits for the index.
	n.noError(err)
	ctx, cancel := context.WithCancel(n.t.Context())
	cancel()
	if _, err := n.part().Runs().Do(ctx, []run.Request{r}); !errors.Is(err, context.Canceled) {
		n.t.Fatalf("the %s has got %v", r.Op, err)
	}
}

func (n *node) loadRun(id string) (*run.Run, error) {
	runs, err := n.part().Runs().Load(n.t.Context(), []run.Lookup{{ID: id, WantsAll: true}}, 1)
	if err != nil {
		return nil, err
	}
	return runs[0], nil
}

func TestShownRunSurvivesAPowerCut(t *testing.T) {
	n, spec := startNode(t), workflowSpec
	spec.Name, spec.ReplicationFactor = "flows", 1
	var err error
	n.topic, err = n.CreateTopic(spec, false)
	n.noError(err)
	n.appendRunChange(run.Request{Op: run.OpStart, ID: "a", Name: "flow"})
	for _, when := range []string{"before", "after"} {
		if r, err := n.loadRun("a"); r == nil {
			t.Fatalf("%s the power cut, the run is absent: %v", when, err)
		}
		n.powerCut()
	}
}

func TestDeposedLeaderShowsNoRun(t *testing.T) {
	c := startTrioWith(t, 1, workflowSpec)
	old := c.leader
	old.appendRunChange(run.Request{Op: run.OpStart, ID: "a", Name: "flow"})
	c.catchUp()
	if r, err := old.loadRun("a"); r == nil {
		t.Fatal("the leader lacks the run:", err)
	}
	c.isolated = old
	for i := 0; c.leader == old; i++ { // The old leader is frozen, so it does not step down.
		if i == trioTicksMax {
			t.Fatal("no successor is elected")
		}
		for _, n := range c.followers() {
			c.brokers[n.NodeID()-1].Tick()
			for c.exchange() {
			}
			if n.status().Leads {
				c.leader = n
			}
		}
	}
	if r, err := old.loadRun("a"); err == nil {
		t.Errorf("the deposed leader has shown %+v", r)
	}
}
