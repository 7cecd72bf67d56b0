package reassignment

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestDrainLastsThroughRestarts(t *testing.T) {
	harness.Parallel(t)
	w := operator.Start(t, seeds.New(t))
	node := w.Controller()
	awaitDrained := func(want bool) {
		t.Helper()
		w.AwaitStatus(func(s operator.Status) error {
			leads := 0
			for _, g := range s.Groups {
				if g.Leader < 0 {
					return fmt.Errorf("group %d has no leader", g.Group)
				} else if g.Leader == node {
					leads++
				}
			}
			if s.Brokers[node-1].Drained != want || (leads == 0) != want {
				return fmt.Errorf("broker %d leads %d groups, want drained = %t", node, leads, want)
			}
			return nil
		})
	}
	w.UnderLoad(func() {
		before := w.Replicas()
		w.Do("cluster drain %d", node)
		awaitDrained(true)
		for _, s := range w.Brokers {
			s.Kill()
		}
		w.UpAll()
		w.AwaitHealthy()
		awaitDrained(true)
		w.Do("cluster drain %d --undo", node)
		w.AwaitPreferred()
		awaitDrained(false)
		w.WantReplicas(before)
	})
}

// startStalled starts a command whose copies make no progress, and waits until a broker joins a
// replica group.
func startStalled(w *operator.Operator, words string) *harness.Process {
	w.Helper()
	w.Throttle(0)
	w.LogStep("chronos %s", words)
	command := w.Spawn(w.Nodes()[0], words)
	w.AwaitStatus(func(s operator.Status) error {
		for _, g := range s.Groups {
			for _, m := range g.Members {
				if m.Joining {
					return nil
				}
			}
		}
		return errors.New("no broker joins a group: " + command.Logs())
	})
	return command
}

// TestCancel cancels a move and a removal in the middle of their copies. The second cancel arrives
// while the new broker is down, so that it must find out after its restart.
func TestCancel(t *testing.T) {
	harness.Parallel(t)
	w := operator.Start(t, seeds.New(t))
	a := w.NewArchive()
	w.UnderLoad(func() {
		before := w.Replicas()
		joiner := w.Broker(w.AddBroker())
		for i, words := range []string{"topic move archive --partition 0 --to 4,1,2", "cluster remove 3"} {
			a.InTransaction(func() {
				command := startStalled(w, words)
				if i == 1 {
					joiner.Kill()
				}
				w.Do("cluster cancel")
				if out, err := w.Outcome(command); err == nil {
					t.Errorf("the cancelled command has succeeded:\n%s", out)
				}
				w.UpAll()
				w.AwaitSettled()
			})
			all, err := w.Operations(1)
			w.Must(err)
			if len(all) != i+1 || all[i].State != "cancelled" {
				t.Errorf("the operations are %+v", all)
			}
			w.WantReplicas(before)
		}
		w.AwaitPreferred() // Broker 3 no longer avoids leadership.
		a.VerifyArchive()
	})
}

// TestReplicasReturn moves a partition away from a broker while that is down, and back to it. It
// then removes a broker, whose data directory must be refused from then on.
func TestReplicasReturn(t *testing.T) {
	harness.Parallel(t)
	w := operator.Start(t, seeds.New(t))
	a := w.NewArchive()
	w.UnderLoad(func() {
		w.Watch(w.AddBroker())
		// After the first move the partition has a group of its own, so the second needs no split.
		w.Do("topic move %s --partition 0 --to 2,3,4", workload.Events)
		w.AwaitSettled()
		w.Broker(3).Kill()
		w.Do("topic move %s --partition 0 --to 2,1,4", workload.Events)
		w.Broker(3).Up()
		w.AwaitSettled()
		w.Do("cluster remove 2")
		w.Forget(2)
		w.Broker(2).AwaitExit(*operator.Timeout)
		w.WantRefusedStart(2)
		w.AwaitSettled()
		if got := w.Replicas()[workload.Events][0]; !slices.Contains(got, 3) {
			t.Errorf("partition 0 is on %v", got)
		}
		a.VerifyArchive()
	})
}

func TestBadInputChangesNothing(t *testing.T) {
	harness.Parallel(t)
	w := operator.Start(t, 0)
	w.NewArchive()
	refuseAll := func(operations int, cases [][2]string) {
		t.Helper()
		before := w.Replicas()
		for _, c := range cases {
			w.Refuse(c[1], "%s", c[0])
		}
		w.WantReplicas(before)
		all, err := w.Operations(1)
		w.Must(err)
		if len(all) != operations {
			t.Errorf("the operations are %+v", all)
		}
		w.AwaitStatus(func(s operator.Status) error {
			for _, b := range s.Brokers {
				if b.Drained || b.Removing {
					return fmt.Errorf("broker %d has changed", b.Node)
				}
			}
			return nil
		})
	}
	refuseAll(0, [][2]string{
		{"cluster remove 2", "add a broker first"},
		{"cluster remove 9", "the cluster has brokers 1, 2, 3"},
		{"cluster drain 9", "unknown broker 9"},
		{"cluster cancel", "no operation is running"},
		{"topic move events --partition 0 --to 1,2,9", "unknown broker 9"},
		{"topic move events --partition 0 --to 1,2,2", "twice"},
		{"topic move events --partition 0,0 --to 3,2,1", "twice"},
		{"topic move events --partition 0 --to 1,2", "use 3 replicas, or 1"},
		{"topic move events --partition 0,6 --to 1", "no partition 6"},
		{"topic move evnets --partition 0 --to 1", "chronos topic list"},
		{"topic replicas events 4", "3 brokers"},
		{"topic replicas events 2", "use 3 replicas, or 1"},
	})
	w.AddBroker()
	refuseAll(0, [][2]string{{"cluster remove 2 2", "twice"}, {"cluster remove 2 4", "add a broker first"}})
	command := startStalled(w, "topic move archive --partition 0 --to 4,1,2")
	refuseAll(1, [][2]string{
		{"topic move archive --partition 1,0 --to 4,3,2", "chronos cluster cancel"},
		{"topic replicas archive 4", "chronos cluster cancel"},
		{"cluster balance", "chronos cluster cancel"},
		{"cluster remove 3", "chronos cluster cancel"},
	})
	w.Throttle(1 << 30)
	_, err := w.Outcome(command)
	w.Must(err)
	if got := w.Replicas()[operator.ArchiveTopic][0]; !slices.Equal(got, []int32{4, 1, 2}) {
		t.Errorf("after the refusals, the move has ended on %v", got)
	}
}
