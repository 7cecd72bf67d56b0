package worker

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/clock"
)

// memberAtMock returns a member for a topic with one partition.
func memberAtMock(t *testing.T) (*member, *kfake.Cluster) {
	t.Helper()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "jobs"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.RequestRetries(0))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return newMember(&Options{Client: client, Clock: clock.Real(), Group: "workers", Topics: []string{"jobs"}}), cluster
}

// TestRouteWithStaleMetadata checks that routing stays incomplete while the broker's metadata lacks
// an assigned partition. The member must retry, because the coordinator sends an assignment only
// once.
func TestRouteWithStaleMetadata(t *testing.T) {
	m, _ := memberAtMock(t)
	a, err := m.metadata(t.Context(), anyBroker)
	if err != nil {
		t.Fatal(err)
	}
	id := a.Topics[0].TopicID
	for name, assigned := range map[string][]partition{
		"known":             {{id, 0}},
		"a new partition":   {{id, 0}, {id, 1}},
		"a recreated topic": {{[16]byte{1}, 0}},
	} {
		w := newWorker(Options{}, m)
		w.assigned, w.isRouted = assigned, true
		w.handleMetadata(a, nil)
		if w.isRouted != (name == "known") {
			t.Errorf("%s: routed: %v", name, w.isRouted)
		}
	}
}

func TestLeaveRetriesDuringCoordinatorChange(t *testing.T) {
	const failures = leaveTriesMin + 1
	m, cluster := memberAtMock(t)
	var requests atomic.Int32
	cluster.ControlKey(kmsg.ShareGroupHeartbeat.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		a := &kmsg.ShareGroupHeartbeatResponse{Version: r.GetVersion()}
		if requests.Add(1) <= failures {
			a.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		}
		return a, nil, true
	})
	m.epoch = 1
	if err := m.leave(t.Context()); err != nil || requests.Load() != failures+1 {
		t.Errorf("after %d tries: %v", requests.Load(), err)
	}
}

func TestPersistentTransientErrorIsLoggedOnce(t *testing.T) {
	var logged strings.Builder
	w := newWorker(Options{Log: &logged}, nil)
	for _, want := range []int{0, 0, 1, 1} {
		w.noteTrouble(fromMetadata, errUnassigned)
		w.noteTrouble(fromHeartbeats, errUnassigned)
		if strings.Count(logged.String(), errUnassigned.Error()) != want {
			t.Fatalf("after %v the worker logged %q", w.now, &logged)
		}
		w.now += transientGrace / 2
	}
}
