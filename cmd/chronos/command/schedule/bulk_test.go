package schedule

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

func TestAnIncompleteCancellationIsNoSuccess(t *testing.T) {
	for _, test := range []struct {
		jobs         httpapi.CancelledJobs
		fails, warns bool
	}{
		{httpapi.CancelledJobs{Dropped: 1}, false, false},
		{httpapi.CancelledJobs{Dropped: 1, Incomplete: "no leader"}, true, false},
		{httpapi.CancelledJobs{Unsearched: 1}, true, false},
		{httpapi.CancelledJobs{Incomplete: "older version", Upgrading: true}, false, true},
	} {
		var warnings strings.Builder
		if err := checkComplete(&warnings, &test.jobs); (err != nil) != test.fails || (warnings.Len() > 0) != test.warns {
			t.Errorf("%+v: the error is %v, and the warning %q", test.jobs, err, warnings.String())
		}
	}
	if err := newScheduleTranscript(t).run(strings.Fields("cancel -t orders --id missed -o json")...); err == nil {
		t.Error("the command has succeeded")
	}
}
