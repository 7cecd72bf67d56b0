package reassignment

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

var (
	rounds = flag.Int("reassignment.rounds", 0, "further rounds of topic moves, changes of the replication factor and balances")
	kills  = flag.Int("reassignment.kills", 1, "brokers to kill during each operation, unless it ends first")
)

const (
	// copyRate makes the copies last long enough for a kill to hit them.
	copyRate = 4 << 20
	// A broker is killed within killWithin of the start of an operation or of the previous restart.
	// It stays down for up to downMax, which is enough for others to take over its leaderships.
	killWithin, downMax = 1200 * time.Millisecond, 1500 * time.Millisecond
)

// chaos runs operations while it kills brokers and commands.
type chaos struct {
	*operator.Archive
	rng         *rand.Rand
	interrupted int // kills of a broker while an operation was running
}

func TestGrowAndShrink(t *testing.T) {
	seed := seeds.New(t)
	w := operator.Start(t, seed)
	c := &chaos{Archive: w.NewArchive(), rng: rand.New(rand.NewPCG(seed, 1))}
	w.Throttle(copyRate)
	w.UnderLoad(func() {
		w.Watch(w.AddBroker())
		w.Watch(w.AddBroker())
		c.balance()
		c.move(workload.Events)
		c.setFactor(workload.Events, 5)
		c.setFactor(workload.Events, 3)
		for range *rounds {
			c.move(operator.ArchiveTopic)
			c.setFactor(operator.ArchiveTopic, []int{1, 4, 5}[c.rng.IntN(3)])
			c.move(workload.Events)
			c.setFactor(operator.ArchiveTopic, 3)
			c.balance()
		}
		leavers := c.shuffled([]int32{1, 2, 3})
		c.remove(leavers[0], false)
		c.remove(leavers[1], true)
		c.VerifyArchive()
	})
	t.Logf("%d brokers were killed while an operation was running", c.interrupted)
}

func (c *chaos) shuffled(nodes []int32) []int32 {
	c.rng.Shuffle(len(nodes), func(i, k int) { nodes[i], nodes[k] = nodes[k], nodes[i] })
	return nodes
}

func (c *chaos) anyBroker() int32 { return c.shuffled(c.Nodes())[0] }

func (c *chaos) pause(upTo time.Duration) { time.Sleep(time.Duration(c.rng.Int64N(int64(upTo)))) }

func (c *chaos) balance() {
	c.operate("cluster balance", none)
	counts := map[int32]int{}
	for _, nodes := range c.Replicas()[operator.ArchiveTopic] {
		for _, node := range nodes {
			counts[node]++
		}
	}
	// The first balance must spread the archive, which has most of the bytes. Later ones leave the
	// partitions that were moved by hand.
	if len(counts) < len(c.Nodes()) {
		c.Fatalf("after the balance, the brokers have these replicas of the archive: %v", counts)
	}
}

// move moves two partitions to random brokers.
func (c *chaos) move(topic string) {
	partitions, to := c.shuffled([]int32{0, 1, 2, 3, 4, 5})[:2], c.shuffled(c.Nodes())[:3]
	c.operate(fmt.Sprintf("topic move %s --partition %s --to %s", topic, list(partitions), list(to)), none)
	for _, p := range partitions {
		if got := c.Replicas()[topic][p]; !slices.Equal(got, to) {
			c.Fatalf("partition %d of %s is on %v, want %v", p, topic, got, to)
		}
	}
}

func (c *chaos) setFactor(topic string, factor int) {
	c.operate(fmt.Sprintf("topic replicas %s %d", topic, factor), none)
	for p, nodes := range c.Replicas()[topic] {
		if len(nodes) != factor {
			c.Fatalf("partition %d of %s is on %v, want %d replicas", p, topic, nodes, factor)
		}
	}
}

func (c *chaos) remove(node int32, isDead bool) {
	if isDead {
		c.LogStep("broker %d dies for good", node)
		c.Broker(node).Kill()
	}
	c.Forget(node)
	c.operate(fmt.Sprint("cluster remove ", node), node)
	if c.Broker(node).Process() != nil {
		c.Broker(node).AwaitExit(*operator.Timeout)
	}
	c.WantRefusedStart(node)
}

const none = -1

// operate runs a command, kills brokers and the command itself, and repeats the command until it
// succeeds. leaver is the broker that the command removes, or none.
func (c *chaos) operate(words string, leaver int32) {
	c.InTransaction(func() {
		c.LogStep("chronos %s", words)
		for range *kills {
			command := c.Spawn(c.anyBroker(), words)
			c.awaitStart(command)
			c.pause(killWithin)
			if c.rng.IntN(2) == 0 {
				operator.KillIfRunning(command)
			}
			wasRunning := c.isOperating()
			c.crashBroker(leaver)
			operator.KillIfRunning(command)
			if !wasRunning {
				break
			}
			c.interrupted++
		}
		c.Await(func() error {
			out, err := c.Outcome(c.Spawn(c.anyBroker(), words))
			if strings.Contains(out, fmt.Sprint("unknown broker ", leaver)) {
				return nil // The removal has finished without its command.
			}
			return err
		})
		c.LogStep("the command has succeeded")
		c.AwaitSettled()
	})
	c.AwaitProgress()
}

func (c *chaos) isOperating() bool {
	all, err := c.Operations(c.Nodes()[0])
	c.Must(err)
	return slices.ContainsFunc(all, isRunning)
}

func (c *chaos) awaitStart(command *harness.Process) {
	c.Await(func() error {
		if !operator.HasExited(command) && !c.isOperating() {
			return fmt.Errorf("no operation has started: %s", command.Logs())
		}
		return nil
	})
}

// crashBroker kills a broker and starts it again. It prefers the controller and a live leaver.
func (c *chaos) crashBroker(leaver int32) {
	node := c.anyBroker()
	switch choice := c.rng.IntN(3); {
	case choice == 0:
		if s, err := c.Status(node); err == nil && slices.Contains(c.Nodes(), s.Groups[0].Leader) {
			node = s.Groups[0].Leader
		}
	case choice == 1 && leaver != none && c.Broker(leaver).Process() != nil:
		node = leaver
	}
	c.LogStep("broker %d is killed", node)
	s := c.Broker(node)
	if node == leaver {
		// It may have been removed at any moment, and then it exits by itself.
		operator.KillIfRunning(s.Process())
		s.AwaitExit(*operator.Timeout)
		c.pause(downMax)
		s.Spawn()
		return
	}
	s.Kill()
	c.pause(downMax)
	s.Up()
	if leaver == none {
		c.AwaitAllUp() // A plan would leave out a broker that seems to be down.
	}
}

// list formats node IDs for a command.
func list(nodes []int32) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(nodes), "[]"), " ", ",")
}

func isRunning(o operator.Operation) bool { return o.State == "running" }
