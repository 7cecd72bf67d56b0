package cluster

import (
	"fmt"
	"time"

	"go.uber.org/zap"
)

// A broker without seeds that starts on an empty disk while all its peers are down cannot know that
// it had a cluster, and bootstraps a second one. Both clusters report that as soon as they meet.

const (
	// foreignLasts is how long a contact is reported. The other broker may have exited over it.
	foreignLasts = 10 * time.Minute
	// foreignLogEvery is the time between two log lines about such contacts.
	foreignLogEvery = time.Minute
)

// Foreign is a broker of another cluster that has been in contact with this one.
type Foreign struct {
	ClusterID string
	Node      int32
	// IsSecond says that this broker has bootstrapped its cluster and is still alone in it. It has
	// then most likely lost its disk, and the other cluster is the real one.
	IsSecond bool

	at, loggedAt ticks
}

// What describes the contact.
func (f *Foreign) What() string {
	what := fmt.Sprintf("broker %d of another cluster, %s, is in contact with this broker", f.Node,
		f.ClusterID)
	if f.IsSecond {
		what += ", which has probably bootstrapped a second cluster on an empty data directory"
	}
	return what
}

// Do says what an operator should do about it.
func (f *Foreign) Do() string {
	return "if a broker has lost its disk and bootstrapped a second cluster, copy the records that" +
		" it has accepted since, and restart it with an empty data directory and --join; otherwise" +
		" correct --peers or --join"
}

// Foreign returns the latest contact with another cluster; nil if there was none lately, or if that
// broker has since become part of this cluster.
func (b *Broker) Foreign() *Foreign {
	f := b.contacts.foreign.Load()
	if f == nil || b.now() >= f.at+ticksIn(foreignLasts) ||
		f.Node != b.o.Node && b.now() >= f.at+silenceTicks && b.hears(f.Node) {
		return nil
	}
	return f
}

// noteForeign records a frame that an open broker has got, if it is from another cluster.
func (b *Broker) noteForeign(from identity) {
	self := b.identity()
	if from.ClusterID == "" || from.ClusterID == self.ClusterID {
		return
	}
	f := &Foreign{ClusterID: from.ClusterID, Node: from.Node, at: b.now(), loggedAt: b.now()}
	f.IsSecond = self.Life == founderLife && len(b.store.Image().Brokers()) == 1
	if was := b.contacts.foreign.Load(); was != nil && f.at < was.loggedAt+ticksIn(foreignLogEvery) {
		f.loggedAt = was.loggedAt
	} else {
		b.o.Logger.Error(f.What(), zap.String("do", f.Do()), zap.String("cluster_id", self.ClusterID))
	}
	b.contacts.foreign.Store(f)
}
