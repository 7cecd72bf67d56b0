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
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Before a broker writes anything, it knocks at the addresses that it was given. So one with an
// empty disk never makes a cluster beside the one that it had, and a directory in the wrong place
// is left as it is. A broker that is about to bootstrap a cluster also listens for a while: if it
// had a cluster, the other brokers still send heartbeats to its address.

// ErrRefused means that a broker must not start with these flags and this data directory.
var ErrRefused = errors.New("this broker cannot take part")

const (
	// knockEvery is the pause between knocks; memberKnocks is how many a broker that has a cluster
	// waits for an answer.
	knockEvery, memberKnocks = tick, 5
	// inUseKnocks is how long an id may seem to be in use: a broker that has died is missed by then.
	inUseKnocks = 2 * int(silenceTicks)
	// awaitedKnocks is after how many the log says who is missing.
	awaitedKnocks = 50
	// listenKnocks is how long a broker without seeds listens before it bootstraps a cluster. That is
	// enough for a peer to give up a dial to the machine that was down, dial again, and send.
	listenKnocks = 30
	// clockOffMax is how far a new broker's clock may be from all others'.
	clockOffMax = 10 * time.Second
)

// knock asks a broker how it stands.
type knock struct {
	Broker metadata.Broker `json:"Broker"` // without a life
	// WantsIn asks to be admitted.
	WantsIn     bool `json:"WantsIn"`
	AcceptsLoss bool `json:"AcceptsLoss"`
	Level       int  `json:"Level"` // the feature level of its program; one of level 1 says none
	// OnlyReplaces says that no flag names this cluster, so the broker must not become a new member.
	OnlyReplaces bool `json:"OnlyReplaces,omitempty"`
}

// standing answers it. The frame says which cluster the broker has, if any.
type standing struct {
	Token   string        `json:"Token"` // of the knock
	Now     clock.UnixMs  `json:"Now"`
	HasData bool          `json:"HasData"` // of a single node
	Life    metadata.Life `json:"Life"`    // as which the one who has knocked was admitted
	Refusal string        `json:"Refusal"`
	// IsFinal says that the refusal will not pass.
	IsFinal bool `json:"IsFinal"`
	// Delay says why the one who has knocked has to wait.
	Delay string `json:"Delay"`

	clusterID string
	aheadMs   int64
}

// Entry says how a data directory comes into its cluster.
type Entry uint8

// The entries.
const (
	Returns Entry = iota // it is a broker's
	Joins                // it was empty, and is admitted
	Founds               // it is to be the first; Found follows
)

// Enter finds the broker's cluster, and waits for it as long as ctx lets. hasData says that a
// single node has used the directory. With an error nothing was written.
func (b *Broker) Enter(ctx context.Context, disk Disk, hasData bool) (Entry, error) {
	self, err := readIdentity(disk)
	if err != nil {
		return 0, err
	}
	b.disk = disk
	b.hasData.Store(hasData && self.ClusterID == "")
	b.self.Store(&self)
	b.isAnswering.Store(true)
	if self.ClusterID != "" {
		return Returns, b.checkReturn(ctx, self)
	}
	b.isNew = true
	for round, inUse := 0, 0; ; round++ {
		heard := b.takeStandings()
		entry, self, err := b.judgeStandings(heard, hasData)
		if errors.Is(err, errInUse) && inUse < inUseKnocks {
			inUse, err = inUse+1, nil
		}
		if owner := b.contacts.peerAddrOwner.Load(); owner != nil {
			return 0, fmt.Errorf("%w: %s", ErrRefused,
				addressTakenText(*owner, "peer", b.o.PeerAddr, "--advertised-peer-addr"))
		}
		if entry == Founds && !b.mayBootstrap(round) {
			entry = Returns
		}
		if entry == Joins && err == nil {
			err = self.write(disk)
			b.self.Store(&self)
		}
		if entry != Returns || err != nil {
			return entry, err
		}
		if round == awaitedKnocks {
			b.tellAwaited(heard)
		}
		if round >= memberKnocks && len(heard) == 0 && len(b.seeds()) > 0 {
			// The responses may go to another broker with this address. A connection shows who has it.
			b.sendJSON(b.o.PeerAddr, frameKnock, &knock{Broker: b.record(0)})
		}
		if err := b.knock(ctx, !hasData && clusterAmong(heard) != ""); err != nil {
			return 0, err
		}
	}
}

// mayBootstrap says that the broker has listened for long enough, and that no cluster has spoken.
// Seeds that have all responded are evidence too, so the wait is short then.
func (b *Broker) mayBootstrap(round int) bool {
	rounds := listenKnocks
	if len(b.seeds()) > 0 {
		rounds = memberKnocks
	}
	return round >= rounds && len(b.speakers()) == 0
}

