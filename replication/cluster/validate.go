package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Data from other brokers is validated before any of it is stored. The checks reject only values
// that no version sends. An unknown condition or feature level may come from a newer broker.
//
// A disk incarnation is the unique number that the metadata assigns to a data directory. A token is
// the random ID of a broker process. A staging log holds a partition's scheduled records until they
// are due.

const (
	// wordBytesMax limits addresses, tokens and cluster IDs. textBytesMax limits messages.
	wordBytesMax, textBytesMax = 1 << 10, 4 << 10
	// incarnationMax keeps a member ID within 63 bits.
	incarnationMax = math.MaxInt64/incarnationFactor - 1
	// WeightMax bounds the weight of a broker.
	WeightMax = 1_000_000
)

// validated is the body of a JSON frame.
type validated interface {
	validate(from identity) error
}

func validWord(name, word string) error {
	isOdd := func(r rune) bool { return r == ' ' || r == utf8.RuneError || !unicode.IsPrint(r) }
	if word == "" || len(word) > wordBytesMax || strings.ContainsFunc(word, isOdd) {
		return fmt.Errorf("the %s %.64q is invalid", name, word)
	}
	return nil
}

func validToken(token string) error {
	return validRange("length of the token", len(token), 1, wordBytesMax)
}

func validRange[T cmp.Ordered](name string, value, minimum, maximum T) error {
	if value < minimum || value > maximum {
		return fmt.Errorf("the %s is %v, and must be from %v to %v", name, value, minimum, maximum)
	}
	return nil
}

// validNodes rejects a list that is too long or has a negative or duplicate node ID.
func validNodes(name string, nodes []int32) error {
	if len(nodes) > trackedMax {
		return fmt.Errorf("the list of %s has %d brokers", name, len(nodes))
	}
	for i, node := range nodes {
		if node < 0 || slices.Contains(nodes[:i], node) {
			return fmt.Errorf("the list of %s, %v, is invalid", name, nodes)
		}
	}
	return nil
}

// validate checks the sender identity in a frame header.
func (id identity) validate() error {
	if id.ClusterID == "" {
		return validRange("disk incarnation of a broker without a cluster", id.Incarnation, 0, 0)
	}
	return cmp.Or(validWord("cluster id", id.ClusterID),
		validRange("disk incarnation", id.Incarnation, 1, incarnationMax))
}

// validBroker checks every field except the disk incarnation.
func validBroker(b *metadata.Broker) error {
	return cmp.Or(
		validRange("node id", b.Node, 0, math.MaxInt32), validToken(b.Token),
		validWord("peer address", b.PeerAddr), validListeners(b),
		validRange("length of the rack", len(b.Rack), 0, math.MaxInt16),
		validRange("weight", b.Weight, 1, WeightMax))
}

// validListeners accepts unknown protocols and modes, which may come from a newer broker.
func validListeners(b *metadata.Broker) error {
	listeners := b.Listeners()
	err := cmp.Or(validRange("number of client addresses", len(listeners), 1, ListenersMax),
		validWord("authorization mode", b.Authorization()))
	for _, l := range listeners {
		err = cmp.Or(err, validWord("listener name", l.Name), validWord("protocol", l.Protocol),
			validWord("client address", l.Addr))
	}
	return err
}

func (req *joinRequest) validate(identity) error {
	return cmp.Or(validBroker(&req.Broker), validRange("feature level", req.Level, 0, math.MaxInt32))
}

func (s *joinResponse) validate(from identity) error {
	switch {
	case s.Incarnation == 0:
	case from.ClusterID == "":
		return fmt.Errorf("broker %d has no cluster and cannot register a broker", from.Node)
	case s.Incarnation <= firstIncarnation || s.Incarnation > incarnationMax:
		// The first incarnation would make the recipient bootstrap a cluster.
		return fmt.Errorf("a broker cannot be registered with disk incarnation %d", s.Incarnation)
	}
	return validRange("length of the reason", len(s.Rejection)+len(s.Delay), 0, textBytesMax)
}

func (n *brokerStatus) validate(from identity) error {
	err := cmp.Or(
		validWord("cluster id", from.ClusterID), validWord("peer address", n.PeerAddr),
		validToken(n.Token), validNodes("reachable brokers", n.Reachable),
		validRange("number of runs of reachable brokers", len(n.ReachableRuns), 0, trackedMax),
		validRange("metadata version", n.Version, 0, math.MaxInt64),
		validRange("feature level", n.Level, 0, math.MaxInt32),
		validRange("number of groups", len(n.Groups), 0, BrokersMax*GroupsMax),
		validRange("number of addresses", len(n.Addrs), 0, trackedMax))
	for _, addr := range n.Addrs {
		err = cmp.Or(err, validWord("peer address", addr))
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
		validRange("term", m.Term, 0, raftgroup.Term(math.MaxInt32)), // Leader epochs are int32.
		validRange("leader", m.Leader, NoNode, math.MaxInt32),
		validRange("last index", m.Last, 0, raftgroup.Index(math.MaxInt64)),
		validNodes("voters", m.Voters), validNodes("in-sync replicas", m.InSync),
		validNodes("new voters", m.Promoting),
		validNodes("awaited voters", m.AwaitsVoters), m.Sealed.validate(),
		validRange("number of changing members", max(len(m.CaughtUp), len(m.Removed)), 0, trackedMax),
		validRange("number of offline partitions", m.OfflineCount, len(m.Offline), math.MaxInt32))
}

// validate checks the envelope. Method.CheckRequest checks the body.
func (q *rpcRequest) validate(identity) error {
	return validRange("length of the method name", len(q.Method), 1, wordBytesMax)
}

// validate checks the envelope. Method.CheckResponse checks the body.
func (resp *rpcResponse) validate(identity) error {
	return validRange("number of error kinds", len(resp.Kinds), 0, wordBytesMax)
}

// validApply rejects commands that a staging log could store but not read back.
func validApply(q *applyRequest) error {
	_, err := staging.ReadCommands(staging.BuildCommands(0, q.Commands))
	if err != nil {
		return errors.New("a command for a partition has a field that is out of range")
	}
	return nil
}

func validRelease(q *releaseRequest) error { return validRef(q.At) }

// validLookupResult checks the references and times that will be stored with a record.
func validLookupResult(f *recordid.LookupResult) (err error) {
	if f == nil {
		return nil
	}
	for _, byID := range []map[int][]staging.SupersededRef{f.Superseded, f.InTxn} {
		for _, refs := range byID {
			for _, at := range refs {
				err = cmp.Or(err, validRef(at))
			}
		}
	}
	if f.Continued != nil {
		for _, jobs := range f.Continued.Jobs {
			for _, job := range jobs {
				err = cmp.Or(err, job.Check())
			}
		}
	}
	for _, index := range f.Offline {
		err = cmp.Or(err, validRef(staging.SupersededRef{Partition: index}))
	}
	return err
}

func validRef(at staging.SupersededRef) error {
	return cmp.Or(validRange("partition", at.Partition, 0, metadata.MaxPartitionsPerTopic-1),
		validRange("leader epoch", at.Before.Epoch, 0, math.MaxInt32),
		validRange("offset", at.Before.Offset, 0, math.MaxInt64))
}

// checkPosition validates the bounds of a partition, such as its log start offset, in a Raft entry
// or snapshot from a peer.
func checkPosition(at raftgroup.Position) error {
	return bounds.Check([]byte(at.Bounds), at.Ends[progress.PartitionLog], at.Ends[progress.Staging])
}
