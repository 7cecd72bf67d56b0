package replication

import (
	"errors"
	"maps"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func TestPartitionsAreLimitedForEachUser(t *testing.T) {
	n := startNode(t)
	reopen := func() {
		err := n.Manager.Close()
		if err == nil {
			n.Manager, err = Open(Options{
				DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true,
				IsSuperUser: func(principal string) bool { return principal == "User:admin" },
			})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	want := func(err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	spec := func(creator, name string, partitions int32) TopicSpec {
		return TopicSpec{Name: name, Partitions: partitions, ReplicationFactor: -1, Creator: creator}
	}
	create := func(s TopicSpec) error { return n.CreateTopics([]TopicSpec{s}, false)[0].Err }
	grow := func(creator, name string, to int32) error {
		more := GrowSpec{ID: n.Image().Topic(name).ID, Partitions: to, Creator: creator}
		_, err := n.AddPartitions(t.Context(), more, false)
		return err
	}
	reopen()
	want(create(spec("User:a", "early", 2)), nil)
	if !n.keepsOwner(staging.Owner{Principal: "User:a"}) {
		t.Error("a single node without quotas forgets the owner of a recurring record")
	}
	want(n.ChangeQuotas(metadata.SetQuotas{
		Entity: map[string]*string{metadata.QuotaUser: nil}, Set: map[string]*float64{metadata.QuotaPartitions: new(4.0)},
	}, false), nil)

	both := n.CreateTopics([]TopicSpec{spec("User:a", "one", 1), spec("User:a", "two", 2)}, false)
	want(both[0].Err, nil)
	want(both[1].Err, ErrTooManyPartitions)
	want(create(spec("User:b", "other", 4)), nil)
	want(create(spec("User:admin", "shared", 5)), nil)
	want(grow("User:a", "shared", 7), ErrTooManyPartitions)
	want(grow("User:a", "shared", 6), nil)
	reopen()
	want(create(spec("User:a", "two", 1)), ErrTooManyPartitions)
	want(n.DeleteTopic(n.Image().Topic("shared").ID), nil)
	want(create(spec("User:a", "two", 1)), nil)
	if got := n.Image().PartitionsByCreator(); !maps.Equal(got, map[string]int64{"User:a": 4, "User:b": 4}) {
		t.Errorf("the partitions are %v", got)
	}
}
