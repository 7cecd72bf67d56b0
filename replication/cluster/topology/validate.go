package topology

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

const (
	// WordBytesMax limits addresses, tokens and cluster IDs.
	WordBytesMax = 1 << 10
	// IncarnationMax keeps a member ID within 63 bits.
	IncarnationMax = math.MaxInt64/incarnationFactor - 1
	// WeightMax bounds the weight of a broker.
	WeightMax = 1_000_000
)

// ValidWord rejects a text that is empty or too long, or has spaces or unprintable characters.
func ValidWord(name, word string) error {
	isOdd := func(r rune) bool { return r == ' ' || r == utf8.RuneError || !unicode.IsPrint(r) }
	if word == "" || len(word) > WordBytesMax || strings.ContainsFunc(word, isOdd) {
		return fmt.Errorf("the %s %.64q is invalid", name, word)
	}
	return nil
}

func validToken(token string) error {
	return ValidRange("length of the token", len(token), 1, WordBytesMax)
}

// ValidRange rejects a value outside the inclusive bounds.
func ValidRange[T cmp.Ordered](name string, value, minimum, maximum T) error {
	if value < minimum || value > maximum {
		return fmt.Errorf("the %s is %v, and must be from %v to %v", name, value, minimum, maximum)
	}
	return nil
}

// validNodes rejects a list that is too long or has a negative or duplicate node ID.
func validNodes(name string, nodes []int32) error {
	if len(nodes) > TrackedMax {
		return fmt.Errorf("the list of %s has %d brokers", name, len(nodes))
	}
	for i, node := range nodes {
		if node < 0 || slices.Contains(nodes[:i], node) {
			return fmt.Errorf("the list of %s, %v, is invalid", name, nodes)
		}
	}
	return nil
}

// ValidBroker checks every field except the disk incarnation.
func ValidBroker(b *metadata.Broker) error {
	return cmp.Or(
		ValidRange("node id", b.Node, 0, math.MaxInt32), validToken(b.Token),
		ValidWord("peer address", b.PeerAddr), validListeners(b),
		ValidRange("length of the rack", len(b.Rack), 0, math.MaxInt16),
		ValidRange("weight", b.Weight, 1, WeightMax))
}

// validListeners accepts unknown protocols and modes, which may come from a newer broker.
func validListeners(b *metadata.Broker) error {
	listeners := b.Listeners()
	err := cmp.Or(ValidRange("number of client addresses", len(listeners), 1, ListenersMax),
		ValidWord("authorization mode", b.Authorization()))
	for _, l := range listeners {
		err = cmp.Or(err, ValidWord("listener name", l.Name), ValidWord("protocol", l.Protocol),
			ValidWord("client address", l.Addr))
	}
	return err
}

// Validate rejects values that no version sends.
func (n *Heartbeat) Validate() error {
	err := cmp.Or(
		ValidWord("peer address", n.PeerAddr),
		validToken(n.Token), validNodes("reachable brokers", n.Reachable),
		ValidRange("number of runs of reachable brokers", len(n.ReachableRuns), 0, TrackedMax),
		ValidRange("metadata version", n.Version, 0, math.MaxInt64),
		ValidRange("feature level", n.Level, 0, math.MaxInt32),
		ValidRange("number of groups", len(n.Groups), 0, BrokersMax*GroupsMax),
		ValidRange("time of a flush", n.FlushMs, 0, FlushMsMax), validNodes("slow links", n.SlowTo),
		ValidRange("number of addresses", len(n.Addrs), 0, TrackedMax))
	for _, addr := range n.Addrs {
		err = cmp.Or(err, ValidWord("peer address", addr))
	}
	for i := 0; err == nil && i < len(n.Groups); i++ {
		if err = n.Groups[i].validate(); err != nil {
			err = fmt.Errorf("group %d: %w", n.Groups[i].Group, err)
		}
	}
	return err
}

func (m *MemberState) validate() error {
	return cmp.Or(
		ValidRange("term", m.Term, 0, raftgroup.Term(math.MaxInt32)), // Leader epochs are int32.
		ValidRange("leader", m.Leader, NoNode, math.MaxInt32),
		ValidRange("last index", m.Last, 0, raftgroup.Index(math.MaxInt64)),
		validNodes("voters", m.Voters), validNodes("in-sync replicas", m.InSync),
		validNodes("new voters", m.Promoting),
		validNodes("awaited voters", m.AwaitsVoters), m.Sealed.validate(),
		ValidRange("number of changing members", max(len(m.CaughtUp), len(m.Removed)), 0, TrackedMax),
		ValidRange("number of offline partitions", m.OfflineCount, len(m.Offline), math.MaxInt32))
}

