package timer

import (
	"errors"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func (w *fixture) stageWithID(id string, wait UnixMs) {
	p := plan()
	p.Now = w.s.wall()
	headers := []batch.Header{tsHeader(p.Now + wait), {Key: batch.HeaderScheduleID, Value: []byte(id)}}
	b, _, err := staging.Stage(nil, clientBatch(w.t, compression.None, clientRecord{Value: id, Headers: headers}), p)
	w.must(err)
	_, _, err = w.staging.Append(b, w.epoch)
	w.must(err)
}

func (w *fixture) listIDs(logStart, unfinished Offset) (ids []string, _ error) {
	_, err := w.s.ListIDs(logStart, unfinished, func(id []byte) error {
		ids = append(ids, string(id))
		return nil
	})
	slices.Sort(ids)
	return slices.Compact(ids), err
}

func TestAListingHasEveryIDThatALookupFinds(t *testing.T) {
	w := newFixture(t, Options{HasQueues: func() bool { return true }})
	if _, err := w.listIDs(0, staging.MaxOffset); !errors.Is(err, ErrUnlistable) {
		t.Errorf("before the floor is known, the error is %v", err)
	}
	w.s.BeginFloor()(Floor{})
	w.stageWithID("job", 0)
	w.stageWithID("pending", 60_000)
	w.operate(staging.Command{Op: staging.OpPin, ID: []byte("dead"), Key: entry.Key{Due: 1}})
	w.idle()
	w.stageWithID("uncommitted", 60_000)
	ids, err := w.listIDs(0, staging.MaxOffset)
	if want := []string{"dead", "job", "pending", "uncommitted"}; err != nil || !slices.Equal(ids, want) {
		t.Errorf("the listing has %v, %v; want %v", ids, err, want)
	}

	// Only remote storage has the job now, unless retention has passed it too.
	w.must(w.partitionLog.AdvanceStart(1))
	if ids, err := w.listIDs(0, staging.MaxOffset); !errors.Is(err, ErrUnlistable) || w.s.CanListIDs(0) {
		t.Errorf("with a remote job, the listing has %v, %v", ids, err)
	}
	if ids, err := w.listIDs(1, staging.MaxOffset); err != nil || slices.Contains(ids, "job") {
		t.Errorf("after retention, the listing has %v, %v", ids, err)
	}
	if ids, err := w.listIDs(1, 0); err != nil || !slices.Contains(ids, "job") {
		t.Errorf("while its batch is unfinished, the listing has %v, %v", ids, err)
	}
}
