package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Before a broker writes anything, it sends join requests to its seeds, the addresses in --peers
// and --join. A broker with an empty disk thus finds its existing cluster instead of creating a
// second one, and a misplaced data directory is left untouched. An empty broker bootstraps a
// cluster only if --peers lists it. It first listens for a while: if it had a cluster, the other
// brokers still send heartbeats to its address.
//
// A disk incarnation is the unique number that the metadata assigns to a data directory. A token is
// the random ID of a broker process.

// ErrRefused means that a broker must not start with these flags and this data directory.
var ErrRefused = errors.New("this broker cannot join the cluster")

// ErrOtherCluster is the ErrRefused of a broker whose peers belong to another cluster.
var ErrOtherCluster = fmt.Errorf("%w", ErrRefused)

const (
	// joinInterval is the pause between rounds of join requests. rejoinRounds is how many rounds a
	// broker that already has a cluster waits for a response.
	joinInterval, rejoinRounds = tick, 5
	// inUseRounds is how long a broker retries while its node ID or address appears to be in use. A
	// previous owner that has failed is known to be down by then.
	inUseRounds = 2 * int(topology.SilenceTicks)
	// warnRounds is the number of rounds after which the broker logs what it is waiting for.
	warnRounds = 50
	// listenRounds is how long an empty broker listens before it bootstraps a cluster. That is
	// enough for a peer to time out a dial to the machine that was down, redial and send a heartbeat.
	listenRounds = 30
	// joinRequestsMax limits the join requests of one round. Further addresses take turns.
	joinRequestsMax = 24
	// clockSkewMax is how far a new broker's clock may be from the nearest clock of another broker.
	clockSkewMax = 10 * time.Second
)

// joinRequest asks a broker which cluster it belongs to, and optionally to register the sender.
type joinRequest struct {
	Broker metadata.Broker `json:"Broker"` // without a disk incarnation
	// Register asks the recipient to register the sender.
	Register    bool `json:"WantsIn"`
	AcceptsLoss bool `json:"AcceptsLoss"`
	Level       int  `json:"Level"` // highest supported feature level
	// OnlyReplaces is set if no flag points to this cluster. The sender may then only replace a
	// registered broker.
	OnlyReplaces bool `json:"OnlyReplaces,omitempty"`
}

// joinResponse is the response to a joinRequest. The frame header has the responder's cluster ID,
// if any.
type joinResponse struct {
	Token       string                   `json:"Token"` // copied from the request
	Now         clock.UnixMs             `json:"Now"`
	HasData     bool                     `json:"HasData"` // the responder has single-node data
	Incarnation metadata.DiskIncarnation `json:"Life"`    // set once the requester is registered
	Rejection   string                   `json:"Refusal"`
	// IsFinal is set if the rejection is permanent.
	IsFinal bool `json:"IsFinal"`
	// Delay is the reason why the requester has to wait.
	Delay string `json:"Delay"`

	clusterID string
	aheadMs   int64
}

// JoinResult describes how a data directory becomes part of its cluster.
type JoinResult uint8

// The results of Join.
const (
	Rejoined      JoinResult = iota // the directory already belongs to a cluster
	Joined                          // the directory was empty and has been registered
	MustBootstrap                   // the caller must create the cluster with Bootstrap
)

// Join finds the broker's cluster, and retries until ctx is done. hasData means that a single node
// has used the directory. A rejected broker has written nothing.
func (b *Broker) Join(ctx context.Context, disk Disk, hasData bool) (JoinResult, error) {
	self, err := readIdentity(disk)
	if err != nil {
		return 0, err
	}
	b.disk = disk
	b.hasData.Store(hasData && self.ClusterID == "")
	b.self.Store(&self)
	b.handlesJoins.Store(true)
	if self.ClusterID != "" {
		return Rejoined, b.checkRejoin(ctx, self)
	}
	b.isNew = true
	for round, inUse := 0, 0; ; round++ {
		responses := b.takeJoinResponses()
		result, self, err := b.decideJoin(responses, hasData)
		if errors.Is(err, errInUse) && inUse < inUseRounds {
			inUse, err = inUse+1, nil
		}
		if owner := b.contacts.peerAddrOwner.Load(); owner != nil {
			return 0, fmt.Errorf("%w: %s", ErrRefused,
				addressTakenText(*owner, "peer", b.o.PeerAddr, "--advertised-peer-addr"))
		}
		if result == MustBootstrap && !b.mayBootstrap(round) {
			result = Rejoined
		}
		if result == Joined && err == nil {
			err = self.write(disk)
			b.self.Store(&self)
		}
		if result != Rejoined || err != nil {
			return result, err
		}
		if round == warnRounds {
			b.logJoinWait(responses, hasData)
		}
		if round >= rejoinRounds && len(responses) == 0 && len(b.seeds()) > 0 {
			// Responses may be going to another broker with the same address. Dialing it reveals that
			// broker.
			b.sendJSON(b.o.PeerAddr, frameJoinRequest, &joinRequest{Broker: b.registration(0)})
		}
		register := !hasData && clusterAmong(responses) != ""
		if err := b.sendJoinRequests(ctx, round, register); err != nil {
			return 0, err
		}
	}
}