// The rest of this file validates metadata changes before they are appended.

const (
	// incarnationsAheadMax is how far a command may go beyond the next unused disk incarnation.
	incarnationsAheadMax = 1 << 20
	// producerIDsMax limits the size of one block of producer IDs.
	producerIDsMax = 1 << 32
)

// ValidProposal rejects a proposal that brokers could not apply, or whose image they could not
// reconcile. Either would stop every broker at every startup. These checks are not part of
// metadata.Apply, which must accept any command that is already in a log.
func ValidProposal(image *metadata.Image, p *metadata.Proposal) error {
	if _, _, err := metadata.Apply(image, metadata.Command{Proposal: p}); err != nil {
		return err
	}
	before := image
	err := ValidRange("length of the proposal id", len(p.ID), 0, WordBytesMax)
	for i := 0; err == nil && i < len(p.Commands); i++ {
		if err = validCommand(image, p.Commands[i]); err == nil {
			image, _, err = metadata.Apply(image, p.Commands[i])
		}
	}
	if err = cmp.Or(err, validMembership(image), checkProposalGroups(before, image, p)); err != nil {
		return fmt.Errorf("invalid metadata change: %w", err)
	}
	return nil
}

// validMembership checks that all members are registered brokers after a whole proposal. The
// initial members of a Raft group are exempt, because a recovery may have removed them.
func validMembership(image *metadata.Image) error {
	for _, g := range image.ReplicaGroups() {
		for _, m := range g.AllMembers() {
			if image.Broker(m.Node) == nil {
				return fmt.Errorf("group %d: there is no broker %d", g.ID, m.Node)
			}
			if g.ID != metadata.MetadataGroup && image.IsLeavingMetadata(m.Node) {
				return fmt.Errorf("group %d: broker %d is being removed", g.ID, m.Node)
			}
		}
	}
	return nil
}

// validCommand checks every variant that is set in c, because Apply may choose any one of them.
func validCommand(image *metadata.Image, c metadata.Command) (err error) {
	if c.FormatCluster != nil || c.RaiseEpochs != nil || c.Bootstrap != nil || c.Proposal != nil ||
		c.CreateTopic != nil && len(c.CreateTopic.Assignment) > 0 ||
		c.AddPartitions != nil && len(c.AddPartitions.Assignment) > 0 {
		return errors.New("not a command of a running cluster")
	}
	if t := c.CreateTopic; t != nil &&
		(t.ID.IsZero() || image.TopicByID(t.ID) != nil || image.IsDeleted(t.ID)) {
		return fmt.Errorf("the topic id %s is not free", t.ID)
	}
	if c.AllocateProducerIDs != nil {
		err = ValidRange("number of producer ids", c.AllocateProducerIDs.Count, 1, producerIDsMax)
	}
	if r := c.BeginTopicRestore; r != nil {
		err = cmp.Or(err, ValidRange("first term", r.Restore.Epoch, 1, math.MaxInt32-TermGap),
			ValidRange("replica count", r.Restore.ReplicationFactor, 1, ReplicasMax))
	}
	if c.Recover != nil { // A recovery skips disk incarnations.
		err = cmp.Or(err,
			ValidRange("disk incarnation", image.NextIncarnation(), FirstIncarnation, IncarnationMax/2))
	}
	if c.SetOperation != nil {
		err = cmp.Or(err, validOperation(image, &c.SetOperation.Operation))
	}
	if c.SetBroker != nil {
		err = cmp.Or(err, validSetBroker(image, &c.SetBroker.Broker))
	}
	err = cmp.Or(err, validRegroup(c))
	if c.SetDrained != nil {
		err = cmp.Or(err, validRegistered(image, c.SetDrained.Node))
	}
	if c.RemoveBrokers != nil {
		err = cmp.Or(err, validRegistered(image, c.RemoveBrokers.Nodes...))
	}
	if c.SetReplicaGroups != nil {
		err = cmp.Or(err, validGroups(image, c.SetReplicaGroups.Groups))
	}
	return err
}

func validRegistered(image *metadata.Image, nodes ...int32) error {
	for _, node := range nodes {
		if image.Broker(node) == nil {
			return UnknownBrokerError(image, node)
		}
	}
	return nil
}

func validIncarnation(image *metadata.Image, incarnation, minimum metadata.DiskIncarnation) error {
	return ValidRange("disk incarnation", incarnation, minimum,
		min(image.NextIncarnation()+incarnationsAheadMax, IncarnationMax))
}

