package cluster

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

// If all brokers in --peers start on empty disks while the later brokers are down, they cannot know
// that they had a cluster, and bootstrap a second one. Both clusters report that when they meet.

const (
	// foreignTTL is how long a contact is reported. The other broker may have exited because of it.
	foreignTTL = 10 * time.Minute
	// foreignLogEvery is the time between two log lines about such contacts.
	foreignLogEvery = time.Minute
)

// Foreign describes a broker of another cluster that has contacted this broker.
type Foreign struct {
	ClusterID string
	Node      int32
	// IsSecond is set if the local broker bootstrapped its cluster and is still the only member. It
	// has then most likely lost its disk, and the other cluster is the real one.
	IsSecond bool

	at, loggedAt topology.Ticks
}

// Description describes the contact for an operator.
func (f *Foreign) Description() string {
	what := fmt.Sprintf("broker %d of another cluster, %s, is in contact with this broker", f.Node,
		f.ClusterID)
	if f.IsSecond {
		what += ", which has probably bootstrapped a second cluster on an empty data directory"
	}
	return what
}

// Remedy returns advice for the operator.
func (f *Foreign) Remedy() string {
	return "if a broker has lost its disk and bootstrapped a second cluster, copy the records that" +
		" it has accepted since, and restart it with an empty data directory and --join; otherwise" +
		" correct --peers or --join"
}

// Foreign returns the latest contact with another cluster, or nil if there was none lately. It also
// returns nil if the other broker has since joined this cluster.
func (b *Broker) Foreign() *Foreign {
	f := b.contacts.foreign.Load()
	if f == nil || b.now() >= f.at+ticksIn(foreignTTL) ||
		f.Node != b.o.Node && b.now() >= f.at+topology.SilenceTicks && b.isAlive(f.Node) {
		return nil
	}
	return f
}

// recordForeign records and logs the sender of a frame if it belongs to another cluster.
func (b *Broker) recordForeign(from identity) {
	self := b.identity()
	if from.ClusterID == "" || from.ClusterID == self.ClusterID {
		return
	}
	f := &Foreign{ClusterID: from.ClusterID, Node: from.Node, at: b.now(), loggedAt: b.now()}
	f.IsSecond = self.Incarnation == topology.FirstIncarnation && len(b.store.Image().Brokers()) == 1
	if prev := b.contacts.foreign.Load(); prev != nil &&
		f.at < prev.loggedAt+ticksIn(foreignLogEvery) {
		f.loggedAt = prev.loggedAt
	} else {
		b.o.Logger.Error(f.Description(), zap.String("do", f.Remedy()),
			zap.String("cluster_id", self.ClusterID))
	}
	b.contacts.foreign.Store(f)
}
