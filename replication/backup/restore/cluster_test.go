package restore

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// site runs brokers on an in-memory network in simulated time.
type site struct {
	t      *testing.T
	peers  map[int32]string
	disks  map[int32]*vfs.Crash
	bucket objectstore.Store // may be nil

	mu      sync.Mutex
	brokers map[string]*broker // by peer address
}

type broker struct {
	*cluster.Broker
	m      *replication.Manager
	cancel context.CancelFunc
	done   chan struct{} // closed when the start has ended
	err    error         // of the start
	failed chan error
}

// simulated is the real clock without the machine's uptime, which synctest does not simulate.
type simulated struct{ clock.Clock }

func (simulated) Elapsed() time.Duration { return time.Since(began) }

func (c simulated) Read() (time.Time, time.Duration) { return time.Now(), c.Elapsed() }

func newSite(t *testing.T, size int32) *site {
	s := &site{t: t, peers: map[int32]string{}, disks: map[int32]*vfs.Crash{}, brokers: map[string]*broker{}}
	for node := range size {
		s.peers[node], s.disks[node] = fmt.Sprintf("host%d.test:9093", node), vfs.NewCrash(1)
	}
	t.Cleanup(func() { s.stop(s.nodes()...) })
	return s
}

func (s *site) nodes() []int32 { return slices.Sorted(maps.Keys(s.peers)) }

func (s *site) restore(from objectstore.Store, id string, nodes ...int32) (r *Result) {
	for _, node := range nodes {
		r = must(Run(s.t.Context(), from, Options{
			FS: s.disks[node], DataDir: dataDir, BackupID: id, NodeID: node, Peers: s.peers, Remote: s.bucket,
		}))
		s.disks[node] = s.disks[node].Crash(0, nil)
	}
	return r
}

func (s *site) broker(node int32) *broker { return s.at(s.peers[node]) }

func (s *site) at(addr string) *broker {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.brokers[addr]
}

// Send implements cluster.Network.
func (s *site) Send(addr string, _ bool, parts [][]byte, written func()) {
	frame := bytes.Join(parts, nil)
	if written != nil {
		written()
	}
	if to := s.at(addr); to != nil {
		_ = to.Receive(frame) // A refused frame is lost.
	}
}

func (s *site) launch(node int32) *broker {
	ctx, cancel := context.WithCancel(context.Background())
	o := cluster.Options{
		Node: node, PeerAddr: s.peers[node], ClientAddr: fmt.Sprintf("host%d.test:9092", node), Rack: fmt.Sprint("r", node),
		Peers: s.peers, Network: s, Clock: simulated{clock.Real()},
	}
	b := &broker{Broker: cluster.New(o), cancel: cancel, done: make(chan struct{}), failed: make(chan error, 1)}
	s.mu.Lock()
	s.brokers[o.PeerAddr] = b
	s.mu.Unlock()
	go func() {
		defer close(b.done)
		b.m, b.err = replication.OpenContext(ctx, replication.Options{
			Broker: b.Broker, NodeID: node, DataDir: dataDir, FS: s.disks[node], Clock: o.Clock, WheelSize: 512,
			JournalBytes: 8 * 64 << 10, CompactionMapBytes: 1 << 20, OnFailure: func(err error) { b.failed <- err },
			Remote: tiering(s.bucket),
		})
		if b.err == nil {
			b.err = b.AwaitReady(ctx)
			if b.err == nil {
				b.Serve()
			}
		}
	}()
	return b
}

func (s *site) start(nodes ...int32) {
	s.t.Helper()
	for _, node := range nodes {
		s.launch(node)
	}
	for _, node := range nodes {
		b := s.broker(node)
		s.until("the broker has started", func() bool { return len(b.failed) > 0 || b.Serves() || b.hasStarted() })
		<-b.done
		check(b.err)
		if known := b.m.Image().Broker(node); known.ClientAddr == "" || known.Rack == "" {
			s.t.Fatalf("a broker serves clients with the registration %+v", known)
		}
	}
}

func (b *broker) hasStarted() bool {
	select {
	case <-b.done:
		return true
	default:
		return false
	}
}

func (s *site) stop(nodes ...int32) {
	for _, node := range nodes {
		b := s.broker(node)
		if b == nil {
			continue
		}
		s.mu.Lock()
		delete(s.brokers, s.peers[node])
		s.mu.Unlock()
		b.cancel()
		<-b.done
		if b.m != nil {
			_ = b.m.Close() // It fails after OnFailure.
		}
	}
}

func (s *site) until(what string, cond func() bool) {
	s.t.Helper()
	for range 600 {
		if cond() {
			return
		}
		<-time.After(100 * time.Millisecond)
	}
	s.t.Fatalf("timed out waiting until %s", what)
}

