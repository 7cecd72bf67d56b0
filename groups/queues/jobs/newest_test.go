package jobs

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

func retrying(offset batch.Offset, at clock.UnixMs) *Job {
	return &Job{Topic: "a", State: ledger.JobWaiting, Offset: offset, FailedAt: at}
}

func TestFailuresWithoutATimeComeFirst(t *testing.T) {
	var a retriesResponse
	for offset, at := range []clock.UnixMs{0, 20, 0, 10} {
		a.Jobs = append(a.Jobs, listedJob{Job: retrying(batch.Offset(offset), at).Job})
	}
	var r retries
	r.merge(&queues.Partition{Topic: "a"}, &a, room{9, pageBytesMax, scanBytesMax})
	var offsets []batch.Offset
	for _, j := range r.jobs {
		offsets = append(offsets, j.Offset)
		// A leader that disagreed with the cursor would repeat or skip the job.
		var at newestCursor
		at.pass(j.failureKey())
		at, err := parseNewestCursor(at.String())
		if key := (&retriesRequest{Topic: "a"}).keyOf(&j.Job); err != nil || *at.Retry != key {
			t.Errorf("the cursor has %+v, %v; the leader has %+v", at.Retry, err, key)
		}
	}
	if want := []batch.Offset{2, 0, 1, 3}; !slices.Equal(offsets, want) {
		t.Errorf("the order is %v, want %v", offsets, want)
	}
}

func TestUnsortedPagesHideOnlyTheRetriesThatWereListed(t *testing.T) {
	var at newestCursor
	for _, j := range []*Job{retrying(1, 0), retrying(2, 30), retrying(4, 20)} {
		at.pass(j.failureKey())
	}
	for j, want := range map[*Job]bool{
		retrying(2, 30): true, retrying(4, 20): true,
		retrying(3, 20): false, retrying(5, 10): false, // after the cursor
		retrying(6, 40): false, retrying(7, 0): false, // since the first page
	} {
		if at.hasPassed(j) != want {
			t.Errorf("offset %d: want %t", j.Offset, want)
		}
	}
}
