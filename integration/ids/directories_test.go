package ids

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

const (
	// directoryFrom is the number of brokers, and of a topic's Raft groups, from which IDs get owners.
	directoryFrom = 6
	// hitsMin is how many batches the directories must answer before the first fault, and after each.
	hitsMin    = 30
	hitsMetric = `chronos_id_directory_lookups_total{result="hit"}`
)

// largeCluster causes its faults in turn, each while the directories are in use.
type largeCluster struct {
	*run
	cluster *harness.Cluster
	left    []func(*rand.Rand) string
	// hitsWanted is 0 until the first look after a fault, because a restart resets a broker's counter.
	hitsWanted float64
	isInUse    bool // since the last fault
}

func TestRealDirectories(t *testing.T) {
	for seed := range seeds.First(max(*seedCount, 1)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := newRun(t, seed, features{
				reuse, faults, replicated, transactions, recurrence, retries, deadLetters, redrives, successors,
				prefixes, abandonment, twoGroups, messageIDs, deployments, resets, httpWorkers,
			})
			r.partitionCount.Store(partitionsMax - 3)
			l := &largeCluster{run: r, cluster: startBrokers(r, directoryFrom+1)}
			l.left = []func(*rand.Rand) string{l.killLeader, l.growTopic, l.freezeLeader, l.removeBroker, l.killLeader}
			r.disturb = l.nextFault
			r.holdsFaults = func() bool { return !l.checkUse() || len(l.left) == 0 }
			r.lacksEffects = func() bool { return !l.isInUse || len(l.left) > 0 }
			r.perform()
			if r.lacksEffects() {
				t.Errorf("the directories have answered fewer than %d batches after the faults %q", hitsMin, r.faults)
			}
			t.Logf("the faults were %q", r.faults)
		})
	}
}

func (l *largeCluster) nextFault(rng *rand.Rand) string {
	fault := l.left[0]
	l.left, l.hitsWanted, l.isInUse = l.left[1:], 0, false
	return fault(rng)
}

// checkUse reports whether the directories have answered hitsMin batches since the last fault.
func (l *largeCluster) checkUse() bool {
	hits := 0.0
	for _, node := range l.cluster.Nodes() {
		l.must("read the metrics", func() error {
			m, err := harness.Scrape(l.cluster.Broker(node).HTTPAddr())
			hits += m[hitsMetric]
			return err
		})
	}
	if l.hitsWanted == 0 {
		l.hitsWanted = hits + hitsMin
	}
	l.isInUse = hits >= l.hitsWanted
	return l.isInUse
}

func (l *largeCluster) killLeader(rng *rand.Rand) string {
	return l.failOver(rng, "killed", (*harness.Server).Kill, (*harness.Server).Up)
}

// freezeLeader leaves a deposed leader that still has its directories.
func (l *largeCluster) freezeLeader(rng *rand.Rand) string {
	return l.failOver(rng, "frozen", (*harness.Server).Pause, (*harness.Server).Resume)
}

// failOver keeps a partition's leader away until another broker leads, and so owns the IDs.
func (l *largeCluster) failOver(rng *rand.Rand, what string, stop, resume func(*harness.Server)) string {
	partition := l.pickPartition(rng)
	leaderBut := func(excluded int32) (node int32) {
		l.must("find a leader", func() (err error) {
			node, err = l.leader(rng, partition)
			return errors.Join(err, failUnless(node != excluded && int(node) <= len(l.cluster.Nodes())))
		})
		return node
	}
	old := leaderBut(0)
	stop(l.cluster.Broker(old))
	next := leaderBut(old)
	resume(l.cluster.Broker(old))
	return fmt.Sprintf("broker %d is %s, and %d leads partition %d", old, what, next, partition)
}

// growTopic gives most IDs another owner.
func (l *largeCluster) growTopic(rng *rand.Rand) string {
	request := kmsg.NewPtrCreatePartitionsRequest()
	request.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: partitionsMax}}
	l.must("add partitions", func() error {
		var response kmsg.CreatePartitionsResponse
		err := l.ask(l.anyNode(rng), requestMax, request, &response)
		if err != nil || response.Topics[0].ErrorCode == kerr.InvalidPartitions.Code { // An earlier try has added them.
			return err
		}
		return kerr.ErrorForCode(response.Topics[0].ErrorCode)
	})
	for _, node := range l.cluster.Nodes() {
		l.must("see the new partitions", func() error {
			described, err := l.describeTopic(node, topic)
			return failUnless(err == nil && len(described.Partitions) == partitionsMax)
		})
	}
	l.partitionCount.Store(partitionsMax)
	for partition := range int32(partitionsMax) { // An empty partition never counts as drained.
		l.must("add a job to each partition", func() error {
			s := l.newPut("", "after the growth")
			s.key = keyIn(rng, partition)
			l.postRecord(rng, s, partition)
			return failUnless(s.Acked != 0)
		})
	}
	return fmt.Sprintf("the topic grows to %d partitions", partitionsMax)
}

// removeBroker moves the last broker's replicas to the others, which are just enough for the directories.
func (l *largeCluster) removeBroker(rng *rand.Rand) string {
	const node = directoryFrom + 1
	l.cluster.Forget(node)
	l.must("remove a broker", func() error {
		binary, err := harness.Binary()
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(l.t.Context(), patience)
		defer cancel()
		addr := l.httpAddrs[rng.IntN(directoryFrom)]
		cmd := exec.CommandContext(ctx, binary, "cluster", "remove", fmt.Sprint(node), "--yes", "--http", addr)
		out, err := cmd.CombinedOutput()
		var state struct{ Brokers []object }
		if l.callBroker(0, requestMax, "/v1/cluster", nil, &state) != nil || len(state.Brokers) != directoryFrom {
			return fmt.Errorf("the cluster has the brokers %v after %s: %w: %s", state.Brokers, cmd, err, out)
		}
		return nil
	})
	return fmt.Sprintf("broker %d is removed", node)
}
