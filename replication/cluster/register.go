package cluster

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file bootstraps a cluster and registers joining brokers. A disk incarnation is the unique
// number that the metadata assigns to a data directory. A token is the random ID of a broker
// process.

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
	return b.identity().Incarnation == topology.FirstIncarnation && !isFinished
}

// HasFoundItsCluster reports whether a member of this directory's cluster has responded to Join.
// There is none before the end of Bootstrap.
func (b *Broker) HasFoundItsCluster() bool {
	id := b.identity().ClusterID
	return id != "" && clusterAmong(b.joinResponses()) == id
}

// Bootstrap creates a cluster with this broker as its only member, and keeps any topics that a
// single node has left in store. That node must have been shut down cleanly. After a crash,
// Bootstrap is called again.
func (b *Broker) Bootstrap(store *metadata.Store) error {
	self := b.identity()
	if self.ClusterID == "" {
		id := cmp.Or(store.Image().ClusterID(), NewClusterID())
		self = identity{id, b.o.Node, topology.FirstIncarnation}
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
	first := b.registration(topology.FirstIncarnation)
	return store.Bootstrap(topology.PlanBootstrap(store.Image(), first))
}

// handleRegistration fills in the response to a broker with an empty disk that asks to be
// registered. If the broker is acceptable, registration starts in the background, and a later
// request gets the new disk incarnation.
func (b *Broker) handleRegistration(req *joinRequest, resp *joinResponse) {
	image, joiner := b.store.Image(), &req.Broker
	known, taken := image.Broker(joiner.Node), b.addressTaken(image, joiner)
	noRoom := topology.CheckRoomForBroker(image)
	b.recordJoinAttempt(joiner)
	switch {
	case isTooOld(image, req, resp):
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
	case known != nil && b.now() < topology.SilenceTicks: // Too soon to know that it is down.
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
	if req.Level < image.Level() {
		resp.Rejection = fmt.Sprintf(
			"the cluster has feature level %d, but this version of chronos supports only %d; upgrade it",
			image.Level(), req.Level)
		resp.IsFinal = true
	}
	return resp.IsFinal
}

// isDiskNeeded reports whether some Raft group depends on the registered disk of a broker, and if
// so puts the reason in resp. That disk may merely be unmounted, and replacing it would ban it
// permanently.
func isDiskNeeded(image *metadata.Image, v *topology.View, node int32, resp *joinResponse) bool {
	const instead = "; start it with its old data directory, or, if that is lost, with --accept-loss"
	for _, g := range image.ReplicaGroups() {
		own, isMember := g.ReplicaOn(node)
		switch replicas := len(g.AllMembers()); {
		case !isMember || slices.Contains(g.Joining, own):
		case v.HasQuorumWithout(g, node), v.IsRegroupedWithout(image, g, node):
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

// register adds a broker to the metadata. known is the registration that it replaces, or nil.
func (b *Broker) register(joiner metadata.Broker, known *metadata.Broker) {
	var lost []metadata.ReplicaGroupID
	isPlanned := false
	_, err := b.Change(b.ctx, func(image *metadata.Image) (commands []metadata.Command, _ error) {
		now := image.Broker(joiner.Node)
		isPlanned = now == nil || known != nil && now.Incarnation == known.Incarnation
		if isPlanned = isPlanned && b.addressTaken(image, &joiner) == ""; isPlanned {
			commands, lost = topology.PlanRegistration(image, joiner)
			commands = append(commands, topology.PlanEmptying(image, lost, b.o.Clock.Now())...)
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