// noteSpeaker remembers a broker of some cluster that has contacted this one, which has no cluster.
// With --join the operator has said which cluster is meant. Its other brokers are asked too,
// because the named ones may be unable to change the metadata.
func (b *Broker) noteSpeaker(from identity, addr string) {
	if from.ClusterID == "" || b.identity().ClusterID != "" || mutant.On(mutant.BootstrapUnheard) {
		return
	}
	if len(b.o.Join) > 0 &&
		(from.ClusterID != clusterAmong(b.standings()) || mutant.On(mutant.JoinAsksSeedsOnly)) {
		return
	}
	b.contacts.mu.Lock()
	defer b.contacts.mu.Unlock()
	if b.contacts.speakers == nil {
		b.contacts.speakers = map[int32]string{}
	}
	if b.contacts.speakers[from.Node] != "" || len(b.contacts.speakers) < newsMax {
		b.contacts.speakers[from.Node] = addr
	}
}

func (b *Broker) speakers() []string {
	b.contacts.mu.Lock()
	defer b.contacts.mu.Unlock()
	return slices.Sorted(maps.Values(b.contacts.speakers))
}

// knock knocks at all addresses, and lets a moment pass.
func (b *Broker) knock(ctx context.Context, wantsIn bool) error {
	isNamed := len(b.o.Join) > 0
	for node, s := range b.standings() {
		isNamed = isNamed || b.o.Peers[node] != "" && s.clusterID != ""
	}
	addrs := append(b.seeds(), b.speakers()...)
	slices.Sort(addrs)
	for _, addr := range slices.Compact(addrs) {
		b.sendJSON(addr, frameKnock, &knock{
			Broker: b.record(0), WantsIn: wantsIn, AcceptsLoss: b.o.AcceptLoss, Level: metadata.FeatureLevel,
			OnlyReplaces: wantsIn && !isNamed,
		})
	}
	return b.pause(ctx, knockEvery)
}

// seeds returns the addresses of other brokers that this one was given.
func (b *Broker) seeds() []string {
	seeds := slices.Clone(b.o.Join)
	for _, node := range slices.Sorted(maps.Keys(b.o.Peers)) {
		if node != b.o.Node {
			seeds = append(seeds, b.o.Peers[node])
		}
	}
	return seeds
}

// checkReturn refuses a directory of another broker, or of another cluster than that of its peers.
func (b *Broker) checkReturn(ctx context.Context, self identity) error {
	if self.Node != b.o.Node {
		return fmt.Errorf("%w: its data directory is that of node id %d, and this is %d; start with"+
			" --node-id %d", ErrRefused, self.Node, b.o.Node, self.Node)
	}
	foreign := ""
	for round := 0; round < memberKnocks && len(b.seeds()) > 0; round++ {
		if err := b.knock(ctx, false); err != nil {
			return err
		}
		for _, s := range b.standings() {
			switch {
			case s.clusterID == self.ClusterID && s.IsFinal:
				return fmt.Errorf("%w: %s", ErrRefused, s.Refusal)
			case s.clusterID == self.ClusterID:
				return nil
			case s.clusterID != "":
				foreign = s.clusterID
			}
		}
	}
	if foreign == "" {
		return nil
	}
	return fmt.Errorf("%w: its data directory is of cluster %s, and its peers are of cluster %s;"+
		" if a peer has lost its disk and bootstrapped a second cluster, stop that peer and keep this"+
		" directory; otherwise give this broker the right directory, or an empty one",
		ErrRefused, self.ClusterID, foreign)
}

var errInUse = fmt.Errorf("%w", ErrRefused)

// judgeStandings decides for a broker that has no cluster. Returns means that it cannot yet.
func (b *Broker) judgeStandings(heard map[int32]*standing, hasData bool) (Entry, identity, error) {
	refuse := func(format string, args ...any) (Entry, identity, error) {
		return Returns, identity{}, fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
	}
	cluster, nodes := clusterAmong(heard), slices.Sorted(maps.Keys(heard))
	if off := leastOffset(heard); off > clockOffMax && (cluster != "" || len(heard) > 1) {
		return refuse("its clock is %v from that of the other brokers; set it", off.Round(time.Second))
	}
	if cluster != "" && hasData {
		return refuse("its data directory has a single node's data, and its peers are"+
			" cluster %s already; a broker joins with an empty directory", cluster)
	}
	var inUse error
	for _, node := range nodes {
		switch s := heard[node]; {
		case s.clusterID != "" && s.clusterID != cluster:
			return refuse("its peers are of two clusters, %s and %s; correct the list", cluster, s.clusterID)
		case s.HasData && hasData:
			return refuse("it has a single node's data, and so has broker %d; only one can begin a cluster"+
				" with data", node)
		case s.Life != 0:
			return Joins, identity{cluster, b.o.Node, s.Life}, nil
		case s.IsFinal:
			return refuse("%s", s.Refusal)
		case s.Refusal != "":
			inUse = fmt.Errorf("%w: %s", errInUse, s.Refusal)
		}
	}
	if cluster != "" || len(b.o.Join) > 0 || len(b.awaited(heard)) > 0 {
		return Returns, identity{}, inUse
	}
	isOthers := slices.ContainsFunc(nodes, func(node int32) bool {
		return heard[node].HasData || node < b.o.Node
	})
	if isOthers && !hasData {
		return Returns, identity{}, nil
	}
	return Founds, identity{}, nil
}