func (s *site) awaitInSync(at int32) {
	s.t.Helper()
	s.until("all members are in sync", func() bool {
		v := s.broker(at).View()
		for _, g := range v.Image.ReplicaGroups() {
			if len(v.Leadership(g.ID).InSync) < len(g.Members) {
				return false
			}
		}
		return true
	})
}

func (s *site) leader(topic string, index int) (p *partition.Partition) {
	s.t.Helper()
	s.until("the partition has a leader", func() bool {
		synctest.Wait() // A transfer that has begun at this instant would depose the leader during a read.
		return slices.ContainsFunc(s.nodes(), func(node int32) bool {
			b := s.broker(node)
			if b == nil || !b.hasStarted() || b.m == nil {
				return false
			}
			p, _ = b.m.Partition(b.m.Image().Topic(topic).ID, int32(index)) // It is nil without a replica.
			return p != nil && p.IsLeader()
		})
	})
	return p
}

func (s *site) send(topic string, index int, text string, headers ...string) {
	s.t.Helper()
	s.until("a record is acknowledged", func() bool {
		ack, err := s.leader(topic, index).Append(s.t.Context(), record(plain(time.Now()), text, headers...),
			partition.AppendOptions{})
		if err == nil {
			<-ack.Done()
			_, err = ack.Result()
		}
		return err == nil
	})
}

// contents is like node.contents.
func (s *site) contents(at int32) string {
	var out strings.Builder
	for _, t := range s.broker(at).m.Image().Topics() {
		for i := range t.Partitions {
			p := s.leader(t.Name, i)
			fmt.Fprintln(&out, t.ID, p.Name(), p.LogStart(), p.LastStable(), p.HighWatermark(),
				visible(p, t.Config.CleanupCompact))
		}
	}
	return out.String()
}

// finish ends the restore, and waits until the cluster has the given contents.
func (s *site) finish(at int32, want string) {
	s.t.Helper()
	must(s.broker(at).m.FinishRestore(s.t.Context(), replication.FinishOptions{}))
	s.until("the cluster has the contents of the backup", func() bool { return s.contents(at) == want })
}

// overdue makes a backup in which all pending records are overdue.
func overdue(t *testing.T, seed uint64) (*history, snapshot) {
	h := newHistory(t, seed)
	s := h.grow(150)
	<-time.After(time.Hour)
	return h, s
}

// TestAnySize restores each cluster from a backup of the previous one.
func TestAnySize(t *testing.T) {
	testenv.Slow(t)
	inBubble(t, func(t *testing.T) {
		h, want := overdue(t, 1)
		from := h.store
		for _, size := range []int32{3, 5, 2, 7, 1} {
			s := newSite(t, size)
			r := s.restore(from, "", s.nodes()...)
			if size == 7 && r.Partitions == len(must(backup.Load(t.Context(), from, "")).Partitions) {
				t.Errorf("one of seven brokers has all partitions: %+v", r)
			}
			if strings.Contains(fmt.Sprint(r.Notes), "plain (1 instead of 3)") != (size < 3) {
				t.Errorf("%d brokers get the notes %q", size, r.Notes)
			}
			s.start(s.nodes()...)
			s.awaitInSync(0)
			m := s.broker(size - 1).m
			g := m.Image().ReplicaGroup(m.Image().Topic("plain").Partitions[0].Group)
			if want := map[bool]int{false: 1, true: 3}[size >= 3]; len(g.Members) != want || m.ClusterID() != r.ClusterID {
				t.Errorf("%d brokers have the ID %s and the replica group %+v", size, m.ClusterID(), g)
			}
			from = objectstore.NewDir(vfs.NewCrash(1), "/next")
			s.until("a backup succeeds", func() bool {
				_, err := backup.Create(t.Context(), m.Cuts(), from, backup.CreateOptions{Clock: simulated{clock.Real()}})
				return err == nil
			})
			s.finish(size-1, want.future)
			s.stop(s.nodes()...)
		}
		disk := vfs.NewCrash(1)
		must(Run(t.Context(), from, Options{FS: disk, DataDir: dataDir}))
		want.at = time.Now()
		h.want(disk, want)
	})
}

func TestAMajorityStartsAndAnEmptyDiskJoins(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h, want := overdue(t, 2)
		s := newSite(t, 3)
		s.restore(h.store, "", 1, 2)
		s.start(1, 2)
		s.finish(1, want.future)
		s.start(0)
		s.awaitInSync(0)
		s.stop(1)
		if got := s.contents(0); got != want.future {
			t.Errorf("the cluster has\n%s\nwant\n%s", got, want.future)
		}
	})
}

