package cluster

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

var scaleBrokers = flag.Int("scale.brokers", 30,
	"number of brokers (6 to 10,000), topics and partitions per topic in the scale test")

// TestFailureAmongManyBrokers checks how one broker handles the failure of another. With -v it prints
// the costs.
func TestFailureAmongManyBrokers(t *testing.T) {
	n := *scaleBrokers
	m := newModel(t, seeds.New(t), int32(n))
	for i := range n {
		m.commit(m.planTopic(fmt.Sprint("topic-", i), n))
	}
	image := m.store.Image()
	t.Logf("%d brokers, %d groups, %d partitions", n, len(image.ReplicaGroups()), image.Partitions())
	// Broker 1 fails first. It bootstrapped the cluster, so it also leads the metadata.
	others := m.rng.Perm(n - 1)
	self, silent := int32(others[0]+2), int32(others[1]+2)
	m.start(self)
	m.steady()
	m.failBroker("killed", 1, func() { m.b.Gone(image.Broker(1).PeerAddr) })
	m.start(self)
	m.failBroker("silent", silent, func() { m.b.ticks.Add(int64(topology.SilenceTicks)) })
	m.replacement()
	m.oneMoreTopic(n)
	m.snapshot()
}

func (m *model) cpu(clock int32) time.Duration {
	var now unix.Timespec
	m.must(unix.ClockGettime(clock, &now))
	return time.Duration(now.Nano())
}

// measure logs the mean CPU time of fn for the thread, and for the process, which includes garbage
// collection. Neither counts time that other programs use.
func (m *model) measure(what string, runs int, fn func()) {
	runtime.GC()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread, process := m.cpu(unix.CLOCK_THREAD_CPUTIME_ID), m.cpu(unix.CLOCK_PROCESS_CPUTIME_ID)
	for range runs {
		fn()
	}
	thread, process = m.cpu(unix.CLOCK_THREAD_CPUTIME_ID)-thread, m.cpu(unix.CLOCK_PROCESS_CPUTIME_ID)-process
	m.t.Logf("%-52s thread %8.2f ms, process %8.2f ms", what, thread.Seconds()*1000/float64(runs),
		process.Seconds()*1000/float64(runs))
}

// steady measures one second of an idle cluster.
func (m *model) steady() {
	const rounds = int(time.Second / tick / time.Duration(heartbeatTicks))
	frames, all := m.round(), m.statuses()
	m.t.Logf("heartbeats: %d a second each way, %d bytes each", rounds*len(frames),
		len(slices.Concat(frames...))/len(frames))
	m.measure("one second of heartbeats: receiving", 3, func() {
		for range rounds {
			m.receive(frames)
		}
	})
	m.measure("one second of heartbeats: sending", 3, func() {
		for range rounds {
			var addrs []string
			for node := range all {
				addrs = append(addrs, m.b.addrOf(node))
			}
			m.b.broadcast(addrs, all[m.b.o.Node])
		}
	})
	m.measure("building one view", 20, func() { m.makeView() })
}

// failBroker kills a broker, delivers a heartbeat from every other broker, and then builds the
// view. That is the worst case, in which the new leaders report last.
func (m *model) failBroker(how string, node int32, notice func()) {
	m.receive(m.round())
	before := m.makeView()
	m.kill(node)
	frames, after, led := m.round(), before, 0
	m.measure(how+": heartbeats, view and leader lookups", 1, func() {
		notice()
		m.receive(frames)
		after = m.makeView()
		for t := range after.Image.EachTopic() {
			for i := range t.Partitions {
				if after.LeaderOf(t, int32(i)).Node != topology.NoNode {
					led++
				}
			}
		}
	})
	if led != after.Image.Partitions() || after.IsAlive(node) || len(after.ForClients()) != len(after.Brokers)-1 {
		m.t.Errorf("%d of %d partitions have a leader; broker %d is alive: %v; clients get %d brokers",
			led, after.Image.Partitions(), node, after.IsAlive(node), len(after.ForClients()))
	}
	if got, want := after.Controller(), m.truth[metadata.MetadataGroup].Node; got != want || got == node {
		m.t.Errorf("broker %d leads the metadata, want %d", got, want)
	}
	m.t.Logf("%s: %d partitions have a new leader", how, m.checkMoves(before, after))
	m.measure(how+": routing one RPC to the dead broker", 5, func() {
		if via := m.b.routeTo(node); via != topology.NoNode {
			m.t.Errorf("a call to the dead broker goes to %d", via)
		}
	})
	m.measure(how+": the operator's report", 1, func() { after.Report(func(*metadata.Topic) int { return 2 }) })
	m.dead = topology.NoNode
}

