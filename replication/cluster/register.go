package cluster

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// termsApart is by how many terms a group that begins with old logs, or in the place of a lost one,
// is ahead. A client that is told a lower epoch than it knows keeps the old leader for ever.
const termsApart = 1 << 16

func termAbove(term int32) int32 {
	if mutant.On(mutant.EpochsGoBack) {
		return term + 1
	}
	return term + termsApart
}

// record is what the metadata is to say of this broker.
func (b *Broker) record(life metadata.Life) metadata.Broker {
	return metadata.Broker{
		Node: b.o.Node, Life: life, Token: b.token, PeerAddr: b.o.PeerAddr, ClientAddr: b.o.ClientAddr,
		Rack: b.o.Rack, Weight: b.o.Weight,
	}
}

// NewClusterID returns one in Kafka's form.
func NewClusterID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // It never fails.
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// IsFounding says that a crash has interrupted Found. The store is not a replicated one yet.
func (b *Broker) IsFounding(hasGroups bool) bool {
	return b.identity().Life == founderLife && !hasGroups
}

// Found makes this broker the first of a cluster, with all that a single node has left in the
// store. That node was closed cleanly. After a crash it is called again.
func (b *Broker) Found(store *metadata.Store) error {
	self := b.identity()
	if self.ClusterID == "" {
		self = identity{cmp.Or(store.Image().ClusterID(), NewClusterID()), b.o.Node, founderLife}
		if err := self.write(b.disk); err != nil {
			return err
		}
		b.self.Store(&self)
		b.hasData.Store(false)
	}
	if store.Image().ClusterID() == "" {
		format := &metadata.FormatCluster{ClusterID: self.ClusterID, Node: self.Node}
		if _, err := store.Propose(metadata.Command{FormatCluster: format}); err != nil {
			return err
		}
	}
	return store.Found(planFound(store.Image(), b.record(founderLife)))
}

// planFound divides a single node's partitions into groups that have it as their only member.
func planFound(image *metadata.Image, self metadata.Broker) metadata.Found {
	first, brokers := []metadata.Member{self.Member()}, weighed([]*metadata.Broker{&self})
	f := metadata.Found{
		Level: metadata.FeatureLevel, Broker: self,
		GroupsOf: map[metadata.TopicID][]metadata.ReplicaGroupID{},
	}
	adoptsAt, pool := image.Starts(), []placement.Group(nil)
	if image.Partitions() > 0 {
		pool = placement.MoreGroups(nil, defaultCopies, brokers, 1)
	}
	for _, t := range image.Topics() {
		f.GroupsOf[t.ID] = spread(t.ID, nil, len(t.Partitions), pool, brokers)
		for i, id := range f.GroupsOf[t.ID] {
			pool[id-1].Partitions++
			adoptsAt = max(adoptsAt, int32(t.Partitions[i].LeaderEpoch))
		}
	}
	adoptsAt = termAbove(adoptsAt)
	for id := range metadata.ReplicaGroupID(len(pool) + 1) {
		g := metadata.ReplicaGroup{ID: id, Members: first, First: first, AdoptsAt: adoptsAt}
		if id != metadata.MetadataGroup {
			g.Copies = defaultCopies
		}
		f.Groups = append(f.Groups, g)
	}
	return f
}

// judgeNewcomer says whether a broker with an empty disk was admitted, and begins that if it may
// be.
func (b *Broker) judgeNewcomer(k *knock, s *standing) {
	image, newcomer := b.store.Image(), &k.Broker
	known, taken := image.Broker(newcomer.Node), b.addressTaken(image, newcomer)
	b.noteKnock(newcomer)
	switch {
	case isTooOld(image, k, s):
	case known != nil && known.Token == newcomer.Token:
		s.Life = known.Life
	case known != nil && b.hears(known.Node):
		s.Refusal = fmt.Sprintf("broker %d runs already, at %s; give this one another --node-id",
			known.Node, known.PeerAddr)
	case known == nil && k.OnlyReplaces && !b.Serves(): // Its metadata may be old, or still empty.
	case known == nil && k.OnlyReplaces:
		s.Refusal = fmt.Sprintf("cluster %s sends heartbeats to %s and has no broker %d; give --join to"+
			" join it, the --node-id of the broker that this one replaces, or another --peer-addr",
			image.ClusterID(), newcomer.PeerAddr, newcomer.Node)
	case taken != "":
		s.Refusal = taken
	case known == nil && len(image.Brokers()) >= BrokersMax:
		s.Refusal, s.IsFinal = fmt.Sprintf("the cluster has %d brokers, which is the most",
			BrokersMax), true
	case known != nil && b.now() < silenceTicks: // It could not have heard that one yet.
	case known != nil && !k.AcceptsLoss && isNeeded(image, b.View(), known.Node, s):
	case b.isAdmitting.CompareAndSwap(false, true):
		b.spawn(func() {
			defer b.isAdmitting.Store(false)
			b.admit(*newcomer, known)
		})
	}
}

// isTooOld says whether a newcomer would stop at the metadata, and then tells why. It would stay a
// member of its groups.
func isTooOld(image *metadata.Image, k *knock, s *standing) bool {
	if level := max(k.Level, 1); level < image.Level() {
		s.Refusal = fmt.Sprintf("the cluster has feature level %d, and this chronos knows %d; upgrade it",
			image.Level(), level)
		s.IsFinal = true
	}
	return s.IsFinal
}

