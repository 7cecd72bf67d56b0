//go:build unix

package replication

import (
	"flag"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

var memberSpeed = flag.Bool("member.speed", false, "measure members of a group, on the real disk")

func needSpeed(t *testing.T) {
	t.Helper()
	if !*memberSpeed {
		t.Skip("it measures; run it with -member.speed")
	}
}

func (n *node) openOnDisk() {
	n.t.Helper()
	m, err := Open(Options{DataDir: n.t.TempDir(), Clock: n.clock, Manual: true, Member: n.asMember})
	if err != nil {
		n.t.Fatal(err)
	}
	n.Manager = m
}

// spent adds to sum the CPU time that the process takes for f.
func spent(sum *time.Duration, f func() error) error {
	cpu := func() time.Duration {
		var u syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // It fails for no valid argument.
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := cpu()
	err := f()
	*sum += cpu() - before
	return err
}

// appendToAll appends a batch to each partition.
func (n *node) appendToAll(b batch.Batch) error {
	raw := slices.Clone(b)
	for i := range n.topic.Partitions {
		copy(raw, b)
		if _, err := n.at(int32(i)).Append(n.t.Context(), raw, partition.AppendOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// TestCPUOfMembers gives a group and a single node the same batches, in turns. Neither has a network.
func TestCPUOfMembers(t *testing.T) {
	needSpeed(t)
	const partitions, rounds = 1000, 100
	for name, one := range map[string]rec{
		"plain": {value: strings.Repeat("x", 100)}, "scheduled": {strings.Repeat("x", 100), at(3_600_000)},
	} {
		t.Run(name, func(t *testing.T) {
			spec := TopicSpec{Name: "t", Partitions: partitions, ReplicationFactor: -1}
			c := startTrioBy(t, 1, spec, (*node).openOnDisk)
			single := &node{t: t, clock: c.leader.clock}
			single.openOnDisk()
			defer single.Manager.Close()
			var err error
			single.topic, err = single.CreateTopic(spec, false)
			c.must(err)
			b, cpu := single.batch(-1, -1, slices.Repeat([]rec{one}, 10)...), map[*node]*time.Duration{}
			c.advance = func(n *node) error { return spent(cpu[n], n.AdvanceGroup) }
			for round := range rounds + 5 {
				for _, n := range append(slices.Clone(c.nodes), single) {
					if round <= 5 { // The first ones make files.
						cpu[n] = new(time.Duration)
					}
				}
				c.must(spent(cpu[single], func() error { return single.appendToAll(b) }))
				c.must(spent(cpu[single], single.CommitOnce))
				c.must(spent(cpu[c.leader], func() error { return c.leader.appendToAll(b) }))
				c.await(c.leader)
				for n, sum := range cpu {
					c.must(spent(sum, func() error { _, err := n.DeliverOnce(); return err }))
				}
			}
			leader, follower := *cpu[c.leader], (*cpu[c.followers()[0]]+*cpu[c.followers()[1]])/2
			t.Logf("CPU a batch of 10 records: single %v, leader %v (%.2f of it), follower %v (%.2f of the leader's)",
				*cpu[single]/(partitions*rounds), leader/(partitions*rounds), float64(leader)/float64(*cpu[single]),
				follower/(partitions*rounds), float64(follower)/float64(leader))
		})
	}
}

// TestTimeOfATakeOver is from the order to hand over until each partition has delivered a record: the
// time that the heir takes, with its syncs. The others work in the same thread, and are not counted.
func TestTimeOfATakeOver(t *testing.T) {
	needSpeed(t)
	const partitions, turns = 1000, 5
	for name, each := range map[string]int{"few pending": 10, "10 M pending": 10_000} {
		t.Run(name, func(t *testing.T) {
			c := startTrioBy(t, 1, TopicSpec{Partitions: partitions}, (*node).openOnDisk)
			putToAll := func(recs ...rec) {
				c.must(c.leader.appendToAll(c.leader.batch(-1, -1, recs...)))
				c.leader.idle()
				for _, f := range c.followers() {
					c.follow(f)
				}
			}
			putToAll(rec{value: "makes the files"})
			for left := each; left > 0; left -= 100 {
				putToAll(slices.Repeat([]rec{{"x", at(3_600_000 + left)}}, min(left, 100))...)
			}
			var leads, delivers []time.Duration
			for range turns {
				putToAll(rec{"due", at(1000)})
				heir, end, took := c.followers()[0], c.leader.part().LogEnd(), time.Duration(0)
				c.advance = func(n *node) error {
					began := time.Now()
					err := n.AdvanceGroup()
					if n == heir {
						took += time.Since(began)
					}
					return err
				}
				c.handTo(heir)
				heir.clock.Advance(time.Second)
				began := time.Now()
				_, err := heir.DeliverOnce()
				c.must(err)
				leads, delivers = append(leads, took), append(delivers, took+time.Since(began))
				for i := range int32(partitions) {
					if got := heir.at(i).LogEnd(); got != end+1 {
						t.Fatalf("partition %d ends at %d, and did at %d", i, got, end)
					}
				}
				heir.idle()
			}
			slices.Sort(leads)
			slices.Sort(delivers)
			t.Logf("%d pending: it leads after %v (%v at most), and has delivered in all partitions after %v (%v)",
				partitions*each, leads[turns/2], leads[turns-1], delivers[turns/2], delivers[turns-1])
		})
	}
}