// mayBootstrap reports whether the broker has listened long enough without contact from a cluster.
// Empty seeds do not shorten the wait, because brokers that joined later are not among the seeds.
func (b *Broker) mayBootstrap(round int) bool {
	return round >= listenRounds && len(b.discovered()) == 0
}

// recordDiscovered records the address of a cluster's broker that has contacted this broker before
// it has joined. With --join, only brokers of the seeds' cluster are recorded. They get join
// requests too, because the seeds may be unable to change the metadata.
func (b *Broker) recordDiscovered(from identity, addr string) {
	if from.ClusterID == "" || b.identity().ClusterID != "" {
		return
	}
	if len(b.o.Join) > 0 && from.ClusterID != clusterAmong(b.joinResponses()) {
		return
	}
	b.contacts.mu.Lock()
	defer b.contacts.mu.Unlock()
	if b.contacts.discovered == nil {
		b.contacts.discovered = map[int32]string{}
	}
	if b.contacts.discovered[from.Node] != "" || len(b.contacts.discovered) < topology.TrackedMax {
		b.contacts.discovered[from.Node] = addr
	}
}

func (b *Broker) discovered() []string {
	b.contacts.mu.Lock()
	defer b.contacts.mu.Unlock()
	return slices.Sorted(maps.Values(b.contacts.discovered))
}

// sendJoinRequests sends one round of requests to the seeds and discovered brokers, then pauses.
func (b *Broker) sendJoinRequests(ctx context.Context, round int, register bool) error {
	isNamed := len(b.o.Join) > 0
	for node, resp := range b.joinResponses() {
		isNamed = isNamed || b.o.Peers[node] != "" && resp.clusterID != ""
	}
	addrs := append(b.seeds(), b.discovered()...)
	slices.Sort(addrs)
	for _, addr := range takeTurn(slices.Compact(addrs), joinRequestsMax, int(b.o.Node)+round) {
		b.sendJSON(addr, frameJoinRequest, &joinRequest{
			Broker: b.registration(0), Register: register, AcceptsLoss: b.o.AcceptLoss,
			Level:        metadata.FeatureLevel,
			OnlyReplaces: register && !isNamed,
		})
	}
	return b.pause(ctx, joinInterval)
}

// seeds returns the configured addresses of other brokers.
func (b *Broker) seeds() []string {
	seeds := slices.Clone(b.o.Join)
	for _, node := range b.configuredPeers() {
		if node != b.o.Node {
			seeds = append(seeds, b.o.Peers[node])
		}
	}
	return seeds
}

// checkRejoin rejects a data directory that belongs to another node ID, belongs to another cluster
// than the peers, or has been replaced.
func (b *Broker) checkRejoin(ctx context.Context, self identity) error {
	if self.Node != b.o.Node {
		return fmt.Errorf("%w: its data directory belongs to node ID %d, not %d; start with --node-id %d",
			ErrRefused, self.Node, b.o.Node, self.Node)
	}
	foreign := ""
	for round := 0; round < rejoinRounds && len(b.seeds()) > 0; round++ {
		if err := b.sendJoinRequests(ctx, round, false); err != nil {
			return err
		}
		for _, resp := range b.joinResponses() {
			switch {
			case resp.clusterID == self.ClusterID && resp.IsFinal:
				return fmt.Errorf("%w: %s", ErrRefused, resp.Rejection)
			case resp.clusterID == self.ClusterID:
				return nil
			case resp.clusterID != "":
				foreign = resp.clusterID
			}
		}
	}
	if foreign == "" {
		return nil
	}
	return fmt.Errorf("%w: its data directory belongs to cluster %s, but its peers belong to "+
		"cluster %s; if a peer has lost its disk and bootstrapped a second cluster, stop that peer and "+
		"keep this directory; otherwise give this broker the right directory, or an empty one",
		ErrOtherCluster, self.ClusterID, foreign)
}

