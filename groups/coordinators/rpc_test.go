package coordinators

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/groups/txn"
)

func TestTransactionRequestsOfOtherBrokersAreChecked(t *testing.T) {
	for i, err := range []error{
		markerMethod.CheckRequest(&markerRequest{Marker: txn.Marker{Producer: txn.Producer{ID: -1}}}),
		markerMethod.CheckRequest(&markerRequest{Marker: txn.Marker{Producer: txn.Producer{Epoch: -1}}}),
		enterMethod.CheckRequest(&enterRequest{Partitions: []txn.TopicPartition{{Topic: "t", Partition: -1}}}),
		enterMethod.CheckRequest(&enterRequest{Partitions: []txn.TopicPartition{{Topic: strings.Repeat("t", 1<<16)}}}),
	} {
		if err == nil {
			t.Errorf("case %d is accepted", i)
		}
	}
}
