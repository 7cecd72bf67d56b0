package cluster

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Who leads is not in the metadata: each broker tells all others how its groups stand, and of each
// group the leader with the highest term is right. So a broker failure changes nothing that needs
// consensus.

const (
	// newsTicks is the time between two news, unless something happens.
	newsTicks ticks = 2
	// silenceTicks is after how long a broker that was not heard counts as down.
	silenceTicks ticks = 20
	// vacancyTicks is more than an election takes, also after a split vote.
	vacancyTicks ticks = 50
	// newsMax bounds the brokers of which something is kept.
	newsMax = 2 * BrokersMax
)

// news is what a broker tells all others.
type news struct {
	PeerAddr  string           `json:"PeerAddr"`
	Token     string           `json:"Token"`
	SentAt    clock.UnixMs     `json:"SentAt"`
	Version   metadata.Version `json:"Version"` // that it has followed
	Serves    bool             `json:"Serves"`  // clients
	Level     int              `json:"Level"`   // the feature level that its program knows
	IsTidy    bool             `json:"IsTidy"`  // nothing of that version is left to do
	Groups    []MemberState    `json:"Groups"`
	DiskHangs bool             `json:"DiskHangs,omitempty"`
	Hears     []int32          `json:"Hears"` // other brokers
	// Addrs are the peer addresses of those of them that some other broker does not hear.
	Addrs map[int32]string `json:"Addrs,omitempty"`

	heardUntil ticks
	goneUntil  ticks // its process seems to have ended; later, followers know better
	aheadMs    int64
}

// MemberState is what a member says of itself.
type MemberState struct {
	Group     metadata.ReplicaGroupID `json:"Group"`
	Condition group.Condition         `json:"Condition"`
	Term      group.Term              `json:"Term"`
	Leader    int32                   `json:"Leader"`
	Leads     bool                    `json:"Leads"`
	// Last is its newest mark; Voters and InSync are known to who leads.
	Last   group.Index `json:"Last"`
	Voters []int32     `json:"Voters,omitempty"`
	InSync []int32     `json:"InSync,omitempty"`
	// AwaitsVoters are the brokers that must respond before this member votes again.
	AwaitsVoters []int32 `json:"AwaitsVoters,omitempty"`
	// CommitsNothing says that it leads, and has had entries for a while of which none got committed.
	CommitsNothing bool `json:"CommitsNothing,omitempty"`
	// CannotAppend says that it leads, and that read errors make some partition refuse writes.
	CannotAppend bool `json:"CannotAppend,omitempty"`
	// OfflineCount counts a leader's partitions that are not in service. Offline names the first ones.
	OfflineCount int                        `json:"OfflineCount,omitempty"`
	Offline      []metadata.PartitionNumber `json:"Offline,omitempty"`
}

// View is how the cluster stands, as far as a broker knows. It is immutable.
type View struct {
	// Image is the one that the broker has followed.
	Image   *metadata.Image
	Self    int32
	Brokers []BrokerState // all of the image, by id
	leaders map[metadata.ReplicaGroupID]Leadership
	madeAt  ticks
	vacant  map[metadata.ReplicaGroupID]ticks // the groups without a leader, and since when
	// impaired has the groups without a working leader, and lowerSince those whose leader has a lower
	// term than was shown before. Both say since when.
	impaired, lowerSince map[metadata.ReplicaGroupID]ticks
	// goals has the groups in which this broker has not caught up. It is nil until the broker serves.
	goals map[metadata.ReplicaGroupID]catchUpGoal
}

// BrokerState is one broker in a View.
type BrokerState struct {
	*metadata.Broker
	// IsHeard says that it has told news lately. The rest is of the last ones.
	IsHeard   bool
	Serves    bool
	DiskHangs bool
	// Version is that of the metadata which it has followed; IsTidy says that all of that went well.
	Version metadata.Version
	IsTidy  bool
	Level   int // the feature level that its program knows
	// Ahead is by how much its clock is ahead of this one's, less the time that news take.
	Ahead   time.Duration
	Members []MemberState
}

// Leadership says who leads a group.
type Leadership struct {
	Node int32 // NoNode: none is known to
	Term group.Term
	// IsConfirmed says that the leader itself has said so. Else InSync has only that one.
	IsConfirmed bool
	InSync      []int32
}

