package server

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/groups/queues"
)

func TestAFullDiskNamesItsDeadJobs(t *testing.T) {
	largest := []queues.LetterSpace{{Topic: "dlq.mails", Groups: `group "mails"`, Bytes: 900 << 20}}
	r := condition.Space{Free: 1 << 20, Total: 1 << 30, DeadJobs: deadJobsText(largest)}.Reading()
	if !strings.HasSuffix(r.Summary, `in dlq.mails (group "mails")`) || !strings.Contains(r.Remedy, "redrive or drop") {
		t.Errorf("got %+v", r)
	}
}
