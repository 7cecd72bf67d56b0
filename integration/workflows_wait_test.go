package integration

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/timer/run"
)

func (q *flowQueue) testWait() {
	const route = "POST /queues/{}/runs/wait"
	wait := func(ids []string, wait string) (ended []string) {
		var got httpapi.RunList
		q.must(route, map[string]any{"ids": ids, "wait": wait}, &got)
		for _, r := range got.Runs {
			ended = append(ended, r.ID)
			if r.State != run.Terminated || string(r.Result) != string(jsonText(r.ID)) {
				q.t.Errorf("the wait has returned %+v", r)
			}
		}
		return ended
	}
	var ids []string
	for i := range 20 {
		ids = append(ids, fmt.Sprintf("run-%02d", i))
	}
	others := []string{"open", "absent"}
	q.change(httpapi.RunRequest{Op: run.OpStart, Workflow: "order"}, "open", run.Done)
	if ended := wait(slices.Concat(ids, others), "10ms"); ended != nil {
		q.t.Errorf("the runs %v have ended before their start", ended)
	}
	var ending sync.WaitGroup
	defer ending.Wait()
	ending.Go(func() {
		for _, id := range ids {
			q.change(httpapi.RunRequest{Op: run.OpStart, Workflow: "order"}, id, run.Done, run.Duplicate)
			q.change(httpapi.RunRequest{Op: run.OpTerminate, Reason: id}, id, run.Done, run.Ended)
		}
	})
	var all []string
	for rest := slices.Clone(ids); len(rest) > 0; {
		ended := wait(slices.Concat(rest, rest, others), "45s")
		if len(ended) == 0 {
			q.t.Fatalf("none of the runs %v has ended", rest)
		}
		all = append(all, ended...)
		rest = slices.DeleteFunc(rest, func(id string) bool { return slices.Contains(ended, id) })
	}
	slices.Sort(all)
	if !slices.Equal(all, ids) {
		q.t.Errorf("got the runs %v, want %v", all, ids)
	}
	for _, bad := range [][]string{nil, {""}, {strings.Repeat("x", 256)}, slices.Repeat(ids, 6)} {
		q.refuses(route, map[string]any{"ids": bad}, 400)
	}
}
