package replication

import (
	"context"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/recordid"
)

// emptyRemote stands for other Raft groups that have no IDs.
type emptyRemote struct{ partition.RemotePartitions }

func (emptyRemote) ForgetDirectory() {}

func (emptyRemote) ResetDirectories(context.Context) error { return nil }

func (emptyRemote) Exists() bool { return true }

func (emptyRemote) Lookup(context.Context, *recordid.Lookup) ([]*recordid.LookupResult, error) {
	return nil, nil
}

func TestPipelinedWorkIsCountedOnce(t *testing.T) {
	f := startOverlapping(t, 2)
	partition.NewProbe(f.parts[0]).Siblings().SetRemote(emptyRemote{})
	for id, isPipelined := range map[string]bool{"a": false, "b": true} {
		o := partition.AppendOptions{Origin: f.origin, Pipeline: isPipelined}
		ack, err := f.parts[0].Append(t.Context(), f.withIDs(id), o)
		if err != nil {
			t.Fatal(err)
		}
		<-ack.Done()
		if first, second := f.origin.TakeWork(), f.origin.TakeWork(); first > 0 != isPipelined || second != 0 {
			t.Errorf("pipelined %v: the work is %v, and then %v", isPipelined, first, second)
		}
	}
}

func TestALaggingIndexStartsTheDeferredCommit(t *testing.T) {
	n := startNode(t)
	p, origin := n.partitionsOf(n.topic)[0], partition.NewOrigin()
	send := func(count int, overlap bool) {
		b := n.batch(-1, 0, slices.Repeat([]rec{{"", new(1000)}}, count)...)
		if _, err := p.Append(t.Context(), b, partition.AppendOptions{Origin: origin, Overlap: overlap}); err != nil {
			t.Fatal(err)
		}
	}
	send(1, true)
	send(1, false)
	if !partition.NewProbe(p).DefersCommit(origin) {
		t.Error("the commit was started although the index keeps up")
	}
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	for i := 0; i < 20 && !p.Schedule().IsIndexBehind(); i++ {
		send(10_000, true)
	}
	send(1, false)
	if partition.NewProbe(p).DefersCommit(origin) {
		t.Error("the commit is still deferred")
	}
}
