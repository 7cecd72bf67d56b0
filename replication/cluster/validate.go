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
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// What other brokers send is validated before any of it is kept. The checks refuse only what no
// version sends: an unknown condition or level may come from a newer broker.

const (
	// wordBytesMax bounds an address, a token and a cluster id; textBytesMax a sentence.
	wordBytesMax, textBytesMax = 1 << 10, 4 << 10
	// lifeMax keeps a member id within 63 bits.
	lifeMax = math.MaxInt64/lifeFactor - 1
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

func validRange[T cmp.Ordered](name string, value, least, most T) error {
	if value < least || value > most {
		return fmt.Errorf("the %s is %v, and must be from %v to %v", name, value, least, most)
	}
	return nil
}

// validNodes refuses a list that is too long, or has a negative or a repeated node id.
func validNodes(name string, nodes []int32) error {
	if len(nodes) > newsMax {
		return fmt.Errorf("the list of %s has %d brokers", name, len(nodes))
	}
	for i, node := range nodes {
		if node < 0 || slices.Contains(nodes[:i], node) {
			return fmt.Errorf("the list of %s, %v, is invalid", name, nodes)
		}
	}
	return nil
}

// validate checks the sender that a frame names.
func (id identity) validate() error {
	if id.ClusterID == "" {
		return validRange("life of a broker without a cluster", id.Life, 0, 0)
	}
	return cmp.Or(validWord("cluster id", id.ClusterID), validRange("life", id.Life, 1, lifeMax))
}

// validBroker checks all but the life.
func validBroker(b *metadata.Broker) error {
	return cmp.Or(
		validRange("node id", b.Node, 0, math.MaxInt32), validToken(b.Token),
		validWord("peer address", b.PeerAddr), validWord("client address", b.ClientAddr),
		validRange("length of the rack", len(b.Rack), 0, math.MaxInt16),
		validRange("weight", b.Weight, 1, WeightMax))
}

func (k *knock) validate(identity) error {
	return cmp.Or(validBroker(&k.Broker), validRange("feature level", k.Level, 0, math.MaxInt32))
}

func (s *standing) validate(from identity) error {
	switch {
	case s.Life == 0:
	case from.ClusterID == "":
		return fmt.Errorf("broker %d has no cluster to admit a broker to", from.Node)
	case s.Life <= founderLife || s.Life > lifeMax: // The first life would bootstrap a cluster.
		return fmt.Errorf("no broker is admitted with life %d", s.Life)
	}
	return validRange("length of the reason", len(s.Refusal)+len(s.Delay), 0, textBytesMax)
}

func (n *news) validate(from identity) error {
	err := cmp.Or(
		validWord("cluster id", from.ClusterID), validWord("peer address", n.PeerAddr),
		validToken(n.Token), validNodes("heard brokers", n.Hears),
		validRange("metadata version", n.Version, 0, math.MaxInt64),
		validRange("feature level", n.Level, 0, math.MaxInt32),
		validRange("number of groups", len(n.Groups), 0, GroupsMax),
		validRange("number of addresses", len(n.Addrs), 0, newsMax))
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
		validRange("group id", m.Group, 0, GroupsMax-1),
		validRange("term", m.Term, 0, group.Term(math.MaxInt32)), // It is Kafka's leader epoch.
		validRange("leader", m.Leader, NoNode, math.MaxInt32),
		validRange("last index", m.Last, 0, group.Index(math.MaxInt64)),
		validNodes("voters", m.Voters), validNodes("in-sync replicas", m.InSync),
		validNodes("awaited voters", m.AwaitsVoters),
		validRange("number of offline partitions", m.OfflineCount, len(m.Offline), math.MaxInt32))
}

// validate leaves the body to the verb.
func (q *question) validate(identity) error {
	return validRange("length of the verb", len(q.Verb), 1, wordBytesMax)
}

// validate leaves the body to the caller.
func (a *answer) validate(identity) error {
	return validRange("number of error kinds", len(a.Kinds), 0, wordBytesMax)
}

// validOrder refuses commands that a staging log could store, but not read back.
func validOrder(q *order) error {
	_, err := staging.ReadCommands(staging.BuildCommands(0, q.Commands))
	if err != nil {
		return errors.New("a command for a partition has a field that is out of range")
	}
	return nil
}

func validRelease(q *release) error { return validPlace(q.At) }

// validFound checks the places and times that will be stored with a record.
func validFound(f *names.Found) (err error) {
	if f == nil {
		return nil
	}
	for _, byID := range []map[int][]staging.Elsewhere{f.Elsewhere, f.InTxn} {
		for _, places := range byID {
			for _, at := range places {
				err = cmp.Or(err, validPlace(at))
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
	for _, index := range f.Unasked {
		err = cmp.Or(err, validPlace(staging.Elsewhere{Partition: index}))
	}
	return err
}

func validPlace(at staging.Elsewhere) error {
	return cmp.Or(validRange("partition", at.Partition, 0, metadata.MaxPartitionsPerTopic-1),
		validRange("leader epoch", at.Before.Epoch, 0, math.MaxInt32),
		validRange("offset", at.Before.Offset, 0, math.MaxInt64))
}

// checkPosition validates the bounds of a partition that a peer has sent in a mark or a state.
func checkPosition(at group.Position) error {
	return bounds.Check([]byte(at.Bounds), at.Ends[progress.Visible], at.Ends[progress.Staging])
}
