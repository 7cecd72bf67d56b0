package api

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDescriptionOfACommandIsBounded(t *testing.T) {
	r := &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic:      strings.Repeat("t", 1000),
		Partitions: make([]kmsg.AlterPartitionAssignmentsRequestTopicPartition, 10_000),
	}}}
	if text := describeCommand(r); len(text) > 256<<10 || !strings.HasSuffix(text, ", and more") {
		t.Errorf("the description has %d bytes, and ends with %q", len(text), text[len(text)-20:])
	}
}
