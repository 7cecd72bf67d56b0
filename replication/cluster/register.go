package cluster

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// This file bootstraps a cluster and registers joining brokers. A disk incarnation is the unique
// number that the metadata assigns to a data directory. A token is the random ID of a broker
// process.

// termGap is the number of terms that a Raft group skips when it adopts existing logs or restarts
// after a loss. Its leader epochs must exceed all earlier ones, because clients ignore a leader
// with a lower epoch than they have seen.
const termGap = 1 << 16

func termAbove(term int32) int32 { return term + termGap }

// registration returns the metadata record that describes this broker.
func (b *Broker) registration(incarnation metadata.DiskIncarnation) metadata.Broker {
	return metadata.Broker{
		Node: b.o.Node, Incarnation: incarnation, Token: b.token, PeerAddr: b.o.PeerAddr,
		ClientAddr: b.o.ClientAddr, Security: b.o.Security,
		Rack: b.o.Rack, Weight: b.o.Weight,
	}
}

// NewClusterID returns a random cluster ID in Kafka's format.
func NewClusterID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // It never fails.
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// IsBootstrapping reports whether a crash has interrupted Bootstrap. The metadata store is then not
// replicated yet.
func (b *Broker) IsBootstrapping(isFinished bool) bool {
	return b.identity().Incarnation == firstIncarnation && !isFinished
}

