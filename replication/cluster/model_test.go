package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// model simulates a cluster of any size around one real Broker, which has no Raft groups and no
// goroutines. The other brokers exist only as heartbeats. Raft does not run: the model picks the
// winner of each election.
type model struct {
	t     *testing.T
	rng   *rand.Rand
	store *metadata.Store
	b     *Broker
	wire  wire
	dead  int32
	truth map[metadata.ReplicaGroupID]topology.Leadership
}

// wire is a Network that keeps the last frame.
type wire struct{ last [][]byte }

func (w *wire) Send(_ string, _ bool, parts [][]byte, _ func()) { w.last = parts }

func (m *model) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *model) openStore(fs vfs.FS, isReplicated bool) *metadata.Store {
	s, err := metadata.OpenStore(metadata.StoreOptions{
		FS: fs, Dir: "/meta", Clock: clock.Real(), Logger: zap.NewNop(), Replicated: isReplicated, SnapshotEvery: 1,
	})
	m.must(err)
	return s
}

func modelBroker(node int32) metadata.Broker {
	host := fmt.Sprintf("10.0.%d.%d", node/250, node%250+1)
	return metadata.Broker{
		Node: node, Token: fmt.Sprintf("%026d", node), PeerAddr: host + ":9093", ClientAddr: host + ":9092",
		Rack: fmt.Sprint("rack", node%3), Weight: 100,
	}
}

// newModel bootstraps a cluster and adds brokers with PlanRegistration, which bypasses the
// BrokersMax check.
func newModel(t *testing.T, seed uint64, brokers int32) *model {
	m := &model{t: t, rng: rand.New(rand.NewPCG(seed, 0)), dead: topology.NoNode}
	fs, first := vfs.NewCrash(seed), modelBroker(1)
	first.Incarnation = topology.FirstIncarnation
	single := m.openStore(fs, false)
	m.must(errors.Join(single.Bootstrap(topology.PlanBootstrap(single.Image(), first)), single.Close()))
	m.store = m.openStore(fs, true)
	t.Cleanup(func() { m.must(m.store.Close()) })
	for node := int32(2); node <= brokers; node++ {
		commands, _ := topology.PlanRegistration(m.store.Image(), modelBroker(node))
		m.commit(commands)
	}
	return m
}

// commit appends and applies a proposal, and returns its size.
func (m *model) commit(commands []metadata.Command) (bytes int) {
	bytes, err := m.store.Append(&metadata.Proposal{After: m.store.Image().Version(), Commands: commands}, 1)
	m.must(err)
	_, err = m.store.Log().Flush()
	m.must(errors.Join(err, m.store.Commit(m.store.Log().End(), func(*metadata.Proposal) {})))
	return bytes
}

// planTopic returns the commands that create a topic.
func (m *model) planTopic(name string, partitions int) (commands []metadata.Command) {
	image, c := m.store.Image(), &metadata.CreateTopic{Name: name}
	binary.BigEndian.PutUint64(c.ID[:], m.rng.Uint64())
	req := topology.PlacementRequest{Topic: c.ID, Count: partitions, ReplicationFactor: -1}
	var err error
	c.Groups, commands, err = allAlive(image).Place(image, req)
	m.must(err)
	return append(commands, metadata.Command{CreateTopic: c})
}

// allAlive returns a view in which every broker is alive.
func allAlive(image *metadata.Image) *topology.View {
	all := topology.Heartbeats{}
	for _, known := range image.Brokers() {
		all[known.Node] = &topology.Heartbeat{}
		all[known.Node].Arrive(known.Member(), 0, 0)
	}
	return topology.NewView(nil, image, 1, false, all, 0)
}

func (m *model) newBroker(known *metadata.Broker) *Broker {
	b := New(Options{Node: known.Node, PeerAddr: known.PeerAddr, Network: &m.wire})
	b.self.Store(&identity{"a-cluster-id-of-22-byt", known.Node, known.Incarnation})
	b.store, b.meta = m.store, &metadataMember{}
	b.applied.Store(m.store.Image())
	b.isOpen.Store(true)
	return b
}

