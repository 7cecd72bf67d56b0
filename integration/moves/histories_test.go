package moves

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/workload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

func TestDrainLastsThroughRestarts(t *testing.T) {
	t.Parallel()
	w := newWorld(t, seeds.New(t))
	node := w.Controller()
	awaitDrained := func(want bool) {
		t.Helper()
		w.awaitStatus(func(s status) error {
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
	w.underLoad(func() {
		before := w.replicas()
		w.run("cluster drain %d", node)
		awaitDrained(true)
		for _, s := range w.Brokers {
			s.Kill()
		}
		w.UpAll()
		w.AwaitHealthy()
		awaitDrained(true)
		w.run("cluster drain %d --undo", node)
		w.AwaitPreferred()
		awaitDrained(false)
		w.wantReplicas(before)
	})
}

func (w *world) wantReplicas(want map[string][][]int32) {
	w.Helper()
	if got := w.replicas(); !reflect.DeepEqual(got, want) {
		w.Errorf("the replicas are %v, want %v", got, want)
	}
}

// startStalled starts a command whose copies make no progress, and waits until a broker joins a
// replica group.
func (w *world) startStalled(words string) *harness.Process {
	w.Helper()
	w.throttle(0)
	w.LogStep("chronos %s", words)
	command := w.spawn(w.Nodes()[0], words)
	w.awaitStatus(func(s status) error {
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
	t.Parallel()
	w := newWorld(t, seeds.New(t))
	a := w.newArchive()
	w.underLoad(func() {
		before := w.replicas()
		joiner := w.Broker(w.join())
		for i, words := range []string{"topic move archive --partition 0 --to 4,1,2", "cluster remove 3"} {
			a.inTransaction(func() {
				command := w.startStalled(words)
				if i == 1 {
					joiner.Kill()
				}
				w.run("cluster cancel")
				if out, err := w.outcome(command); err == nil {
					t.Errorf("the cancelled command has succeeded:\n%s", out)
				}
				w.UpAll()
				w.awaitSettled()
			})
			all, err := w.operations(1)
			if w.Must(err); len(all) != i+1 || all[i].State != "cancelled" {
				t.Errorf("the operations are %+v", all)
			}
			w.wantReplicas(before)
		}
		w.AwaitPreferred() // Broker 3 no longer avoids leadership.
		a.verify()
	})
}

// TestReplicasReturn moves a partition away from a broker while that is down, and back to it. It
// then removes a broker, whose data directory must be refused from then on.
func TestReplicasReturn(t *testing.T) {
	t.Parallel()
	w := newWorld(t, seeds.New(t))
	a := w.newArchive()
	w.underLoad(func() {
		w.Watch(w.join())
		// After the first move the partition has a group of its own, so the second needs no split.
		w.run("topic move %s --partition 0 --to 2,3,4", workload.Events)
		w.awaitSettled()
		w.Broker(3).Kill()
		w.run("topic move %s --partition 0 --to 2,1,4", workload.Events)
		w.Broker(3).Up()
		w.awaitSettled()
		w.run("cluster remove 2")
		w.Forget(2)
		w.Broker(2).AwaitExit(*timeout)
		w.wantRefusedStart(2)
		w.awaitSettled()
		if got := w.replicas()[workload.Events][0]; !slices.Contains(got, 3) {
			t.Errorf("partition 0 is on %v", got)
		}
		a.verify()
	})
}

func TestBadInputChangesNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 0)
	w.newArchive()
	refuseAll := func(operations int, cases [][2]string) {
		t.Helper()
		before := w.replicas()
		for _, c := range cases {
			w.refuse(c[1], "%s", c[0])
		}
		w.wantReplicas(before)
		all, err := w.operations(1)
		if w.Must(err); len(all) != operations {
			t.Errorf("the operations are %+v", all)
		}
		w.awaitStatus(func(s status) error {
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
	w.join()
	refuseAll(0, [][2]string{{"cluster remove 2 2", "twice"}, {"cluster remove 2 4", "add a broker first"}})
	command := w.startStalled("topic move archive --partition 0 --to 4,1,2")
	refuseAll(1, [][2]string{
		{"topic move archive --partition 1,0 --to 4,3,2", "chronos cluster cancel"},
		{"topic replicas archive 4", "chronos cluster cancel"},
		{"cluster balance", "chronos cluster cancel"},
		{"cluster remove 3", "chronos cluster cancel"},
	})
	w.throttle(1 << 30)
	_, err := w.outcome(command)
	w.Must(err)
	if got := w.replicas()[archiveTopic][0]; !slices.Equal(got, []int32{4, 1, 2}) {
		t.Errorf("after the refusals, the move has ended on %v", got)
	}
}
