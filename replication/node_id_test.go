package replication

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

func TestDataOfAnotherNodeIsRefused(t *testing.T) {
	n := startNode(t)
	if err := n.Manager.Close(); err != nil {
		t.Fatal(err)
	}
	o := Options{DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, NodeID: 7}
	if m, err := Open(o); !errors.Is(err, ErrOtherNode) {
		t.Fatalf("open under another node id = %v, %v; want ErrOtherNode", m, err)
	}
	n.open()
}

// TestNodeZeroIsANodeLikeAnyOther checks that node ID 0 never means unset, on disk or in the
// options.
func TestNodeZeroIsANodeLikeAnyOther(t *testing.T) {
	for _, made := range []int32{0, 1} {
		o := Options{DataDir: "/data", FS: vfs.NewCrash(1), Manual: true, NodeID: made}
		m, err := Open(o)
		if err != nil {
			t.Fatal(err)
		}
		topic, err := m.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
		if err != nil {
			t.Fatal(err)
		}
		if p := topic.Partitions[0]; p.Leader != made || !slices.Equal(p.Replicas, []int32{made}) {
			t.Errorf("node %d makes a partition led by %d, on %v", made, p.Leader, p.Replicas)
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		o.NodeID = 1 - made
		advice := fmt.Sprintf("start with --node-id %d", made)
		if _, err := Open(o); !errors.Is(err, ErrOtherNode) || !strings.Contains(err.Error(), advice) {
			t.Errorf("node %d opens data of node %d: %v; want %q", o.NodeID, made, err, advice)
		}
		o.NodeID = made
		m, err = Open(o)
		if err != nil {
			t.Fatal(err)
		}
		if epoch := m.Image().Topic("t").Partitions[0].LeaderEpoch; epoch != 1 {
			t.Errorf("node %d: the leader epoch is %d after a restart; want 1", made, epoch)
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