// validSetBroker requires a broker to keep its disk incarnation or get an unused one.
func validSetBroker(image *metadata.Image, b *metadata.Broker) error {
	switch known := image.Broker(b.Node); {
	case known != nil && known.Incarnation == b.Incarnation:
		return ValidBroker(b)
	case known == nil && CheckRoomForBroker(image) != nil:
		return CheckRoomForBroker(image)
	}
	return cmp.Or(ValidBroker(b), validIncarnation(image, b.Incarnation, image.NextIncarnation()))
}

// validGroups checks the fields of Raft groups, and that new ones get the next IDs.
func validGroups(image *metadata.Image, groups []metadata.ReplicaGroup) error {
	next := image.NextReplicaGroup()
	for i := range groups {
		g, replicas := &groups[i], ReplicasMax
		if g.ID == metadata.MetadataGroup {
			replicas = 0 // No partition may be placed there.
		}
		if g.ID < image.NextReplicaGroup() && image.ReplicaGroup(g.ID) == nil {
			return fmt.Errorf("group %d has been deleted", g.ID)
		}
		err := cmp.Or(
			ValidRange("id", g.ID, 0, next),
			ValidRange("replica count", g.ReplicationFactor, 0, replicas),
			ValidRange("first term", g.AdoptTerm, 0, math.MaxInt32-TermGap),
			validMembers(image, g.Members), validMembers(image, g.InitialMembers), validChange(image, g))
		if err != nil {
			return fmt.Errorf("group %d: %w", g.ID, err)
		}
		next = max(next, g.ID+1)
	}
	return nil
}

func validMembers(image *metadata.Image, members []metadata.Member) error {
	err := cmp.Or(ValidRange("number of members", len(members), 1, ReplicasMax),
		validNodes("members", (&metadata.ReplicaGroup{Members: members}).Nodes()))
	for _, m := range members {
		err = cmp.Or(err, validIncarnation(image, m.Incarnation, FirstIncarnation))
	}
	return err
}

// validChange checks the joining and leaving members of a Raft group.
func validChange(image *metadata.Image, g *metadata.ReplicaGroup) error {
	all, joiningMax := g.AllMembers(), ReplicasMax
	if g.ID == metadata.MetadataGroup {
		joiningMax = 0 // Every broker is a learner there already.
	}
	err := cmp.Or(ValidRange("number of joining members", len(g.Joining), 0, joiningMax),
		ValidRange("number of replicas", len(all), 1, leavingMax+3*ReplicasMax),
		validNodes("replicas", (&metadata.ReplicaGroup{Members: all}).Nodes()))
	for _, m := range all {
		err = cmp.Or(err, validIncarnation(image, m.Incarnation, FirstIncarnation))
	}
	if len(g.Demoting) > 0 && (g.ID != metadata.MetadataGroup ||
		len(except(g.Demoting, g.Nodes())) > 0 || len(except(g.Nodes(), g.Demoting)) == 0) {
		err = cmp.Or(err, errors.New("only some of the metadata's voters can be demoted"))
	}
	return err
}

// ErrUnknownBroker means that the cluster has no broker with some node ID. Nothing was changed.
var ErrUnknownBroker = errors.New("unknown broker")

// UnknownBrokerError returns an error that wraps ErrUnknownBroker and lists the brokers that exist.
func UnknownBrokerError(image *metadata.Image, node int32) error {
	if image.WasRemoved(node) {
		return fmt.Errorf("%w %d: it has already been removed from the cluster", ErrUnknownBroker, node)
	}
	var nodes []int32
	for _, known := range image.Brokers() {
		nodes = append(nodes, known.Node)
	}
	return fmt.Errorf("%w %d: the cluster has %s; chronos cluster status lists them", ErrUnknownBroker,
		node, NameBrokers(nodes))
}

// ListenersMax limits the client listeners of a broker.
const ListenersMax = 16

// validOperation checks the fields of an operation that its steps rely on.
func validOperation(image *metadata.Image, o *metadata.Operation) error {
	err := cmp.Or(ValidRange("operation", o.ID, 1, image.NextOperation()),
		ValidWord("kind of operation", string(o.Kind)), validNodes("brokers to remove", o.Brokers))
	for _, m := range o.Moves {
		err = cmp.Or(err, ValidRange("number of replicas", len(m.To), 1, ReplicasMax),
			validNodes("replicas", m.To),
			ValidRange("replication factor", m.ReplicationFactor, 0, ReplicasMax))
		if !slices.IsSorted(m.Partitions) || m.Group != metadata.MetadataGroup && len(m.Partitions) > 0 {
			err = cmp.Or(err, errors.New("a move needs either a replica group or sorted partitions"))
		}
	}
	return err
}
