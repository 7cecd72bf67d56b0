package runs

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/runload"
	"github.com/chronosdb/chronosdb/integration/support/runoracle"
)

// TestLargeDataReachesItsHome has data that would exceed the limit of a value if a broker escaped it
// for HTML on the way to the run's home.
func TestLargeDataReachesItsHome(t *testing.T) {
	const dataBytes = 700_000
	text := strings.Repeat("<&", dataBytes/2)
	q := newQueue(t, 3, 0, func(*runload.Options) {})
	producer, err := q.Producer()
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	// A run has one home, so at least two of the three ways to it need forwarding. Deleting it frees its ID.
	start := &runoracle.Request{Op: "start", ID: "large", Data: `"` + text + `"`}
	check := func(way string) {
		for _, s := range q.cluster.Brokers {
			var r *runoracle.Run
			q.Must("read the run", func() (err error) {
				r, err = q.Read(s.HTTPAddr(), start.ID)
				return err
			})
			var got string
			if v := r.Find("data", ""); v == nil || json.Unmarshal(v.Data, &got) != nil || got != text {
				t.Fatalf("after a start %s, the run is %q with %d bytes of data", way, r.State, len(got))
			}
		}
		for _, op := range []string{"terminate", "delete"} {
			q.Must(op, func() error {
				_, err := q.Change(q.cluster.Brokers[0].HTTPAddr(), object{"op": op, "id": start.ID})
				return err
			})
		}
		if r, err := q.Read(q.cluster.Brokers[0].HTTPAddr(), start.ID); err == nil && r.State != "" {
			t.Fatalf("the deleted run is %s", r.State)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for partition := range int32(partitions) {
		if err := producer.ProduceSync(ctx, runload.RecordOf(start, partition)).FirstErr(); err != nil {
			t.Fatal(err)
		}
		check(fmt.Sprint("in partition ", partition))
	}
	for i, s := range q.cluster.Brokers {
		q.Must("start the run", func() error {
			_, err := q.Change(s.HTTPAddr(), runload.RequestOf(start))
			return err
		})
		check(fmt.Sprint("at broker ", i+1))
	}
}