// checkMoves checks that exactly the partitions of the dead broker have new leaders, and returns
// their number.
func (m *model) checkMoves(before, after *topology.View) (moved int) {
	for t := range after.Image.EachTopic() {
		for i, p := range t.Partitions {
			prev, is, want := before.LeaderOf(t, int32(i)), after.LeaderOf(t, int32(i)), m.truth[p.Group]
			isRight := is.Node == prev.Node && is.Term == prev.Term
			if prev.Node == m.dead {
				isRight = is.Node != m.dead && is.Term > prev.Term
				moved++
			}
			// Only followers report the real broker's leaderships, and they do not know the ISR.
			isReported := want.Node == after.Self || is.IsConfirmed && slices.Equal(is.InSync, want.InSync)
			if !isRight || !isReported || is.Node != want.Node || is.Term != want.Term {
				m.t.Fatalf("broker %d has died; %s-%d had %+v and has %+v, want %+v", m.dead, t.Name, i, prev, is, want)
			}
		}
	}
	if moved == 0 {
		m.t.Errorf("broker %d has led nothing", m.dead)
	}
	return moved
}

// replacement registers an empty disk in place of the broker that is down.
func (m *model) replacement() {
	old, v := m.store.Image(), m.b.View()
	node := v.Brokers[slices.IndexFunc(v.Brokers, func(s topology.BrokerState) bool { return !s.IsAlive })].Node
	// Use the other brokers' view, because the real broker's heartbeat does not confirm its own
	// leaderships.
	all := m.statuses()
	delete(all, node)
	for _, n := range all {
		n.Arrive(metadata.Member{}, 0, n.SentAt)
	}
	v, bytes := topology.NewView(nil, old, v.Self, false, all, 0), 0
	m.measure("a replacement: checked, planned, applied", 1, func() {
		if s := (&joinResponse{}); isDiskNeeded(old, v, node, s) {
			m.t.Fatalf("broker %d cannot be replaced: %+v", node, s)
		}
		commands, _ := topology.PlanRegistration(old, modelBroker(node))
		bytes = m.commit(commands)
	})
	m.t.Logf("a replacement: a proposal of %d bytes", bytes)
	for _, prev := range old.ReplicaGroups() {
		is, want := m.store.Image().ReplicaGroup(prev.ID), slices.Clone(prev.Members)
		if i := slices.Index(prev.Nodes(), node); i >= 0 {
			want[i].Incarnation = old.NextIncarnation()
		}
		if !slices.Equal(is.Members, want) || is.Partitions != prev.Partitions {
			m.t.Fatalf("broker %d is replaced; a group was %+v, and is %+v", node, prev, is)
		}
	}
}

func (m *model) oneMoreTopic(partitions int) {
	var commands []metadata.Command
	m.measure("one more topic: placed", 5, func() { commands = m.planTopic("one-more", partitions) })
	m.measure("one more topic: applied", 1, func() { m.commit(commands) })
	if t := m.store.Image().Topic("one-more"); t == nil || len(t.Partitions) != partitions {
		m.t.Errorf("the topic is %+v", t)
	}
}

func heapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // Objects in a sync.Pool survive one collection.
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// snapshot writes a metadata snapshot and restores it into an empty store, as on a new broker.
func (m *model) snapshot() {
	m.measure("a snapshot: written", 1, func() { m.must(m.store.MaybeSnapshot()) })
	_, data, err := m.store.Snapshot()
	m.must(err)
	fs := vfs.NewCrash(0)
	empty := m.openStore(fs, true)
	m.measure("a snapshot: restored", 1, func() { m.must(empty.Restore(data)) })
	image, want := empty.Image(), m.store.Image()
	m.must(empty.Close())
	if image.Partitions() != want.Partitions() || image.Version() != want.Version() {
		m.t.Errorf("the snapshot has %d partitions at version %d", image.Partitions(), image.Version())
	}
	with := heapBytes()
	runtime.KeepAlive(image)
	m.t.Logf("a snapshot has %.1f MB, its image %.1f MB of heap", float64(len(data))/1e6, float64(with-heapBytes())/1e6)
	runtime.KeepAlive(data)
	runtime.KeepAlive(fs)
}