func TestBrokersOfDifferentBackupsRefuseEachOther(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h, want := overdue(t, 3)
		h.grow(30)
		s := newSite(t, 3)
		s.restore(h.store, want.id, 0, 1)
		s.restore(h.store, "", 2)
		s.start(0, 1)
		b := s.launch(2)
		<-b.done
		if b.err == nil || !strings.Contains(b.err.Error(), "the same --backup") {
			t.Fatalf("the broker starts with %v", b.err)
		}
		s.stop(2)
		s.restore(h.store, want.id, 2)
		s.start(2)
		s.awaitInSync(2)
		s.finish(2, want.future)
	})
}

func TestASecondRestoreOfOneBrokerLosesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h, _ := overdue(t, 4)
		s := newSite(t, 3)
		s.restore(h.store, "", 0, 1, 2)
		s.start(0, 1, 2)
		s.awaitInSync(0)
		s.stop(2)
		s.send("plain", 1, "k=acknowledged")
		s.stop(0, 1)
		s.disks[0] = vfs.NewCrash(1)
		s.restore(h.store, "", 0)
		s.launch(0)
		s.launch(2)
		<-time.After(20 * time.Second)
		s.launch(1)
		s.until("the restored broker stops", func() bool { return len(s.broker(0).failed) > 0 })
		if got := visible(s.leader("plain", 1), false); !slices.Contains(got, "k=acknowledged") {
			t.Errorf("consumers see %v", got)
		}
	})
}

func TestMissingDataIsNotAnEmptyReplica(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h, want := overdue(t, 5)
		s := newSite(t, 3)
		s.restore(h.store, "", 0, 1, 2)
		check(s.disks[0].RemoveAll(dataDir + "/" + datadir.Topics))
		s.start(0, 1, 2)
		s.finish(0, want.future)
		s.awaitInSync(0)
		s.stop(1)
		if got := s.contents(0); got != want.future {
			t.Errorf("the cluster has\n%s\nwant\n%s", got, want.future)
		}
	})
}

func TestUnpropagatedReplacementsAndMessageIDs(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const inAMinute, id = "chronos-schedule-delay=1m", "chronos-schedule-id=a"
		h := newHistory(t, 1)
		h.create("t", 2, "chronos.dedup.ttl.ms=3600000")
		h.send("t", 0, "k=first", "chronos-message-id=m")
		h.send("t", 0, "k=replaced", inAMinute, id)
		ack := must(partitionOf(h.Manager, "t", 1).Append(t.Context(), record(plain(began), "k=new", inAMinute, id),
			partition.AppendOptions{}))
		check(h.CommitOnce())
		h.backUp(h.store)
		if ack.IsDone() {
			t.Fatal("the replacement was propagated before the cut")
		}
		<-time.After(59*time.Minute + 30*time.Second)
		s := newSite(t, 3)
		s.restore(h.store, "", 0, 1, 2)
		s.start(0, 1, 2)
		s.awaitInSync(0)
		must(s.broker(0).m.FinishRestore(t.Context(), replication.FinishOptions{}))
		s.send("t", 0, "k=duplicate", "chronos-message-id=m")
		<-time.After(40 * time.Second)
		s.send("t", 0, "k=expired", "chronos-message-id=m")
		if got := fmt.Sprint(visible(s.leader("t", 0), false), visible(s.leader("t", 1), false)); got !=
			"[k=first k=expired] [k=new]" {
			t.Errorf("consumers see %s", got)
		}
	})
}

func TestPlacementIsStableAndEven(t *testing.T) {
	h, s := newHistory(t, 1), newSite(t, 5)
	h.create("wide", 40)
	brokersOf := func() map[string]string {
		h.grow(0)
		l := must(newLayout(must(backup.Load(t.Context(), h.store, "")), &Options{Peers: s.peers}))
		all, leads := map[string]string{}, map[int32]int{}
		for _, topic := range l.image.Topics() {
			for i, p := range topic.Partitions {
				nodes := l.image.ReplicaGroup(p.Group).Nodes()
				all[fmt.Sprint(topic.Name, i)] = fmt.Sprint(nodes)
				if topic.Name == "wide" && i < 40 {
					leads[nodes[0]]++
				}
			}
		}
		if slices.Max(slices.Collect(maps.Values(leads))) != 8 {
			t.Errorf("the brokers lead %v partitions", leads)
		}
		return all
	}
	before := brokersOf()
	h.create("another", 3)
	must(h.AddPartitions(t.Context(), replication.GrowSpec{ID: h.Image().Topic("wide").ID, Partitions: 47}, false))
	after := brokersOf()
	for name, nodes := range before {
		if after[name] != nodes {
			t.Errorf("partition %s moves from %s to %s", name, nodes, after[name])
		}
	}
}
