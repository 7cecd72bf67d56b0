package cluster

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/scrub"
)

const (
	// tick is the unit of logical time for brokers and Raft groups. It makes the election timeout one
	// to two seconds.
	tick = 100 * time.Millisecond
	// LagMax is how long a replica may lag before it leaves the ISR.
	LagMax = time.Duration(raftgroup.LagTicks) * tick
)

// Options configures a broker's identity and how it finds its cluster.
type Options struct {
	Node int32
	// PeerAddr is the address advertised to other brokers, and ClientAddr the one advertised to
	// clients.
	PeerAddr, ClientAddr string
	Rack                 string
	Weight               int32
	// Security describes the other listeners and the authorization mode. ClientAddr may be empty if
	// there are other listeners.
	Security metadata.BrokerSecurity
	// Peers lists the brokers that bootstrap a cluster together. A broker that is not listed joins
	// them. Join lists addresses in an existing cluster. With neither, a new broker bootstraps a
	// cluster alone.
	Peers map[int32]string
	Join  []string
	// AcceptLoss lets an empty disk replace a disk on which some Raft group still depends.
	AcceptLoss bool
	Network    Network
	// SlowAddrs, if not nil, returns the addresses to which the network is too slow at present.
	SlowAddrs func() []string
	// Clock defaults to the system clock.
	Clock  clock.Clock
	Logger *zap.Logger
	Limits Limits
	// Await, if not nil, selects manual mode: the broker starts no goroutines, and the caller drives
	// it with Step and Tick. The broker calls Await instead of blocking, and Await must run all
	// brokers for one tick.
	Await func() error
}

// Limits sets the fields of the same names in raftgroup.Options and metadata.StoreOptions.
type Limits struct {
	BacklogBytes            int64
	MarkBytes, MessageBytes int
	SnapshotEvery           int
}

// Network carries frames to the Receive method of other brokers. It may drop, duplicate and delay
// them.
type Network interface {
	// Send sends the concatenation of parts as one frame, and must not block. The parts are not
	// modified after the call. An urgent frame bypasses queued bulk data. written, if not nil, may be
	// called once the parts are no longer needed.
	Send(addr string, urgent bool, parts [][]byte, written func())
}

// Disk is a data directory that this process has locked.
type Disk struct {
	FS  vfs.FS
	Dir string
	// CleanShutdown is set if the previous run closed every log.
	CleanShutdown bool
	// Scrub reports corrupt and unreadable files.
	Scrub *scrub.Scrubber
}

// Host is the node whose partitions a broker replicates.
type Host interface {
	// ApplyImage opens and deletes local partitions to match image, and adds each to its
	// Broker.Member. With isAll it also checks unchanged topics. It is called again after an error.
	ApplyImage(image *metadata.Image, isAll bool) error
	// Image returns the last image that the host has applied.
	Image() *metadata.Image
	// Partition returns a local partition, whether it is a leader or a follower.
	Partition(id metadata.TopicID, index int32) (*partition.Partition, error)
	// Siblings returns a topic's partitions in one Raft group, and the topic's partition count as they
	// know it.
	Siblings(id metadata.TopicID, g metadata.ReplicaGroupID) (s *partition.Siblings, partitions int)
}

// replaces reports whether later is a newer incarnation than earlier on the same broker.
func replaces(later, earlier raftgroup.MemberID) bool {
	return topology.NodeOf(later) == topology.NodeOf(earlier) && later > earlier
}
