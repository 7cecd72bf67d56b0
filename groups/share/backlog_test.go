package share

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
)

type wideTopic struct {
	oneTopic
	partitions int32
}

func (w wideTopic) Topic(name string) (assignor.Topic, bool) {
	return assignor.Topic{Partitions: w.partitions}, name == "t"
}

// heartbeatAll has the first members join or send a heartbeat, and returns their partitions.
func heartbeatAll(t *testing.T, g *Group, topics consumer.Topics, members int) [][]Partition {
	t.Helper()
	all := make([][]Partition, members)
	for i := range 2 * members {
		r := HeartbeatRequest{MemberID: fmt.Sprint(i % members), TopicNames: []string{"t"}}
		response := g.Heartbeat(consumer.Moment{Topics: topics}, DefaultOptions(), &r)
		if response.Err != nil {
			t.Fatal(response.Err)
		}
		all[i%members] = partitionsIn(response.Assignment)
	}
	return all
}

func TestIdleMembersFollowTheBacklogAndLoseNothing(t *testing.T) {
	g, topics := NewGroup("g"), wideTopic{partitions: 8}
	before := heartbeatAll(t, g, topics, 8)
	check := func(step string, gained ...Partition) {
		t.Helper()
		after := heartbeatAll(t, g, topics, 8)
		for i := range after {
			want := slices.Concat(before[i], gained)
			slices.SortFunc(want, Partition.Compare)
			if want = slices.Compact(want); !slices.Equal(after[i], want) {
				t.Fatalf("%s: member %d has %v, want %v", step, i, after[i], want)
			}
		}
		before = after
	}
	everywhere := map[Partition]int64{}
	for index := range topics.partitions {
		everywhere[Partition{Index: index}] = 10 * int64(index/4) // Half of the backlogs have just begun.
	}
	g.AssignIdle(topics, everywhere)
	check("a backlog in all partitions")
	for index := range topics.partitions {
		g.AssignIdle(topics, map[Partition]int64{{Index: index}: 10})
		check("a backlog in one partition", Partition{Index: index})
	}
	records, _ := g.Save()
	g = NewGroup("g")
	for _, r := range records {
		if err := g.Replay(r.Key, r.Value); err != nil {
			t.Fatal(err)
		}
	}
	g.Loaded(time.Time{}, DefaultOptions())
	check("a new coordinator")
	heartbeatAll(t, g, topics, 9)
	check("a new member")

	other := HeartbeatRequest{MemberID: "0", TopicNames: []string{"other"}}
	for range 2 {
		if got := g.Heartbeat(consumer.Moment{Topics: topics}, DefaultOptions(), &other); got.Assignment.Count() > 0 {
			t.Errorf("a member that has unsubscribed has %v", got.Assignment)
		}
		g.AssignIdle(topics, everywhere)
	}
}

func TestExtraPartitionsAreBounded(t *testing.T) {
	g, topics := NewGroup("g"), wideTopic{partitions: 4 * extrasMax}
	regular := heartbeatAll(t, g, topics, 8)[7]
	var held []Partition
	for index := range topics.partitions {
		hot := Partition{Index: index}
		if held == nil && !slices.Contains(regular, hot) {
			held = append(held, hot)
			g.partition(hot).State = NewState(1, Span{Phase: Acquired, Count: 1})
		}
		g.AssignIdle(topics, map[Partition]int64{hot: 1})
		has := heartbeatAll(t, g, topics, 8)[7]
		for _, p := range slices.Concat(regular, held, []Partition{hot}) {
			if !slices.Contains(has, p) {
				t.Fatalf("with a backlog in partition %d the member lacks partition %d", index, p.Index)
			}
		}
		if len(has) > len(regular)+extrasMax {
			t.Fatalf("the member has %d partitions, of which %d are regular", len(has), len(regular))
		}
	}
}
