package cluster

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/scrub"
)

const (
	// tick is the unit of time of groups and brokers: an election begins after one to two seconds.
	tick = 100 * time.Millisecond
	// LagMax is how long a member may be behind, and in sync.
	LagMax = time.Duration(group.LagTicks) * tick
	// BrokersMax bounds the brokers of a cluster: all are members of the metadata's group.
	BrokersMax = group.MembersMax / 2
	// GroupsMax bounds its replica groups. Each has a goroutine and a log on its members.
	GroupsMax = 256
)

// Options say who a broker is, and how it finds the others.
type Options struct {
	Node int32
	// PeerAddr is where other brokers reach this one, ClientAddr where clients do.
	PeerAddr, ClientAddr string
	Rack                 string
	Weight               int32
	// Peers are the brokers that make a new cluster together, this one among them. Join are addresses
	// of brokers that have one. With neither, a broker that has no cluster makes one alone.
	Peers map[int32]string
	Join  []string
	// AcceptLoss lets an empty disk take the place of one without which some groups cannot go on.
	AcceptLoss bool
	Network    Network
	// Clock is the machine's; default the real one.
	Clock  clock.Clock
	Logger *zap.Logger
	Limits Limits
	// Await makes the broker one without goroutines, which its owner lets Step and Tick. It is called
	// where one has to be waited for, and lets a tick of all brokers go by.
	Await func() error
}

// Limits are the fields of group.Options and metadata.StoreOptions of the same names.
type Limits struct {
	BacklogBytes                          int64
	MarkBytes, MessageBytes, ReserveBytes int
	SnapshotEvery                         int
}

// Network takes frames to other brokers, whose Receive gets them. It may lose, repeat and delay
// them.
type Network interface {
	// Send must not block. The frame is the parts, which nobody changes afterwards. An urgent one does
	// not wait behind others.
	// written, if not nil, may be called when they are needed no more.
	Send(addr string, urgent bool, parts [][]byte, written func())
}

// Disk is a data directory that is locked.
type Disk struct {
	FS  vfs.FS
	Dir string
	// Settled says that an earlier life has closed every log.
	Settled bool
	// Scrub reports what is corrupt or cannot be read.
	Scrub *scrub.Scrubber
}

// Host is the node whose partitions a broker replicates.
type Host interface {
	// Follow makes the partitions those of an image, each under its Broker.Member. With isAll it looks
	// at topics that have not changed, too. It is called again after an error.
	Follow(image *metadata.Image, isAll bool) error
	// Image is the last one that it has followed.
	Image() *metadata.Image
	// Partition finds one that is here, whether it leads or not.
	Partition(id metadata.TopicID, index int32) (*partition.Partition, error)
	// Siblings finds those of a topic in a group, and says how many partitions they know of.
	Siblings(id metadata.TopicID, g metadata.ReplicaGroupID) (s *partition.Siblings, partitions int)
}

// lifeFactor is above all node ids, and lets a person read both in a member's number.
const lifeFactor = 10_000_000_000

// memberID is how a group knows a member. Whoever hears from one can tell where to answer.
func memberID(m metadata.Member) group.MemberID {
	return group.MemberID(m.Life)*lifeFactor + group.MemberID(m.Node)
}

func memberIDs(members []metadata.Member) []group.MemberID {
	ids := make([]group.MemberID, len(members))
	for i, m := range members {
		ids[i] = memberID(m)
	}
	return ids
}

// NoNode stands for no broker.
const NoNode int32 = -1

func nodeOf(id group.MemberID) int32 {
	if id == 0 {
		return NoNode
	}
	return int32(id % lifeFactor)
}

// succeeds says whether one member is a later life of another.
func succeeds(later, earlier group.MemberID) bool {
	return nodeOf(later) == nodeOf(earlier) && later > earlier
}
