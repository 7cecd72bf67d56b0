package api_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestDescribeTopicPartitionsPagination follows the cursor like Kafka's admin client, and expects
// every partition once, in order.
func TestDescribeTopicPartitionsPagination(t *testing.T) {
	b := newFixture(t)
	b.topic("b", 3)
	b.topic("a", 2)
	b.topic("c", 1)
	for _, limit := range []int32{-1, 1, 2, 3, 5, 100} {
		for _, requested := range [][]string{nil, {"c", "b", "a"}} {
			r := kmsg.NewPtrDescribeTopicPartitionsRequest()
			r.ResponsePartitionLimit = limit
			for _, name := range requested {
				r.Topics = append(r.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
			}
			var got []string
			for range 10 {
				out := b.do(r).(*kmsg.DescribeTopicPartitionsResponse)
				in := 0
				for _, topic := range out.Topics {
					for _, p := range topic.Partitions {
						if p.EligibleLeaderReplicas == nil || p.LastKnownELR == nil {
							t.Error("a list of replicas is null, which Java cannot read")
						}
						got = append(got, fmt.Sprint(*topic.Topic, p.Partition))
						in++
					}
				}
				if in == 0 || in > max(int(limit), 1) {
					t.Fatalf("a page has %d partitions, the limit is %d", in, limit)
				}
				if out.NextCursor == nil {
					break
				}
				r.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{
					Topic: out.NextCursor.Topic, Partition: out.NextCursor.Partition,
				}
			}
			if want := []string{"a0", "a1", "b0", "b1", "b2", "c0"}; !slices.Equal(got, want) {
				t.Errorf("limit %d, topics %v: %v, want %v", limit, requested, got, want)
			}
		}
	}
}

func TestDescribeTopicPartitionsRefuses(t *testing.T) {
	b := newFixture(t)
	b.topic("a", 2)
	for _, c := range []struct {
		requested string
		cursor    *kmsg.DescribeTopicPartitionsRequestCursor
		want      int16
	}{
		{"no", nil, kerr.UnknownTopicOrPartition.Code},
		{"a", &kmsg.DescribeTopicPartitionsRequestCursor{Topic: "a", Partition: -1}, kerr.InvalidRequest.Code},
		{"a", &kmsg.DescribeTopicPartitionsRequestCursor{Topic: "b"}, kerr.InvalidRequest.Code},
	} {
		r := kmsg.NewPtrDescribeTopicPartitionsRequest()
		r.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: c.requested}}
		r.Cursor = c.cursor
		out := b.do(r).(*kmsg.DescribeTopicPartitionsResponse)
		if len(out.Topics) != 1 || out.Topics[0].ErrorCode != c.want {
			t.Errorf("%s from %v: %+v, want code %d", c.requested, c.cursor, out.Topics, c.want)
		}
	}
}