// start makes the first member of each Raft group its leader, and creates the real broker with node
// ID self.
func (m *model) start(self int32) {
	image := m.store.Image()
	m.truth = map[metadata.ReplicaGroupID]topology.Leadership{}
	for _, g := range image.ReplicaGroups() {
		m.truth[g.ID] = topology.Leadership{Node: g.Members[0].Node, Term: 2, InSync: slices.Sorted(slices.Values(g.Nodes()))}
	}
	m.b = m.newBroker(image.Broker(self))
	// Add all senders in advance, because handleHeartbeat ignores new senders beyond TrackedMax.
	for _, known := range image.Brokers() {
		if known.Node != self {
			m.b.mu.statuses[known.Node] = &topology.Heartbeat{PeerAddr: known.PeerAddr}
		}
	}
}

// kill stops a broker. In each Raft group that it led, a random other member wins the next term.
func (m *model) kill(node int32) {
	m.dead = node
	for _, g := range m.store.Image().ReplicaGroups() {
		l := m.truth[g.ID]
		l.InSync = slices.DeleteFunc(slices.Clone(l.InSync), func(one int32) bool { return one == node })
		if l.Node == node {
			l.Node, l.Term = l.InSync[m.rng.IntN(len(l.InSync))], l.Term+1
		}
		m.truth[g.ID] = l
	}
}

// statuses returns the heartbeat of each live broker, as localStatus and heartbeat would build it.
func (m *model) statuses() topology.Heartbeats {
	image, all := m.store.Image(), topology.Heartbeats{}
	var alive []int32
	for _, known := range image.Brokers() {
		if known.Node != m.dead {
			alive = append(alive, known.Node)
			all[known.Node] = &topology.Heartbeat{
				PeerAddr: known.PeerAddr, Token: known.Token, SentAt: clock.ToMs(m.b.o.Clock.Now()),
				Version: image.Version(), Serves: true, Level: metadata.FeatureLevel, IsReconciled: true,
			}
		}
	}
	for i, node := range alive {
		all[node].SetReachable(slices.Concat(alive[:i], alive[i+1:]))
	}
	for _, g := range image.ReplicaGroups() {
		l, members := m.truth[g.ID], g.Nodes()
		if g.ID == metadata.MetadataGroup {
			members = alive // Brokers that do not vote are learners.
		}
		for _, node := range members {
			s := topology.MemberState{Group: g.ID, Condition: raftgroup.Healthy, Term: l.Term, Leader: l.Node, Last: 1_000_000}
			s.Leads = node == l.Node
			if s.Leads {
				s.Voters, s.InSync = slices.Sorted(slices.Values(g.Nodes())), l.InSync
			} else if m.isLate(g, node) {
				s.Term, s.Leader = l.Term-1, m.dead
			}
			if node != m.dead {
				all[node].Groups = append(all[node].Groups, s)
			}
		}
	}
	return all
}

// isLate selects followers that still report the dead leader. It excludes followers of the real
// broker, whose leadership only they report.
func (m *model) isLate(g *metadata.ReplicaGroup, follower int32) bool {
	return g.Members[0].Node == m.dead && m.truth[g.ID].Node != m.b.o.Node && follower%2 == 0
}

// round returns one heartbeat frame from each other live broker, in random order.
func (m *model) round() (frames [][]byte) {
	all := m.statuses()
	for _, known := range m.store.Image().Brokers() {
		if n := all[known.Node]; n != nil && known.Node != m.b.o.Node {
			m.newBroker(known).sendJSON(m.b.o.PeerAddr, frameHeartbeat, n)
			frames = append(frames, slices.Concat(m.wire.last...))
		}
	}
	m.rng.Shuffle(len(frames), func(i, k int) { frames[i], frames[k] = frames[k], frames[i] })
	return frames
}

func (m *model) receive(frames [][]byte) {
	for _, frame := range frames {
		if err := m.b.Receive(frame); err != nil {
			m.t.Fatal(err)
		}
	}
}

// makeView builds a view without sending heartbeats. Sending is measured separately, because the
// real broker's heartbeat has no Raft groups.
func (m *model) makeView() *topology.View {
	m.b.needsHeartbeat.Store(false)
	m.b.pace.runs = 0
	m.b.heartbeat()
	return m.b.View()
}
