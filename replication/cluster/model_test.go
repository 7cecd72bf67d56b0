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
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// model is a cluster of any size around one Broker, which has no groups open and no goroutines. The others are
// only their news. Raft does not run: the model says who wins an election.
type model struct {
	t     *testing.T
	rng   *rand.Rand
	store *metadata.Store
	b     *Broker
	wire  wire
	dead  int32
	truth map[metadata.ReplicaGroupID]Leadership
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

// newModel founds a cluster and admits the others by planAdmission: it is judgeNewcomer that keeps to BrokersMax.
func newModel(t *testing.T, seed uint64, brokers int32) *model {
	m := &model{t: t, rng: rand.New(rand.NewPCG(seed, 0)), dead: NoNode}
	fs, first := vfs.NewCrash(seed), modelBroker(1)
	first.Life = founderLife
	single := m.openStore(fs, false)
	m.must(errors.Join(single.Found(planFound(single.Image(), first)), single.Close()))
	m.store = m.openStore(fs, true)
	t.Cleanup(func() { m.must(m.store.Close()) })
	for node := int32(2); node <= brokers; node++ {
		commands, _ := planAdmission(m.store.Image(), modelBroker(node))
		m.commit(commands)
	}
	return m
}

// commit takes a proposal through the log into the image, and returns its size.
func (m *model) commit(commands []metadata.Command) (bytes int) {
	bytes, err := m.store.Append(&metadata.Proposal{After: m.store.Image().Version(), Commands: commands}, 1)
	m.must(err)
	_, err = m.store.Log().Flush()
	m.must(errors.Join(err, m.store.Commit(m.store.Log().End(), func(*metadata.Proposal) {})))
	return bytes
}

// planTopic is Place without the check of GroupsMax.
func (m *model) planTopic(name string, partitions int) (commands []metadata.Command) {
	image, c := m.store.Image(), &metadata.CreateTopic{Name: name}
	binary.BigEndian.PutUint64(c.ID[:], m.rng.Uint64())
	p := &placing{image: image, brokers: weighed(image.Brokers())}
	var err error
	c.Groups, err = p.byHashing(Wish{Topic: c.ID, Count: partitions, Copies: -1}, hearingAll(image))
	m.must(err)
	if len(p.made) > 0 {
		commands = []metadata.Command{{SetReplicaGroups: &metadata.SetReplicaGroups{Groups: p.made}}}
	}
	return append(commands, metadata.Command{CreateTopic: c})
}

// hearingAll returns a view in which every broker runs.
func hearingAll(image *metadata.Image) *View {
	all := map[int32]*news{}
	for _, known := range image.Brokers() {
		all[known.Node] = &news{heardUntil: 1}
	}
	return viewOf(image, 1, all, 0)
}

func (m *model) newBroker(known *metadata.Broker) *Broker {
	b := New(Options{Node: known.Node, PeerAddr: known.PeerAddr, Network: &m.wire})
	b.self.Store(&identity{"a-cluster-id-of-22-byt", known.Node, known.Life})
	b.store, b.commands = m.store, &commands{}
	b.followed.Store(m.store.Image())
	b.isOpen.Store(true)
	return b
}

// start lets the first member of each group lead, and makes one broker the real one.
func (m *model) start(self int32) {
	image := m.store.Image()
	m.truth = map[metadata.ReplicaGroupID]Leadership{}
	for _, g := range image.ReplicaGroups() {
		m.truth[g.ID] = Leadership{Node: g.Members[0].Node, Term: 2, InSync: slices.Sorted(slices.Values(g.Nodes()))}
	}
	m.b = m.newBroker(image.Broker(self))
	// takeNews keeps no new sender beyond newsMax, but replaces the news of any that it has.
	for _, known := range image.Brokers() {
		if known.Node != self {
			m.b.mu.news[known.Node] = &news{PeerAddr: known.PeerAddr}
		}
	}
}

// kill ends a broker. Where it has led, any other member wins the next term.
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

// news returns what each broker that lives has to tell, in the form of ownNews and beat.
func (m *model) news() map[int32]*news {
	image, all := m.store.Image(), map[int32]*news{}
	var alive []int32
	for _, known := range image.Brokers() {
		if known.Node != m.dead {
			alive = append(alive, known.Node)
			all[known.Node] = &news{
				PeerAddr: known.PeerAddr, Token: known.Token, SentAt: clock.ToMs(m.b.o.Clock.Now()),
				Version: image.Version(), Serves: true, Level: metadata.FeatureLevel, IsTidy: true,
			}
		}
	}
	for i, node := range alive {
		all[node].Hears = slices.Concat(alive[:i], alive[i+1:])
	}
	for _, g := range image.ReplicaGroups() {
		l, members := m.truth[g.ID], g.Nodes()
		if g.ID == metadata.MetadataGroup {
			members = alive // Who does not vote is a learner.
		}
		for _, node := range members {
			s := MemberState{Group: g.ID, Condition: group.Fit, Term: l.Term, Leader: l.Node, Last: 1_000_000}
			if s.Leads = node == l.Node; s.Leads {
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

// isLate lets some followers still name the dead leader. Not those of the real broker, for which only they speak.
func (m *model) isLate(g *metadata.ReplicaGroup, follower int32) bool {
	return g.Members[0].Node == m.dead && m.truth[g.ID].Node != m.b.o.Node && follower%2 == 0
}

// round returns one frame of news from each other broker that lives, in any order.
func (m *model) round() (frames [][]byte) {
	all := m.news()
	for _, known := range m.store.Image().Brokers() {
		if n := all[known.Node]; n != nil && known.Node != m.b.o.Node {
			m.newBroker(known).sendJSON(m.b.o.PeerAddr, frameNews, n)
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

// makeView is a beat that sends nothing: the broker's own news lack its groups, so sending is timed apart.
func (m *model) makeView() *View {
	m.b.owesNews.Store(false)
	m.b.beat()
	return m.b.View()
}