// Leadership returns that of a group.
func (v *View) Leadership(id metadata.ReplicaGroupID) Leadership {
	if l, ok := v.leaders[id]; ok {
		return l
	}
	return Leadership{Node: NoNode}
}

// Controller returns the broker that leads the metadata, or NoNode.
func (v *View) Controller() int32 { return v.Leadership(metadata.MetadataGroup).Node }

// Broker returns the state of a broker; nil if there is none of that id.
func (v *View) Broker(node int32) *BrokerState {
	i := sort.Search(len(v.Brokers), func(i int) bool { return v.Brokers[i].Node >= node })
	if i < len(v.Brokers) && v.Brokers[i].Node == node {
		return &v.Brokers[i]
	}
	return nil
}

// Hears says whether a broker has told news lately.
func (v *View) Hears(node int32) bool {
	s := v.Broker(node)
	return s != nil && s.IsHeard
}

func (v *View) hearsMost(g *metadata.ReplicaGroup) bool {
	return 2*len(slices.DeleteFunc(g.Nodes(), v.Hears)) < len(g.Members)
}

// ForClients returns the brokers that clients are told of: those that serve, or lead. One that
// hears few may be the one that is cut off, and names all.
func (v *View) ForClients() []BrokerState {
	voters := v.Image.ReplicaGroup(metadata.MetadataGroup)
	if voters == nil || !v.hearsMost(voters) {
		return v.Brokers
	}
	leads := map[int32]bool{v.Self: !v.Hangs(v.Self)}
	for _, l := range v.leaders {
		leads[l.Node] = true
	}
	usable := slices.DeleteFunc(slices.Clone(v.Brokers), func(s BrokerState) bool {
		return !leads[s.Node] && (!s.IsHeard || !s.Serves)
	})
	if len(usable) == 0 { // All disks hang. Clients need somebody to ask again.
		return v.Brokers
	}
	return usable
}

// View returns the newest one.
func (b *Broker) View() *View { return b.view.Load() }

// ownNews returns what this broker has to tell.
func (b *Broker) ownNews() *news {
	n := &news{
		PeerAddr: b.o.PeerAddr, Token: b.token, SentAt: clock.ToMs(b.o.Clock.Now()),
		Version: b.followed.Load().Version(), Serves: b.serves.Load(), heardUntil: b.now() + 1,
	}
	n.IsTidy, n.Level = !b.isUntidy.Load(), metadata.FeatureLevel
	b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
		s := r.Status()
		state := MemberState{
			Group: id, Condition: s.Condition, Term: s.Term, Leader: nodeOf(s.Leader), Leads: s.Leads,
			Last: s.Last,
		}
		state.AwaitsVoters = nodesOf(s.AwaitsVoters)
		b.describeLeading(&state, &s)
		n.Groups = append(n.Groups, state)
	})
	if b.hangs() {
		n.withdraw(b.o.Node)
	}
	return n
}

func nodesOf(ids []group.MemberID) []int32 {
	nodes := make([]int32, len(ids))
	for i, id := range ids {
		nodes[i] = nodeOf(id)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

func (b *Broker) takeNews(from metadata.Member, n *news) {
	if why := banOf(b.store.Image(), from); why != "" {
		b.sendJSON(n.PeerAddr, frameStanding, &standing{Token: n.Token, Refusal: why, IsFinal: true})
		return
	}
	n.heardUntil, n.aheadMs = b.now()+silenceTicks, int64(n.SentAt-clock.ToMs(b.o.Clock.Now()))
	b.mu.Lock()
	was := b.mu.news[from.Node]
	if from.Node != b.o.Node && (was != nil || len(b.mu.news) < newsMax) {
		b.mu.news[from.Node] = n
	}
	b.mu.Unlock()
	if was != nil && was.Token != n.Token {
		// It was started again too soon to be missed, and the last process answers nothing.
		b.calls.giveUp(func(w *waiting) bool { return w.node == from.Node })
	}
	if n.DiskHangs && (was == nil || !was.DiskHangs) {
		b.miss(from.Node)
	}
	if was == nil || was.Token != n.Token || was.heardUntil <= b.now() {
		b.owesNews.Store(true) // It has just come, and should not wait to hear of this one.
	}
	b.pulse.nudge()
}

// Gone says that no process listens at an address any more. That only hurries what silence would
// bring.
func (b *Broker) Gone(addr string) {
	if !b.isOpen.Load() {
		return
	}
	gone := NoNode
	b.mu.Lock()
	for node, n := range b.mu.news {
		if n.PeerAddr == addr && n.heardUntil > 0 {
			last := *n
			last.heardUntil, last.goneUntil = 0, b.now()+silenceTicks
			b.mu.news[node], gone = &last, node
		}
	}
	b.mu.Unlock()
	b.miss(gone)
	b.tell()
}

// hears says whether a broker is this one, or has told news lately.
func (b *Broker) hears(node int32) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := b.mu.news[node]
	return node == b.o.Node || n != nil && b.now() < n.heardUntil
}

// wayTo returns the broker to which a call for a node goes; NoNode if nobody hears that.
func (b *Broker) wayTo(node int32) int32 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return wayAmong(b.mu.news, b.o.Node, node, b.now())
}

