package api

import (
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// staticCluster and staticReplicas give the Metadata handler a cluster view that never changes.
type (
	staticCluster struct {
		Cluster
		view *topology.View
	}
	staticReplicas struct {
		Replicas
		view *topology.View
	}
)

func (c staticCluster) View() *topology.View { return c.view }
func (r staticReplicas) Image() Image        { return r.view.Image }
func (r staticReplicas) NodeID() int32       { return r.view.Self }

// largeView builds a view with n brokers that each lead four Raft groups, and n topics whose n
// partitions are in distinct Raft groups.
func largeView(b testing.TB, n int) *topology.View {
	store, err := metadata.OpenStore(metadata.StoreOptions{
		FS: vfs.NewCrash(0), Dir: "/meta", Clock: clock.Real(), Logger: zap.NewNop(),
	})
	if err != nil {
		b.Fatal(err)
	}
	v := &topology.View{Image: store.Image(), Self: 1}
	apply := func(c metadata.Command) {
		var refused error
		v.Image, _, refused = metadata.Apply(v.Image, c)
		err = errors.Join(err, refused)
	}
	found, leaders := &metadata.Bootstrap{Level: metadata.FeatureLevel}, map[metadata.ReplicaGroupID]topology.Leadership{}
	for i := range 4*n + 1 {
		g := metadata.ReplicaGroup{ID: metadata.ReplicaGroupID(i)}
		for k := range 3 {
			g.Members = append(g.Members, metadata.Member{Node: int32((i+k)%n + 1), Incarnation: 1})
		}
		found.Groups = append(found.Groups, g)
		leaders[g.ID] = topology.Leadership{Node: g.Members[0].Node, Term: 2, IsConfirmed: true, InSync: g.Nodes()}
	}
	apply(metadata.Command{Bootstrap: found})
	for i := range n {
		known := &metadata.Broker{Node: int32(i + 1), ClientAddr: fmt.Sprintf("10.0.%d.%d:9092", i/250, i%250+1)}
		v.Brokers = append(v.Brokers, topology.BrokerState{Broker: known, IsAlive: true, Serves: true})
		c := &metadata.CreateTopic{Name: fmt.Sprint("topic-", i), ID: metadata.TopicID{1, byte(i >> 8), byte(i)}}
		for k := range n {
			c.Groups = append(c.Groups, metadata.ReplicaGroupID((i+k)%(4*n)+1))
		}
		apply(metadata.Command{CreateTopic: c})
	}
	if err := errors.Join(err, store.Close()); err != nil {
		b.Fatal(err)
	}
	setLeaders(v, leaders)
	return v
}

// setLeaders uses reflection. Only a real broker fills this field, and it would not accept
// heartbeats from a thousand peers.
func setLeaders(v *topology.View, leaders map[metadata.ReplicaGroupID]topology.Leadership) {
	field := reflect.ValueOf(v).Elem().FieldByName("leaders")
	reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(leaders))
}

// BenchmarkMetadataOfManyBrokers builds and encodes responses for 1,000 brokers and a million
// partitions.
func BenchmarkMetadataOfManyBrokers(b *testing.B) {
	v := largeView(b, 1000)
	s := &Service{o: Options{Replicas: staticReplicas{view: v}, Cluster: staticCluster{view: v}}}
	s.o.Listeners = []Listener{{Name: metadata.DefaultListener}}
	b.Run("one topic", func(b *testing.B) {
		benchMetadata(b, s, []kmsg.MetadataRequestTopic{{Topic: new("topic-0")}})
	})
	b.Run("all topics", func(b *testing.B) { benchMetadata(b, s, nil) })
}

// benchMetadata reports thread CPU time, which other load on the machine does not inflate.
func benchMetadata(b *testing.B, s *Service, topics []kmsg.MetadataRequestTopic) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var began, ended unix.Timespec
	var body []byte
	beganErr := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &began)
	for b.Loop() {
		r := &kmsg.MetadataRequest{Version: 12, Topics: topics}
		reply, err := s.metadata(&call{s: s, session: &Session{}, Version: r.Version}, r)
		if err != nil {
			b.Fatal(err)
		}
		out, err := reply.(deferredReply)(nil)
		if err != nil || out.(*kmsg.MetadataResponse).Topics[0].Partitions[0].Leader < 1 {
			b.Fatalf("the first partition has no leader: %v", err)
		}
		body = out.AppendTo(make([]byte, 0, encodedBytes(out)))
	}
	if err := errors.Join(beganErr, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &ended)); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(ended.Nano()-began.Nano())/1e6/float64(b.N), "thread-ms/op")
	b.ReportMetric(float64(len(body))/1e6, "MB/response")
}
