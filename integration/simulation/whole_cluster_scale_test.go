package simulation

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	brokers "github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

var largeBrokers = flag.Int("wholecluster.brokers", 25, "number of brokers in TestALargeCluster, from 7 to 250")

// largeFleet is a scenario with many more brokers than voters of the metadata.
type largeFleet struct {
	*scenario
	t      *testing.T
	frames int // delivered so far
}

// TestALargeCluster starts all brokers at once, with empty disks and again after a power failure. In between, the
// metadata's leader dies and a learner restarts. With -v it prints the cost of each phase.
func TestALargeCluster(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	o := &largeFleet{scenario: newScenario(1), t: t}
	o.limits, o.logger = brokers.Limits{}, o.logger.WithOptions(zap.IncreaseLevel(zap.WarnLevel))
	if err := o.run(o.history); err != nil {
		t.Fatalf("%.20000v", err)
	}
}

func (o *largeFleet) history() {
	o.phase("all brokers start with empty disks", o.form)
	o.phase("a topic is created and written", func() { o.createAndWrite("before") })
	o.phase("the cluster settles", func() { o.settle(); o.rounds(5) })
	o.checkIdleTraffic()
	first := o.machines[o.machines[0].broker.View().Controller()-1]
	o.phase("the metadata's leader dies, until all know the next", func() { o.failOver(first) })
	o.phase("a topic is created and written without it", func() { o.createAndWrite("after") })
	o.phase("it returns, and a learner restarts", func() {
		voters := o.machines[1].broker.View().Image.ReplicaGroup(metadata.MetadataGroup).Nodes()
		o.stop(o.machines[slices.IndexFunc(o.machines, func(m *machine) bool { return !slices.Contains(voters, m.id) })])
		o.settle()
	})
	o.phase("all brokers lose power and start at once", func() {
		for _, m := range o.machines {
			m.cutPower(0.5, o.rng)
		}
		o.round()
		o.settle()
	})
	o.phase("a third topic is created and written", func() { o.createAndWrite("last"); o.settle() })
	o.verify()
}

// phase runs do, and logs its logical time, its frames and the CPU time of all brokers together.
func (o *largeFleet) phase(name string, do func()) {
	cpu := func() time.Duration {
		var now unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &now) // This clock always exists.
		return time.Duration(now.Nano())
	}
	began, frames, used := o.now, o.frames, cpu()
	o.drops = o.count
	do()
	o.t.Logf("%-52s %5.1f s, %9d frames, %6.1f s of CPU", name, o.now.Sub(began).Seconds(), o.frames-frames,
		(cpu() - used).Seconds())
}

func (o *largeFleet) count(*frame) bool {
	o.frames++
	return false
}

// form starts all brokers with the same --peers.
func (o *largeFleet) form() {
	peers := map[int32]string{}
	for range *largeBrokers {
		m := o.add()
		peers[m.id], m.flags.Peers = m.addr, peers
	}
	o.settle()
}

// settle starts the brokers that are down, and waits until every broker is ready and sees all others.
func (o *largeFleet) settle() {
	o.clearFaults()
	o.drops = o.count
	o.until("all brokers are ready", func() bool {
		return o.isConverged() && !slices.ContainsFunc(o.machines, func(m *machine) bool {
			v := m.broker.View()
			return !v.IsReady() || len(v.ForClients()) < len(o.machines)
		})
	})
}

// createAndWrite creates a topic with a partition for each broker, and writes to all partitions at once.
func (o *largeFleet) createAndWrite(name string) {
	up := o.up()
	spec := replication.TopicSpec{Name: name, Partitions: int32(len(o.machines)), ReplicationFactor: -1}
	topic := o.create(up[len(up)-1], spec)
	// One producer ID serves all partitions, because each block of IDs is a change of the metadata.
	var producer batch.ProducerID
	o.finish("a producer has an ID", o.client(func() { producer = o.producerID() }))
	for i := range spec.Partitions {
		l := &message{topic: topic.ID, index: i, value: fmt.Sprint(name, i)}
		o.messages = append(o.messages, l)
		o.client(func() {
			for raw := l.batch(o.now, producer); !o.offer(l, raw); {
				_ = o.await(nil)
			}
			l.acked = 1
		})
	}
	o.until("all records are acknowledged", func() bool { return o.clients == 0 })
}

// failOver silences the metadata's leader, so that no broker learns of its death before a timeout.
func (o *largeFleet) failOver(leader *machine) {
	leader.isPaused = true
	o.until("all brokers know the new leader", func() bool {
		return !slices.ContainsFunc(o.machines, func(m *machine) bool {
			l := m.broker.View().Leadership(metadata.MetadataGroup)
			return m != leader && (!l.IsConfirmed || l.Node == leader.id)
		})
	})
	o.end(leader)
}

// checkIdleTraffic checks that the Raft traffic of a learner and the size of heartbeats do not depend on the size of
// the cluster.
func (o *largeFleet) checkIdleTraffic() {
	const heartbeatKind, heartbeatBytesMax = 2, 2500
	voters := o.machines[0].broker.View().Image.ReplicaGroup(metadata.MetadataGroup).Nodes()
	heartbeats, bytes := 0, 0
	o.phase("one idle second", func() {
		o.drops = func(f *frame) bool {
			if f.isOfMetadata() && !slices.Contains(voters, f.from.id) && !slices.Contains(voters, f.to.id) {
				o.fail("the learners %d and %d exchange Raft messages", f.from.id, f.to.id)
			}
			if f.data[1] == heartbeatKind {
				heartbeats, bytes = heartbeats+1, bytes+len(f.data)
			}
			return o.count(f)
		}
		o.rounds(10)
	})
	o.t.Logf("a heartbeat has %d bytes", bytes/heartbeats)
	if bytes/heartbeats > heartbeatBytesMax {
		o.fail("heartbeats are too large")
	}
}
