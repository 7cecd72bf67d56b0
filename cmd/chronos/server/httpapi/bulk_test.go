package httpapi_test

import (
	"context"
	"net/http"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// overtaken lets another record take the place of the first one that a command names.
type overtaken struct {
	*apitest.Schedules
	by    entry.Position
	named []entry.Position
}

func (s *overtaken) Execute(ctx context.Context, o pending.Command) (pending.Result, error) {
	s.named = append(s.named, o.Position)
	if len(s.named) == 1 {
		removal := o
		removal.Op = pending.Cancel
		if _, err := s.Schedules.Execute(ctx, removal); err != nil {
			return pending.Result{}, err
		}
		s.Add(pending.Record{Topic: "orders", Position: s.by, State: "pending", ID: "series"})
		return pending.Result{Reason: pending.ReasonNotPending}, nil
	}
	return s.Schedules.Execute(ctx, o)
}

func TestAMoveByIDFollowsAnEditButNotTheNextRun(t *testing.T) {
	old, edit := entry.Position{Epoch: 3, Offset: 8}, entry.Position{Epoch: 3, Offset: 9}
	for by, want := range map[entry.Position][]entry.Position{
		edit:                                 {old, edit},
		{Epoch: 3, Offset: 8, Occurrence: 1}: {old},
	} {
		x := newNode(t, 0, false)
		s := &overtaken{Schedules: x.schedules, by: by}
		s.Add(pending.Record{Topic: "orders", Position: old, State: "pending", ID: "series"})
		x.backends.Schedules = s
		x.api.Open(x.backends)
		body := `{"topic":"orders","id":"series","in":"1h"}`
		if by == edit {
			var got httpapi.BulkResponse
			x.mustSucceed("POST", "/v1/schedules/move", body, &got)
			if got.Done != 1 || got.NotPending != 0 {
				t.Errorf("the response is %+v", got)
			}
		} else if p := x.mustFail(request("POST", "/v1/schedules/move", body)); p.Status != http.StatusConflict {
			t.Errorf("the problem is %+v", p)
		}
		if !slices.Equal(s.named, want) {
			t.Errorf("the move names %v, want %v", s.named, want)
		}
	}
}