// errInUse is a rejection that Join retries for inUseRounds.
var errInUse = fmt.Errorf("%w", ErrRefused)

// decideJoin decides from the join responses what a broker without a cluster does. The result
// Rejoined means that there is no decision yet.
func (b *Broker) decideJoin(
	responses map[int32]*joinResponse, hasData bool,
) (JoinResult, identity, error) {
	refuse := func(format string, args ...any) (JoinResult, identity, error) {
		return Rejoined, identity{}, fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
	}
	cluster, nodes := clusterAmong(responses), slices.Sorted(maps.Keys(responses))
	if off := minClockSkew(responses); off > clockSkewMax && (cluster != "" || len(responses) > 1) {
		return refuse("its clock differs from those of the other brokers by %v; correct the clock",
			off.Round(time.Second))
	}
	if cluster != "" && hasData {
		return refuse("its data directory has a single node's data, but its peers already form cluster "+
			"%s; a broker joins with an empty directory", cluster)
	}
	var inUse error
	for _, node := range nodes {
		switch resp := responses[node]; {
		case resp.clusterID != "" && resp.clusterID != cluster:
			return refuse("its peers belong to two clusters, %s and %s; correct --peers or --join", cluster,
				resp.clusterID)
		case resp.HasData && hasData:
			return refuse("both it and broker %d have a single node's data; only one broker can bootstrap "+
				"a cluster with data", node)
		case resp.Incarnation != 0:
			return Joined, identity{cluster, b.o.Node, resp.Incarnation}, nil
		case resp.IsFinal:
			return refuse("%s", resp.Rejection)
		case resp.Rejection != "":
			inUse = fmt.Errorf("%w: %s", errInUse, resp.Rejection)
		}
	}
	if cluster != "" || b.onlyJoins(hasData) || len(b.awaited(responses)) > 0 {
		return Rejoined, identity{}, inUse
	}
	otherBootstraps := slices.ContainsFunc(nodes, func(node int32) bool {
		return responses[node].HasData || node < b.o.Node
	})
	if otherBootstraps && !hasData {
		return Rejoined, identity{}, nil
	}
	return MustBootstrap, identity{}, nil
}

// onlyJoins reports whether this broker must not bootstrap a cluster. The brokers in --peers do not
// wait for a broker that is not listed, so it must not compete with them. An empty broker without
// seeds may be a grown node that has lost its disk.
func (b *Broker) onlyJoins(hasData bool) bool {
	if len(b.o.Peers) > 0 {
		return b.o.Peers[b.o.Node] == ""
	}
	return len(b.o.Join) > 0 || !hasData
}

// clusterAmong returns the highest cluster ID in the responses, or "" if there is none.
func clusterAmong(responses map[int32]*joinResponse) (id string) {
	for _, resp := range responses {
		id = max(id, resp.clusterID)
	}
	return id
}

// minClockSkew returns the difference between the local clock and the nearest clock of a responder.
func minClockSkew(responses map[int32]*joinResponse) time.Duration {
	var all []time.Duration
	for _, resp := range responses {
		all = append(all, (time.Duration(resp.aheadMs) * time.Millisecond).Abs())
	}
	if len(all) == 0 {
		return 0
	}
	return slices.Min(all)
}

// awaited returns the configured peers that have not responded.
func (b *Broker) awaited(responses map[int32]*joinResponse) []int32 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.o.Peers)), func(node int32) bool {
		return node == b.o.Node || responses[node] != nil
	})
}