// Bootstrap creates a cluster with this broker as its only member, and keeps any topics that a
// single node has left in store. That node must have been shut down cleanly. After a crash,
// Bootstrap is called again.
func (b *Broker) Bootstrap(store *metadata.Store) error {
	self := b.identity()
	if self.ClusterID == "" {
		self = identity{cmp.Or(store.Image().ClusterID(), NewClusterID()), b.o.Node, firstIncarnation}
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
	return store.Bootstrap(planBootstrap(store.Image(), b.registration(firstIncarnation)))
}

// planBootstrap divides a single node's partitions among Raft groups that have self as their only
// member.
func planBootstrap(image *metadata.Image, self metadata.Broker) metadata.Bootstrap {
	first, brokers := []metadata.Member{self.Member()}, placementBrokers([]*metadata.Broker{&self})
	f := metadata.Bootstrap{
		Level: metadata.FeatureLevel, Broker: self,
		GroupsOf: map[metadata.TopicID][]metadata.ReplicaGroupID{},
	}
	adoptsAt, pool := image.Starts(), []placement.Group(nil)
	if image.Partitions() > 0 {
		pool = placement.MoreGroups(nil, defaultReplicas, brokers, 1)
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
		g := metadata.ReplicaGroup{ID: id, Members: first, InitialMembers: first, AdoptTerm: adoptsAt}
		if id != metadata.MetadataGroup {
			g.ReplicationFactor = defaultReplicas
		}
		f.Groups = append(f.Groups, g)
	}
	return f
}

// handleRegistration fills in the response to a broker with an empty disk that asks to be
// registered. If the broker is acceptable, registration starts in the background, and a later
// request gets the new disk incarnation.
func (b *Broker) handleRegistration(req *joinRequest, resp *joinResponse) {
	image, joiner := b.store.Image(), &req.Broker
	known, taken := image.Broker(joiner.Node), b.addressTaken(image, joiner)
	noRoom := checkRoomForBroker(image)
	b.recordJoinAttempt(joiner)
	switch {
	case isTooOld(image, req, resp):
	case !canRecord(image, joiner.Security) && !b.Serves(): // The local metadata may be stale.
	case !canRecord(image, joiner.Security):
		resp.Rejection, resp.IsFinal = securityLevelText(image), true
	case known != nil && known.Token == joiner.Token:
		resp.Incarnation = known.Incarnation
	case known != nil && b.isAlive(known.Node):
		resp.Rejection = fmt.Sprintf(
			"broker %d is already running at %s; give this broker a different --node-id",
			known.Node, known.PeerAddr)
	case known == nil && req.OnlyReplaces && !b.Serves(): // The local metadata may be stale or empty.
	case known == nil && req.OnlyReplaces:
		resp.Rejection = fmt.Sprintf(
			"cluster %s sends heartbeats to %s and has no broker %d; give --join to"+
				" join it, the --node-id of the broker that this one replaces, or another --peer-addr",
			image.ClusterID(), joiner.PeerAddr, joiner.Node)
	case taken != "":
		resp.Rejection = taken
	case known == nil && noRoom != nil && !b.Serves(): // The local metadata may be stale.
	case known == nil && noRoom != nil:
		resp.Rejection, resp.IsFinal = noRoom.Error(), true
	case known != nil && b.now() < silenceTicks: // Too soon after startup to know that it is down.
	case known != nil && !req.AcceptsLoss && isDiskNeeded(image, b.View(), known.Node, resp):
	case b.isRegistering.CompareAndSwap(false, true):
		b.spawn(func() {
			defer b.isRegistering.Store(false)
			b.register(*joiner, known)
		})
	}
}

// isTooOld reports whether a joining broker lacks the cluster's feature level, and if so puts the
// rejection in resp. Such a broker would fail on the metadata but remain a member of its Raft
// groups.
func isTooOld(image *metadata.Image, req *joinRequest, resp *joinResponse) bool {
	if level := max(req.Level, 1); level < image.Level() {
		resp.Rejection = fmt.Sprintf(
			"the cluster has feature level %d, but this version of chronos supports only %d; upgrade it",
			image.Level(), level)
		resp.IsFinal = true
	}
	return resp.IsFinal
}

// isDiskNeeded reports whether some Raft group depends on the registered disk of a broker, and if
// so puts the reason in resp. That disk may merely be unmounted, and replacing it would ban it
// permanently.
func isDiskNeeded(image *metadata.Image, v *View, node int32, resp *joinResponse) bool {
	const instead = "; start it with its old data directory, or, if that is lost, with --accept-loss"
	for _, g := range image.ReplicaGroups() {
		own, isMember := g.ReplicaOn(node)
		switch replicas := len(g.AllMembers()); {
		case !isMember || slices.Contains(g.Joining, own):
		case v.hasQuorumWithout(g, node), v.isRegroupedWithout(image, g, node):
		case replicas == 1 && g.Partitions > 0:
			resp.Rejection = fmt.Sprintf("broker %d has the only replica of %d partitions%s", node,
				g.Partitions,
				instead)
			resp.IsFinal = true
			return true
		case len(g.Members) == 1 && len(g.Joining) > 0:
			resp.Delay = fmt.Sprintf("broker %d has the only complete replica of replica group %d%s, and "+
				"then run chronos cluster recover to keep what was copied", node, g.ID, instead)
		case replicas > 1:
			resp.Delay = fmt.Sprintf("without its old disk, replica group %d has no quorum of in-sync "+
				"replicas. If they do not return%s", g.ID, instead)
		}
	}
	return resp.Delay != ""
}

// hasQuorumWithout reports whether a majority of g's voters is in sync with a leader, not counting
// node. Desired members that are not voters yet do not count, because they may be waiting for node.
func (v *View) hasQuorumWithout(g *metadata.ReplicaGroup, node int32) bool {
	l := v.Leadership(g.ID)
	others := slices.DeleteFunc(slices.Clone(l.InSync), func(one int32) bool { return one == node })
	return l.IsConfirmed && 2*len(others) > len(v.memberState(l.Node, g.ID).Voters)
}

// register adds a broker to the metadata. known is the registration that it replaces, or nil.
func (b *Broker) register(joiner metadata.Broker, known *metadata.Broker) {
	var lost []metadata.ReplicaGroupID
	isPlanned := false
	_, err := b.Change(b.ctx, func(image *metadata.Image) (commands []metadata.Command, _ error) {
		now := image.Broker(joiner.Node)
		isPlanned = now == nil || known != nil && now.Incarnation == known.Incarnation
		if isPlanned = isPlanned && b.addressTaken(image, &joiner) == ""; isPlanned {
			commands, lost = planRegistration(image, joiner)
			commands = append(commands, planEmptying(image, lost, b.o.Clock.Now())...)
		}
		return commands, nil
	})
	fields := []zap.Field{
		zap.Int32("broker", joiner.Node),
		zap.String("peer_addr", joiner.PeerAddr),
	}
	switch {
	case err != nil || !isPlanned: // The broker retries its join request.
	case len(lost) > 0:
		b.o.Logger.Error("a broker rejoined with an empty disk and had the only replica of these "+
			"replica groups; their partitions restart empty", append(fields, zap.Any("groups", lost))...)
	default:
		b.o.Logger.Info("registered a broker", append(fields, zap.Bool("replaces", known != nil))...)
	}
}

// planRegistration gives a broker a new disk incarnation, which replaces its old one in all Raft
// groups, and adds it to Raft groups that need more members. lost lists the Raft groups whose only
// replica was on the old disk.
func planRegistration(
	image *metadata.Image, joiner metadata.Broker,
) (commands []metadata.Command, lost []metadata.ReplicaGroupID) {
	joiner.Incarnation = image.NextIncarnation()
	commands = []metadata.Command{{SetBroker: &metadata.SetBroker{Broker: joiner}}}
	image, _, _ = metadata.Apply(image, commands[0])
	set, w := &metadata.SetReplicaGroups{}, newWidener(image)
	for _, old := range image.ReplicaGroups() {
		g := withMember(old, joiner.Member())
		if len(g.AllMembers()) == 1 && g.Members[0] != old.Members[0] {
			g.InitialMembers, g.AdoptTerm = g.Members, termAbove(g.AdoptTerm)
			lost = append(lost, g.ID)
		}
		if !g.IsChanging() || g.ID == metadata.MetadataGroup { // Otherwise a move decides its size.
			_, wasMember := g.MemberOn(joiner.Node)
			if w.widen(&g); !wasMember {
				g = withMember(&g, joiner.Member()) // The incarnation of a new disk is fresh too.
			}
		}
		if !slices.Equal(g.AllMembers(), old.AllMembers()) {
			set.Groups = append(set.Groups, g)
		}
	}
	return append(commands, metadata.Command{SetReplicaGroups: set}), lost
}

// widener adds members to Raft groups that have too few, and spreads their preferred leaders.
type widener struct {
	image   *metadata.Image
	brokers []placement.Broker
	pools   map[int][]placement.Group // by replication factor
}

func newWidener(image *metadata.Image) *widener {
	return &widener{image, stayingBrokers(image), map[int][]placement.Group{}}
}

func (w *widener) widen(g *metadata.ReplicaGroup) {
	if g.ID == metadata.MetadataGroup {
		admit(w.image, g, placement.Fill(0, g.Nodes(), metadataVoters(w.brokers), w.brokers))
		return
	}
	if len(g.Members) >= g.ReplicationFactor {
		return
	}
	if w.pools[g.ReplicationFactor] == nil {
		w.pools[g.ReplicationFactor] = poolOf(w.image, g.ReplicationFactor)
	}
	pool := w.pools[g.ReplicationFactor]
	one := &placement.Group{ID: uint32(g.ID), Members: g.Nodes()}
	if i := slices.IndexFunc(pool, func(p placement.Group) bool { return p.ID == one.ID }); i >= 0 {
		one = &pool[i]
	}
	one.Members = placement.Widen(*one, pool, g.ReplicationFactor, w.brokers)
	admit(w.image, g, one.Members)
}

// withMember returns a copy of old in which m replaces the member on the same broker. A leaving
// member is not replaced.
func withMember(old *metadata.ReplicaGroup, m metadata.Member) metadata.ReplicaGroup {
	g := *old
	g.Members, g.Joining = slices.Clone(old.Members), slices.Clone(old.Joining)
	for _, list := range [][]metadata.Member{g.Members, g.Joining} {
		for i := range list {
			if list[i].Node == m.Node {
				list[i] = m
			}
		}
	}
	return g
}
