package runs

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runload"
)

// A job that is accepted before its commit is stored would leave the run to the sweep.
func TestUnstoredCommitKeepsItsJob(t *testing.T) {
	harness.Parallel(t)
	q := newQueue(t, 1, 0, func(o *runload.Options) { o.HasFaults = false })
	s := q.cluster.Brokers[0]
	q.Must("start a run", func() error {
		_, err := q.Change(s.HTTPAddr(), object{"op": "start", "id": "a", "workflow": "order"})
		return err
	})
	var got struct{ Jobs []runload.Job }
	q.Must("receive its job", func() error {
		err := q.Call(t.Context(), s.HTTPAddr(), "POST /shares/{}/receive", object{"runs": true, "wait": "1s"}, &got)
		if err == nil && len(got.Jobs) == 0 {
			return errors.New("there is none")
		}
		return err
	})
	j := got.Jobs[0]
	for _, c := range []struct {
		afterMs int64
		want    string
	}{{1 << 42, "invalid"}, {1, "done"}} {
		timers := []object{{"call": "sleep", "name": "nap", "after_ms": c.afterMs}}
		commit := object{"receipt": j.Receipt, "id": "a", "revision": j.Run.Revision, "suspend": object{"timers": timers}}
		var stored runload.Results
		err := q.Call(t.Context(), s.HTTPAddr(), "POST /shares/{}/commit", object{"commits": []object{commit}}, &stored)
		if err != nil || stored.Results[0].Result != c.want {
			t.Fatalf("a sleep of %d ms has got %+v, %v; want %s", c.afterMs, stored, err, c.want)
		}
	}
}