func (b *Broker) logJoinWait(responses map[int32]*joinResponse, hasData bool) {
	delay := ""
	for _, resp := range responses {
		delay = max(delay, resp.Delay)
	}
	switch awaited := b.awaited(responses); {
	case delay != "":
		b.o.Logger.Warn("this broker is waiting to be registered: " + delay)
	case clusterAmong(responses) != "":
		b.o.Logger.Warn("this broker is waiting to be registered, which needs a metadata quorum; " +
			"nothing is written until then")
	case len(b.discovered()) > 0:
		b.o.Logger.Warn("brokers of a cluster contacted this broker but no longer respond; nothing is "+
			"written until they do", zap.Strings("peers", b.discovered()))
	case len(b.o.Peers)+len(b.o.Join) == 0:
		b.o.Logger.Warn("the data directory is empty, so this broker waits until its cluster contacts " +
			"it, and writes nothing; give --join if its peer address has changed, or --peers to create " +
			"a new cluster, even of one broker")
	case b.onlyJoins(hasData):
		b.o.Logger.Warn("no broker of a cluster responds; nothing is written until one does",
			zap.Strings("join", b.seeds()))
	default:
		b.o.Logger.Warn(
			"waiting for all of --peers before bootstrapping a new cluster; nothing is written until then",
			zap.Int32s("missing", awaited))
	}
}

func (b *Broker) joinResponses() map[int32]*joinResponse {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.mu.joinResponses)
}

// takeJoinResponses returns the latest join responses, and then clears the stored rejections that
// are not final. A responder that goes down could never withdraw its rejection.
func (b *Broker) takeJoinResponses() map[int32]*joinResponse {
	b.mu.Lock()
	defer b.mu.Unlock()
	responses := maps.Clone(b.mu.joinResponses)
	for node, resp := range responses {
		if resp.Rejection != "" && !resp.IsFinal {
			rest := *resp
			rest.Rejection = ""
			b.mu.joinResponses[node] = &rest
		}
	}
	return responses
}

// handleJoinResponse stores a response for Join. A running broker gets one when a peer rejects its
// heartbeat, and stops if its disk has been banned.
func (b *Broker) handleJoinResponse(sender identity, resp *joinResponse) {
	if resp.Token != b.token {
		return
	}
	clusterID, from := sender.ClusterID, sender.Node
	if b.isOpen.Load() {
		b.recordForeign(sender)
		if resp.IsFinal && clusterID == b.identity().ClusterID {
			b.node.OnFailure(fmt.Errorf("%w: %s", ErrRefused, resp.Rejection))
		}
		return
	}
	resp.clusterID, resp.aheadMs = clusterID, int64(resp.Now-clock.ToMs(b.o.Clock.Now()))
	b.mu.Lock()
	defer b.mu.Unlock()
	if prev := b.mu.joinResponses[from]; prev != nil && prev.Incarnation == 0 || prev == nil &&
		len(b.mu.joinResponses) < topology.TrackedMax {
		b.mu.joinResponses[from] = resp
	}
}

// handleJoinRequest responds to a join request, and starts the sender's registration if requested.
func (b *Broker) handleJoinRequest(from identity, req *joinRequest) {
	if !b.handlesJoins.Load() || req.Broker.Token == b.token {
		return
	}
	resp := &joinResponse{Token: req.Broker.Token, HasData: b.hasData.Load()}
	req.Broker.Node = from.Node
	switch {
	case !b.isOpen.Load():
		b.recordDiscovered(from, req.Broker.PeerAddr)
	case from.ClusterID == b.identity().ClusterID &&
		b.isReplaced(metadata.Member{Node: from.Node, Incarnation: from.Incarnation}):
		resp.Rejection = topology.BanReason(b.store.Image(), metadata.Member{
			Node: from.Node, Incarnation: from.Incarnation,
		})
		resp.IsFinal = true
	case from.ClusterID == "" && req.Register:
		b.handleRegistration(req, resp)
	default:
		b.recordForeign(from)
	}
	resp.Now = clock.ToMs(b.o.Clock.Now())
	b.sendJSON(req.Broker.PeerAddr, frameJoinResponse, resp)
}

// configuredPeers returns the node IDs in Options.Peers, except those that have been removed.
func (b *Broker) configuredPeers() (nodes []int32) {
	for node := range b.o.Peers {
		if !b.isOpen.Load() || !b.store.Image().WasRemoved(node) {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}
