package cluster

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

var scaleBrokers = flag.Int("scale.brokers", 30,
	"brokers of TestADeathAmongManyBrokers, 6 to 10,000; it has as many topics, of as many partitions")

// TestADeathAmongManyBrokers checks what one broker makes of another's death, and with -v prints what that costs.
func TestADeathAmongManyBrokers(t *testing.T) {
	n := *scaleBrokers
	m := newModel(t, seeds.New(t), int32(n))
	for i := range n {
		m.commit(m.planTopic(fmt.Sprint("topic-", i), n))
	}
	image := m.store.Image()
	t.Logf("%d brokers, %d groups, %d partitions", n, len(image.ReplicaGroups()), image.Partitions())
	// The first to die leads the metadata, too. Broker 1 founded the cluster.
	others := m.rng.Perm(n - 1)
	self, silent := int32(others[0]+2), int32(others[1]+2)
	m.start(self)
	m.steady()
	m.death("killed", 1, func() { m.b.Gone(image.Broker(1).PeerAddr) })
	m.start(self)
	m.death("silent", silent, func() { m.b.ticks.Add(int64(silenceTicks)) })
	m.replacement()
	m.oneMoreTopic(n)
	m.snapshot()
}

func (m *model) cpu(clock int32) time.Duration {
	var now unix.Timespec
	m.must(unix.ClockGettime(clock, &now))
	return time.Duration(now.Nano())
}

// measure prints the CPU time of one of some turns: the thread's, and the process's, which has the collector's too.
// Neither grows while other programs have the cores.
func (m *model) measure(what string, turns int, fn func()) {
	runtime.GC()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread, process := m.cpu(unix.CLOCK_THREAD_CPUTIME_ID), m.cpu(unix.CLOCK_PROCESS_CPUTIME_ID)
	for range turns {
		fn()
	}
	thread, process = m.cpu(unix.CLOCK_THREAD_CPUTIME_ID)-thread, m.cpu(unix.CLOCK_PROCESS_CPUTIME_ID)-process
	m.t.Logf("%-52s thread %8.2f ms, process %8.2f ms", what, thread.Seconds()*1000/float64(turns),
		process.Seconds()*1000/float64(turns))
}

// steady measures a second in which nothing happens.
func (m *model) steady() {
	const rounds = int(time.Second / tick / time.Duration(newsTicks))
	frames, all := m.round(), m.news()
	m.t.Logf("news: %d a second each way, %d bytes each", rounds*len(frames), len(slices.Concat(frames...))/len(frames))
	m.measure("a second of news: taking them in", 3, func() {
		for range rounds {
			m.receive(frames)
		}
	})
	m.measure("a second of news: sending its own, as beat does", 3, func() {
		for range rounds {
			for node := range all {
				if node != m.b.o.Node {
					m.b.sendJSON(m.b.addrOf(node), frameNews, all[m.b.o.Node])
				}
			}
		}
	})
	m.measure("one view, which each news asks for", 20, func() { m.makeView() })
}

// death lets a broker die. All others tell news, and the view is made after the last: the new leaders may be those.
func (m *model) death(how string, node int32, notice func()) {
	m.receive(m.round())
	before := m.makeView()
	m.kill(node)
	frames, after, led := m.round(), before, 0
	m.measure(how+": a round of news, the view, all leaders", 1, func() {
		notice()
		m.receive(frames)
		after = m.makeView()
		for t := range after.Image.EachTopic() {
			for i := range t.Partitions {
				if after.LeaderOf(t, int32(i)).Node != NoNode {
					led++
				}
			}
		}
	})
	if led != after.Image.Partitions() || after.Hears(node) || len(after.ForClients()) != len(after.Brokers)-1 {
		m.t.Errorf("%d of %d partitions have a leader; broker %d is heard: %v; clients are told of %d brokers",
			led, after.Image.Partitions(), node, after.Hears(node), len(after.ForClients()))
	}
	if got, want := after.Controller(), m.truth[metadata.MetadataGroup].Node; got != want || got == node {
		m.t.Errorf("broker %d leads the metadata, want %d", got, want)
	}
	m.t.Logf("%s: %d partitions have a new leader", how, m.checkMoves(before, after))
	m.measure(how+": the way for one call to the dead broker", 5, func() {
		if via := m.b.wayTo(node); via != NoNode {
			m.t.Errorf("a call to the dead broker goes to %d", via)
		}
	})
	m.measure(how+": the operator's report", 1, func() { after.report(func(*metadata.Topic) int { return 2 }) })
	m.dead = NoNode
}

// checkMoves counts the partitions that the dead broker has led. Those have the winner now, and no other has moved.
func (m *model) checkMoves(before, after *View) (moved int) {
	for t := range after.Image.EachTopic() {
		for i, p := range t.Partitions {
			was, is, want := before.LeaderOf(t, int32(i)), after.LeaderOf(t, int32(i)), m.truth[p.Group]
			isRight := is.Node == was.Node && is.Term == was.Term
			if was.Node == m.dead {
				isRight = is.Node != m.dead && is.Term > was.Term
				moved++
			}
			// Of the groups that this broker leads, only followers tell, who do not know who is in sync.
			isTold := want.Node == after.Self || is.IsConfirmed && slices.Equal(is.InSync, want.InSync)
			if !isRight || !isTold || is.Node != want.Node || is.Term != want.Term {
				m.t.Fatalf("broker %d has died; %s-%d had %+v and has %+v, want %+v", m.dead, t.Name, i, was, is, want)
			}
		}
	}
	if moved == 0 {
		m.t.Errorf("broker %d has led nothing", m.dead)
	}
	return moved
}

// replacement admits an empty disk in the place of the broker that is not heard.
func (m *model) replacement() {
	old, v := m.store.Image(), m.b.View()
	node := v.Brokers[slices.IndexFunc(v.Brokers, func(s BrokerState) bool { return !s.IsHeard })].Node
	// The others' view of it: this broker's own news lack its groups, so its leaderships are not confirmed.
	all := m.news()
	delete(all, node)
	for _, n := range all {
		n.heardUntil = 1
	}
	v, bytes := viewOf(old, v.Self, all, 0), 0
	m.measure("a replacement: judged, planned, applied", 1, func() {
		if s := (&standing{}); isNeeded(old, v, node, s) {
			m.t.Fatalf("broker %d cannot be replaced: %+v", node, s)
		}
		commands, _ := planAdmission(old, modelBroker(node))
		bytes = m.commit(commands)
	})
	m.t.Logf("a replacement: a proposal of %d bytes", bytes)
	for _, was := range old.ReplicaGroups() {
		is, want := m.store.Image().ReplicaGroup(was.ID), slices.Clone(was.Members)
		if i := slices.Index(was.Nodes(), node); i >= 0 {
			want[i].Life = old.NextLife()
		}
		if !slices.Equal(is.Members, want) || is.Partitions != was.Partitions {
			m.t.Fatalf("broker %d is replaced; a group was %+v, and is %+v", node, was, is)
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
	runtime.GC() // What sync.Pool keeps outlives one.
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// snapshot writes one, and gives it to an empty store, as a new broker gets it.
func (m *model) snapshot() {
	m.measure("a snapshot: written", 1, func() { m.must(m.store.Tidy()) })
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
