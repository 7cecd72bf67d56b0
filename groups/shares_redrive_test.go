package groups

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/log/batch"
)

func (w *harness) changeRedrives(c deadletter.Change) *response[error] {
	r := coordinatortest.NewResponse[error](w.T)
	w.C.ChangeRedrives("g", "orders", ordersAt(0), &c, 0, func(_ deadletter.Progress, err error) { r.Reply(err) })
	return r
}

// TestConcurrentRedriveChanges also stores more metadata than a client may commit.
func TestConcurrentRedriveChanges(t *testing.T) {
	withShareHarness(t, nil, func(w *shareHarness) {
		w.shares("a", 0, "orders")
		var sparse []deadletter.Offsets
		for i := range batch.Offset(3000) {
			sparse = append(sparse, deadletter.Range(10+2*i, 11+2*i))
		}
		w.log.Hold()
		first := w.changeRedrives(deadletter.Change{Done: deadletter.Union(sparse...)})
		second := w.changeRedrives(deadletter.Change{Drop: deadletter.Range(3, 4)})
		wantErr(w.T, w.changeRedrives(deadletter.Change{Drop: deadletter.Range(10, 11)}).Get(), deadletter.ErrDone)
		first.WantParked()
		second.WantParked()
		w.log.Heal()
		wantErr(w.T, first.Get(), nil)
		wantErr(w.T, second.Get(), nil)
		w.Restart()
		for id, want := range map[TopicID]deadletter.Offsets{
			TopicID(ordersAt(0).Topic): deadletter.Union(append(sparse, deadletter.Range(3, 4))...),
			{0xff}:                     {}, // a new topic with the same name
		} {
			all, err := w.C.Redrives("g", "orders", id)
			if err != nil || fmt.Sprint(all[0].Done) != fmt.Sprint(want) {
				t.Errorf("topic %x: %.80v, %v", id, fmt.Sprint(all), err)
			}
		}
	})
}

// truncatedAt has truncated every partition to an offset, at the time 1.
type truncatedAt struct{ end *batch.Offset }

func (t truncatedAt) CommitTime(batch.UnixMs) batch.UnixMs {
	if *t.end < 0 {
		return 0
	}
	return 2
}

func (t truncatedAt) ResumeOffset(_ string, _ int32, committed batch.Offset, at batch.UnixMs) batch.Offset {
	if *t.end < 0 || at > 1 {
		return committed
	}
	return min(committed, *t.end)
}

func TestARedriveSkipsNoDeadLetterThatReusesALostOffset(t *testing.T) {
	end := batch.Offset(-1)
	truncate := func(o *Options) { o.Truncations = func() Truncations { return truncatedAt{&end} } }
	withShareHarness(t, truncate, func(w *shareHarness) {
		w.shares("a", 0, "orders")
		done := deadletter.Union(deadletter.Range(0, 8), deadletter.Range(12, 14))
		wantErr(w.T, w.changeRedrives(deadletter.Change{Done: done}).Get(), nil)
		end = 5
		wantErr(w.T, w.changeRedrives(deadletter.Change{Drop: deadletter.Range(6, 7)}).Get(), nil)
		w.Restart()
		all, err := w.C.Redrives("g", "orders", TopicID(ordersAt(0).Topic))
		if want := deadletter.Union(deadletter.Range(0, 5), deadletter.Range(6, 7)); err != nil ||
			fmt.Sprint(all[0].Done) != fmt.Sprint(want) {
			t.Errorf("the progress is %v, want %v: %v", all, want, err)
		}
	})
}

func TestProgressThatIsLongerThanAKafkaStringSurvivesARestart(t *testing.T) {
	withShareHarness(t, nil, func(w *shareHarness) {
		w.shares("a", 0, "orders")
		var sparse []deadletter.Offsets
		for i := range batch.Offset(30_000) {
			sparse = append(sparse, deadletter.Range(10+2*i, 11+2*i))
		}
		done := deadletter.Union(sparse...)
		wantErr(w.T, w.changeRedrives(deadletter.Change{Done: done}).Get(), nil)
		w.Restart()
		all, err := w.C.Redrives("g", "orders", TopicID(ordersAt(0).Topic))
		if err != nil || fmt.Sprint(all[0].Done) != fmt.Sprint(done) {
			t.Errorf("%.80v, %v", fmt.Sprint(all), err)
		}
	})
}