// isNeeded says whether a group could not go on without the disk that a broker has had, and then
// tells why. That disk may only not be mounted, and would be refused for ever.
func isNeeded(image *metadata.Image, v *View, node int32, s *standing) bool {
	const instead = "; start it with its old data directory, or, if that is lost, with --accept-loss"
	for _, g := range image.ReplicaGroups() {
		switch _, isMember := g.MemberOn(node); {
		case !isMember || mutant.On(mutant.ReplacedAlone):
		case len(g.Members) == 1 && g.Partitions > 0:
			s.Refusal = fmt.Sprintf("broker %d has the only copy of %d partitions%s", node, g.Partitions,
				instead)
			s.IsFinal = true
			return true
		case len(g.Members) > 1 && !v.goesOnWithout(g, node):
			s.Delay = fmt.Sprintf("without its old disk, most members of group %d are not in sync. If"+
				" they do not come%s", g.ID, instead)
		}
	}
	return s.Delay != ""
}

// goesOnWithout says that most voters of a group are in sync with a leader, a broker's not
// counted. Those who are only wanted do not count: they may be waiting for that broker.
func (v *View) goesOnWithout(g *metadata.ReplicaGroup, node int32) bool {
	l := v.Leadership(g.ID)
	others := slices.DeleteFunc(slices.Clone(l.InSync), func(one int32) bool { return one == node })
	return l.IsConfirmed && 2*len(others) > len(v.said(l.Node, g.ID).Voters)
}

// admit makes a broker one of the cluster, in the place of one that was known and is silent.
func (b *Broker) admit(newcomer metadata.Broker, known *metadata.Broker) {
	var lost []metadata.ReplicaGroupID
	isPlanned := false
	_, err := b.Change(b.life, func(image *metadata.Image) (commands []metadata.Command, _ error) {
		now := image.Broker(newcomer.Node)
		isPlanned = now == nil || known != nil && now.Life == known.Life
		if isPlanned = isPlanned && b.addressTaken(image, &newcomer) == ""; isPlanned {
			commands, lost = planAdmission(image, newcomer)
		}
		return commands, nil
	})
	fields := []zap.Field{
		zap.Int32("broker", newcomer.Node),
		zap.String("peer_addr", newcomer.PeerAddr),
	}
	switch {
	case err != nil || !isPlanned: // It knocks again.
	case len(lost) > 0:
		b.o.Logger.Error("a broker has come back with an empty disk, and had the only copy of these"+
			" groups: their partitions begin anew, empty", append(fields, zap.Any("groups", lost))...)
	default:
		b.o.Logger.Info("a broker is admitted", append(fields, zap.Bool("replaces", known != nil))...)
	}
}

// planAdmission gives a broker a new life, which takes the place of its old one in all groups; and
// gives it to groups that want more members. lost are those that had no other.
func planAdmission(
	image *metadata.Image, newcomer metadata.Broker,
) (commands []metadata.Command, lost []metadata.ReplicaGroupID) {
	newcomer.Life = image.NextLife()
	commands = []metadata.Command{{SetBroker: &metadata.SetBroker{Broker: newcomer}}}
	image, _, _ = metadata.Apply(image, commands[0])
	brokers, set := weighed(image.Brokers()), &metadata.SetReplicaGroups{}
	pools := map[int][]placement.Group{}
	for _, old := range image.ReplicaGroups() {
		g := withMember(old, newcomer.Member())
		if len(g.Members) == 1 && g.Members[0] != old.Members[0] {
			g.First, g.AdoptsAt = g.Members, termAbove(g.AdoptsAt)
			lost = append(lost, g.ID)
		}
		if pools[g.Copies] == nil {
			pools[g.Copies] = poolOf(image, g.Copies)
		}
		switch pool := pools[g.Copies]; {
		case g.ID == metadata.MetadataGroup:
			voters := min((len(brokers)-1)/2*2+1, metadataVotersMax)
			g.Members = membersOn(image, &g, placement.Fill(0, g.Nodes(), voters, brokers))
		case len(g.Members) < g.Copies:
			one := &pool[slices.IndexFunc(pool,
				func(p placement.Group) bool { return p.ID == uint32(g.ID) })]
			one.Members = placement.Widen(*one, pool, g.Copies, brokers)
			g.Members = membersOn(image, &g, one.Members)
		}
		if !slices.Equal(g.Members, old.Members) {
			set.Groups = append(set.Groups, g)
		}
	}
	return append(commands, metadata.Command{SetReplicaGroups: set}), lost
}

// metadataVotersMax bounds the voters of the metadata, which are 1, 3 or 5.
const metadataVotersMax = 5

// withMember returns a group in which a member stands for any other of the same broker.
func withMember(old *metadata.ReplicaGroup, m metadata.Member) metadata.ReplicaGroup {
	g := *old
	g.Members = slices.Clone(old.Members)
	for i := range g.Members {
		if g.Members[i].Node == m.Node {
			g.Members[i] = m
		}
	}
	return g
}
