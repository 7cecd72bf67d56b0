package coordinators

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/groups/txn"
)

func TestTransactionRequestsOfOtherBrokersAreChecked(t *testing.T) {
	for i, err := range []error{
		markerVerb.CheckQuestion(&markerCall{Marker: txn.Marker{Producer: txn.Producer{ID: -1}}}),
		markerVerb.CheckQuestion(&markerCall{Marker: txn.Marker{Producer: txn.Producer{Epoch: -1}}}),
		enterVerb.CheckQuestion(&enterCall{Partitions: []txn.TopicPartition{{Topic: "t", Partition: -1}}}),
		enterVerb.CheckQuestion(&enterCall{Partitions: []txn.TopicPartition{{Topic: strings.Repeat("t", 1<<16)}}}),
	} {
		if err == nil {
			t.Errorf("case %d is accepted", i)
		}
	}
}
