package httpapi_test

import (
	"context"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// lateArrival accepts a record while the cutoff of a prefix is stored.
type lateArrival struct {
	*apitest.Schedules
	cancelled []string
}

func (s *lateArrival) CancelID(_ context.Context, o pending.IDCancellation) (bool, error) {
	s.cancelled = append(s.cancelled, string(o.ID))
	if o.IsPrefix {
		s.Add(pending.Record{Topic: "orders", Position: entry.Position{Epoch: 3, Offset: 9}, State: "pending", ID: "id-late"})
	}
	return true, nil
}

// An extra run of the late record can lie beyond the prefix's cutoff, and only a cancellation of its ID reaches that.
func TestARecordThatArrivesDuringACancellationByPrefixEndsWithItsJobs(t *testing.T) {
	x := newNode(t, 2, false)
	s := &lateArrival{Schedules: x.schedules}
	x.backends.Schedules = s
	x.api.Open(x.backends)
	var got httpapi.BulkResponse
	x.mustSucceed("POST", "/v1/schedules/cancel", `{"topic":"orders","id_prefix":"id-"}`, &got)
	if got.Matched != 3 || got.Done != 3 || !slices.Equal(s.cancelled, []string{"id-", "id-late"}) {
		t.Errorf("the response is %+v, after cancellations of %q", got, s.cancelled)
	}
}

// endlessCount has more jobs than a request can read.
type endlessCount struct{ httpapi.Shares }

func (endlessCount) CancelJobs(context.Context, queues.JobCancellation) ([]queues.GroupCancelled, error) {
	return nil, context.DeadlineExceeded
}

func TestACancellationByPrefixSucceedsWithoutItsCount(t *testing.T) {
	x := newNode(t, 2, false)
	x.backends.Shares = endlessCount{x.backends.Shares}
	x.api.Open(x.backends)
	var got httpapi.BulkResponse
	x.mustSucceed("POST", "/v1/schedules/cancel", `{"topic":"orders","id_prefix":"id-"}`, &got)
	if got.Done != 2 || got.Jobs != nil || got.JobsUncounted == "" {
		t.Errorf("the response is %+v", got)
	}
}
