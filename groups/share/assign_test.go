package share

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
)

type eightPartitions struct{ oneTopic }

func (eightPartitions) Topic(string) (assignor.Topic, bool) {
	return assignor.Topic{Partitions: 8}, true
}

// The partitions of members that miss heartbeats are reassigned long before their sessions time
// out.
func TestOverdueMembersPartitionsAreReassigned(t *testing.T) {
	g, epochs, has := NewGroup("g"), map[int]int32{}, map[int]int{}
	beat := func(at time.Duration, members ...int) {
		t.Helper()
		for _, i := range members {
			r := HeartbeatRequest{MemberID: fmt.Sprint(i), MemberEpoch: epochs[i]}
			if r.MemberEpoch == JoinEpoch {
				r.TopicNames = []string{"t"}
			}
			a := g.Heartbeat(consumer.Moment{Now: time.Time{}.Add(at), Topics: eightPartitions{}}, DefaultOptions(), &r)
			epochs[i] = a.MemberEpoch
			if a.Err != nil {
				t.Fatal(a.Err)
			} else if a.HasAssignment {
				has[i] = a.Assignment.Count()
			}
		}
	}
	beat(0, 3, 2, 1, 0)
	for _, step := range []struct {
		at      time.Duration
		members []int
		want    int
	}{
		{10 * time.Second, []int{0}, 4},
		{11 * time.Second, []int{0}, 8},
		{12 * time.Second, []int{1, 2, 3, 0}, 8},
	} {
		beat(step.at, step.members...)
		if has[0] != step.want || g.Size() != 4 {
			t.Errorf("after %v a member of %d has %d partitions, want %d", step.at, g.Size(), has[0], step.want)
		}
	}
}
