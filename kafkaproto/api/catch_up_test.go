package api_test

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// lagging is a fake broker whose metadata lags the rest of the cluster.
type lagging struct {
	api.Replicas
	api.Cluster
	view      *topology.View
	old       api.Image // the image until Sync succeeds; nil if up to date
	syncErr   error
	notLeader bool
}

// newLagging returns a fixture without a cluster view, so that topics can be created as on a single
// node.
func newLagging(t *testing.T) (*fixture, *lagging) {
	l := &lagging{}
	return newFixture(t, func(o *api.Options) { l.Replicas, o.Replicas, o.Cluster = o.Replicas, l, l }), l
}

func (l *lagging) View() *topology.View { return l.view }

func (l *lagging) Sync(context.Context) error {
	if l.syncErr == nil {
		l.old = nil
	}
	return l.syncErr
}

func (l *lagging) Image() api.Image {
	if l.old != nil {
		return l.old
	}
	return l.Replicas.Image()
}

func (l *lagging) Partition(id metadata.TopicID, index int32) (api.Partition, error) {
	if l.notLeader {
		return nil, partition.ErrNotLeader
	}
	return l.Replicas.Partition(id, index)
}

// nullNetwork discards all messages.
type nullNetwork struct{}

func (nullNetwork) Send(string, bool, [][]byte, func()) {}

// viewWithController starts a one-broker cluster, because only a real broker can build a view with
// a controller.
func viewWithController(t *testing.T) *topology.View {
	t.Helper()
	b := cluster.New(cluster.Options{
		Node: 1, PeerAddr: "broker.test:9093", ClientAddr: "broker.test:9092", Network: nullNetwork{},
		Peers: map[int32]string{1: "broker.test:9093"}, Clock: clock.Real(), Logger: zap.NewNop(),
	})
	m, err := replication.OpenContext(t.Context(), replication.Options{
		Broker: b, NodeID: 1, DataDir: "/data", FS: vfs.NewCrash(1), Clock: clock.Real(), JournalBytes: 8 * 64 << 10,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if err := b.AwaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	return b.View()
}

// TestOffsetFetchCatchesUp checks that a coordinator refreshes its metadata before it reports
// UNKNOWN_TOPIC_ID. Clients treat that error as fatal, and may have just learned of the topic from
// another broker.
func TestOffsetFetchCatchesUp(t *testing.T) {
	led, loading := viewWithController(t), kerr.CoordinatorLoadInProgress.Code
	for name, test := range map[string]struct {
		view    *topology.View
		syncErr error
		want    int16
	}{
		"with a controller":         {view: led},
		"controller without quorum": {view: led, syncErr: cluster.ErrNoMetadataQuorum, want: loading},
		"no controller":             {view: &topology.View{}, want: loading},
	} {
		b, l := newLagging(t)
		old := l.Image()
		id := b.topic("t", 2)
		l.old, l.view, l.syncErr = old, test.view, test.syncErr
		g := b.do(populated(t, 9, 10, id)).(*kmsg.OffsetFetchResponse).Groups[0]
		hasOffset := len(g.Topics) == 1 && g.Topics[0].TopicID == id && g.Topics[0].Partitions[0].Offset == 100
		if g.ErrorCode != test.want || test.want == 0 && !hasOffset || test.want != 0 && len(g.Topics) > 0 {
			t.Errorf("%s: %+v, want code %d", name, g, test.want)
		}
	}
}

// TestTxnOffsetCommitNeedsItsGuard checks that a broker that does not lead the group's partition
// rejects the commit, because it cannot take a guard. If it became leader before the write, the
// offsets could be appended after their transaction's marker.
func TestTxnOffsetCommitNeedsItsGuard(t *testing.T) {
	for version := int16(0); version <= 4; version++ { // Later versions distinguish transactions by epoch.
		b, l := newLagging(t)
		at := b.txns.GroupPartition("g")
		spec := replication.TopicSpec{Name: at.Topic, Partitions: at.Partition + 1, ReplicationFactor: 1}
		if _, err := b.replicas.CreateTopic(spec, false); err != nil {
			t.Fatal(err)
		}
		r := populated(t, 28, version, b.topic("t", 2))
		l.view = &topology.View{}
		code := func() int16 { return b.do(r).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode }
		l.notLeader = true
		if got := code(); got != kerr.NotCoordinator.Code || len(b.groups.TxnCommits()) > 0 {
			t.Errorf("v%d: code %d, and %d commits without a guard", version, got, len(b.groups.TxnCommits()))
		}
		l.notLeader = false
		if got := code(); got != 0 {
			t.Errorf("v%d: the leader returned code %d", version, got)
		}
	}
}
