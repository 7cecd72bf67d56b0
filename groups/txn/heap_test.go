package txn

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
)

// The estimates in package memory must match the real heap usage of transactional IDs.
func TestAccountFollowsTheHeap(t *testing.T) {
	for _, tt := range []struct {
		name                    string
		ids, topics, partitions int
	}{
		{"no transaction", 10_000, 0, 0},
		{"one partition", 5000, 1, 1},
		{"ten topics of hundred partitions", 200, 10, 100},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newHarness(t)
			w.o.OpenLog = func(int32) (coordinator.Log, error) { return &coordinatortest.DiscardLog{}, nil }
			c, err := Open(w.o)
			wantErr(t, err, nil)
			defer c.Close()
			<-c.Ready()
			coordinatortest.WantHeap(t, w.o.Memory, tt.ids, func(i int) {
				id, done := fmt.Sprint("producer-", i), make(chan Response, 1)
				c.Init(InitRequest{TransactionalID: id, Timeout: timeout, Expected: NoProducer},
					func(r Response) { done <- r })
				r := PartitionsRequest{TransactionalID: id, Producer: (<-done).Producer}
				for k := range tt.topics {
					topic := fmt.Sprint("topic-", k)
					for p := range tt.partitions {
						r.Partitions = append(r.Partitions, TopicPartition{topic, int32(p)})
					}
				}
				if len(r.Partitions) > 0 {
					added := make(chan error, 1)
					c.AddPartitions(r, func(err error) { added <- err })
					wantErr(t, <-added, nil)
				}
			})
		})
	}
}
