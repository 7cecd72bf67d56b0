package share

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
)

type namedTopic struct{ eightPartitions }

func (namedTopic) Name(assignor.TopicID) (string, bool) { return "t", true }

// A subscription needs only Describe, so it must not lead to a start offset or hold retention.
func TestASubscriptionCountsOnlyWithRead(t *testing.T) {
	g, loaded := NewGroup("g"), NewGroup("g")
	r := HeartbeatRequest{MemberID: "m", TopicNames: []string{"t"}}
	for _, mayRead := range []bool{false, true, false} {
		r.MayRead = func(string) bool { return mayRead }
		a := g.Heartbeat(consumer.Moment{Topics: namedTopic{}}, DefaultOptions(), &r)
		if a.Err != nil {
			t.Fatal(a.Err)
		}
		r.MemberEpoch, r.TopicNames = a.MemberEpoch, nil
		records, _ := g.Save()
		for _, record := range records {
			if err := loaded.Replay(record.Key, record.Value); err != nil {
				t.Fatal(err)
			}
		}
		for name, one := range map[string]*Group{"coordinator": g, "next coordinator": loaded} {
			grant := one.claim(Claim{}, namedTopic{}, func() Token { return 1 }, false)
			if (grant.Verdict == Granted) != mayRead || slices.Contains(one.Subscribed(), "t") != mayRead {
				t.Errorf("Read is %v: the %s gives %+v, and lists %q", mayRead, name, grant, one.Subscribed())
			}
		}
	}
}