// clusterAmong returns a cluster that one of some brokers has.
func clusterAmong(heard map[int32]*standing) (id string) {
	for _, s := range heard {
		id = max(id, s.clusterID)
	}
	return id
}

// leastOffset returns how far this clock is from the nearest of the others.
func leastOffset(heard map[int32]*standing) time.Duration {
	var all []time.Duration
	for _, s := range heard {
		all = append(all, (time.Duration(s.aheadMs) * time.Millisecond).Abs())
	}
	if len(all) == 0 {
		return 0
	}
	return slices.Min(all)
}

// awaited returns the peers that have not answered.
func (b *Broker) awaited(heard map[int32]*standing) []int32 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.o.Peers)), func(node int32) bool {
		return node == b.o.Node || heard[node] != nil
	})
}

func (b *Broker) tellAwaited(heard map[int32]*standing) {
	delay := ""
	for _, s := range heard {
		delay = max(delay, s.Delay)
	}
	switch awaited := b.awaited(heard); {
	case delay != "":
		b.o.Logger.Warn("this broker waits to be admitted: " + delay)
	case clusterAmong(heard) != "":
		b.o.Logger.Warn("this broker waits to be admitted, for which most brokers of its cluster must" +
			" run; nothing is written until then")
	case len(b.speakers()) > 0:
		b.o.Logger.Warn("brokers of a cluster have contacted this one, and do not respond now;"+
			" nothing is written until they do", zap.Strings("peers", b.speakers()))
	case len(b.o.Join) > 0:
		b.o.Logger.Warn("no broker of a cluster answers; nothing is written until one does",
			zap.Strings("join", b.o.Join))
	default:
		b.o.Logger.Warn("a new cluster begins when all of --peers run; nothing is written until then",
			zap.Int32s("missing", awaited))
	}
}

func (b *Broker) standings() map[int32]*standing {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.mu.standings)
}

// takeStandings returns the responses to the join requests, and then forgets the refusals that are
// not final. A sender that goes down could never withdraw its refusal.
func (b *Broker) takeStandings() map[int32]*standing {
	b.mu.Lock()
	defer b.mu.Unlock()
	heard := maps.Clone(b.mu.standings)
	for node, s := range heard {
		if s.Refusal != "" && !s.IsFinal {
			rest := *s
			rest.Refusal = ""
			b.mu.standings[node] = &rest
		}
	}
	return heard
}

func (b *Broker) takeStanding(sender identity, s *standing) {
	if s.Token != b.token {
		return
	}
	clusterID, from := sender.ClusterID, sender.Node
	if b.isOpen.Load() {
		b.noteForeign(sender)
		if s.IsFinal && clusterID == b.identity().ClusterID {
			b.node.OnFailure(fmt.Errorf("%w: %s", ErrRefused, s.Refusal))
		}
		return
	}
	s.clusterID, s.aheadMs = clusterID, int64(s.Now-clock.ToMs(b.o.Clock.Now()))
	b.mu.Lock()
	defer b.mu.Unlock()
	if was := b.mu.standings[from]; was != nil && was.Life == 0 || was == nil &&
		len(b.mu.standings) < newsMax {
		b.mu.standings[from] = s
	}
}

// takeKnock answers a knock, and admits who asks for it.
func (b *Broker) takeKnock(from identity, k *knock) {
	if !b.isAnswering.Load() || k.Broker.Token == b.token {
		return
	}
	s := &standing{Token: k.Broker.Token, HasData: b.hasData.Load()}
	k.Broker.Node = from.Node
	switch {
	case !b.isOpen.Load():
		b.noteSpeaker(from, k.Broker.PeerAddr)
	case from.ClusterID == b.identity().ClusterID &&
		b.isReplaced(metadata.Member{Node: from.Node, Life: from.Life}):
		s.Refusal = banOf(b.store.Image(), metadata.Member{Node: from.Node, Life: from.Life})
		s.IsFinal = true
	case from.ClusterID == "" && k.WantsIn:
		b.judgeNewcomer(k, s)
	default:
		b.noteForeign(from)
	}
	s.Now = clock.ToMs(b.o.Clock.Now())
	b.sendJSON(k.Broker.PeerAddr, frameStanding, s)
}

func replacedText(node int32) string {
	return fmt.Sprintf("another disk was admitted as broker %d in the place of this one;"+
		" start with an empty data directory, or with that one", node)
}