func wayAmong(all map[int32]*news, self, node int32, now ticks) int32 {
	isHeard := func(n *news) bool { return n != nil && now < n.heardUntil }
	if n := all[node]; node == self || isHeard(n) && slices.Contains(n.Hears, self) {
		return node
	}
	via := NoNode
	for other, n := range all {
		if isHeard(n) && slices.Contains(n.Hears, self) && slices.Contains(n.Hears, node) {
			via = max(via, other)
		}
	}
	if via == NoNode && isHeard(all[node]) {
		return node
	}
	return via
}

// viewOf returns what the news of all brokers come to.
func viewOf(image *metadata.Image, self int32, all map[int32]*news, now ticks) *View {
	v := &View{
		Image: image, Self: self, leaders: map[metadata.ReplicaGroupID]Leadership{}, madeAt: now,
	}
	for _, known := range image.Brokers() {
		s := BrokerState{Broker: known}
		if n := all[known.Node]; n != nil {
			s.IsHeard, s.Serves, s.Version, s.Members = now < n.heardUntil, n.Serves, n.Version, n.Groups
			s.IsTidy, s.Level, s.DiskHangs = n.IsTidy, n.Level, n.DiskHangs
			s.Ahead = time.Duration(n.aheadMs) * time.Millisecond
		}
		v.Brokers = append(v.Brokers, s)
	}
	for _, n := range all {
		for i := 0; now < n.heardUntil && i < len(n.Groups); i++ {
			m := &n.Groups[i]
			l := Leadership{Node: m.Leader, Term: m.Term, IsConfirmed: m.Leads, InSync: m.InSync}
			// A follower speaks for a leader that this broker cannot hear, but not for a dead one.
			// A member whose disk hangs may name a leader of long ago.
			if leader := all[m.Leader]; m.Leader == NoNode || n.DiskHangs || leader != nil &&
				(now < leader.goneUntil || now < leader.heardUntil && leader.DiskHangs) {
				l = Leadership{Node: NoNode, Term: m.Term}
			} else if !m.Leads {
				l.InSync = []int32{m.Leader}
			}
			if was, ok := v.leaders[m.Group]; !ok || l.isBetterThan(was) {
				v.leaders[m.Group] = l
			}
		}
	}
	return v
}

// succeed completes a view with what depends on the one before, which may be nil.
func (v *View) succeed(older *View) {
	v.keepEpochs(older)
	v.noteVacancies(older)
	v.noteImpaired(older)
	v.noteCatchUp(older)
}

// noteVacancies records since when each group has had no leader.
func (v *View) noteVacancies(older *View) {
	v.vacant = map[metadata.ReplicaGroupID]ticks{}
	for id, l := range v.leaders {
		if l.Node != NoNode {
			continue
		}
		v.vacant[id] = v.madeAt
		if older != nil && !older.IsStranded(id) { // Its election begins when its brokers are back.
			v.vacant[id] = cmp.Or(older.vacant[id], v.madeAt)
		}
	}
}

// IsElecting says that a group has no leader, and will likely have one in a moment. That most of
// its brokers run is not enough: they may not have their votes yet.
func (v *View) IsElecting(id metadata.ReplicaGroupID) bool {
	since, isVacant := v.vacant[id]
	return isVacant && v.madeAt-since < vacancyTicks && !v.IsStranded(id)
}
