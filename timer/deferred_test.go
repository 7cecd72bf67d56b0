package timer

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// stageWith stages records with headers, in one batch.
func (w *fixture) stageWith(now UnixMs, records ...clientRecord) {
	w.t.Helper()
	p := plan()
	p.Now = now
	b, info, err := staging.Stage(nil, clientBatch(w.t, compression.None, records...), p)
	w.must(err)
	base, end, err := w.staging.Append(b, w.epoch)
	w.must(err)
	w.s.Fence(end, info.IDHashes)
	w.s.Staged(base, end, &info, now)
}

// More recurring or expired records are due at once than the window holds. The schedule must still
// reach their commands in the staging log.
func TestDeferredEntriesDoNotBlockTailing(t *testing.T) {
	for _, expire := range []bool{false, true} {
		t.Run(fmt.Sprint(expire), func(t *testing.T) {
			w := newFixture(t, Options{WindowMax: 16})
			w.onDeliver = func(staging.Delivered, string) {}
			var records []clientRecord
			for i := range 64 {
				headers := []batch.Header{tsHeader(testNow + 100), header(batch.HeaderScheduleEvery, "60000")}
				if expire {
					headers[1] = header(batch.HeaderScheduleExpireTs, fmt.Sprint(int64(testNow+101)))
				}
				records = append(records, clientRecord{Value: fmt.Sprint(i), Headers: headers})
			}
			w.stageWith(testNow, records...)
			w.idle()
			w.advance(100)
			if expire {
				w.advance(1000)
			}
			w.idle()
			if at := w.s.Applied().Staging; at != w.staging.End() {
				t.Errorf("applied the staging log to %d of %d", at, w.staging.End())
			}
			if n := w.s.Stats().Expired + int64(len(w.delivered())); n != 64 {
				t.Errorf("%d were delivered or have expired", n)
			}
		})
	}
}

// The clock steps back while an operator command fences a record. The window reset must not load
// the record again.
func TestAFencedRecordIsNotLoadedAgain(t *testing.T) {
	for _, op := range []staging.Op{staging.OpCancel, staging.OpMove} {
		t.Run(op.String(), func(t *testing.T) {
			w := newFixture(t, Options{})
			w.onDeliver = func(staging.Delivered, string) {}
			w.stage(3000)
			w.idle()
			e := w.dump()
			w.advance(3000)
			w.operate(staging.Command{Op: op, Key: e[0].Key, Due: testNow + 20_000})
			for w.runOnce() { // The record is deferred, because the command is not durable yet.
			}
			w.clock.Set((testNow + 1000).Time())
			for w.runOnce() {
			}
			w.idle()
			w.advance(2000)
			w.idle()
			if n := len(w.delivered()); n != 0 {
				t.Errorf("%d delivered at the old time", n)
			}
			w.advance(30_000)
			w.idle()
			want := 0
			if op == staging.OpMove {
				want = 1
			}
			if n := len(w.delivered()); n != want || w.s.Pending() != 0 {
				t.Errorf("%d delivered in all, %d pending", n, w.s.Pending())
			}
		})
	}
}

// A replacement from another partition arrives late, and is older than the record with its ID.
func TestNoDueRecordOvertakesAFencedOne(t *testing.T) {
	w := newFixture(t, Options{})
	w.onDeliver = func(staging.Delivered, string) {}
	for _, id := range []string{"open", "deposit", "close"} {
		w.stageWith(testNow, clientRecord{Value: id, Headers: []batch.Header{header(batch.HeaderScheduleID, id)}})
	}
	w.commit()
	for _, id := range []string{"open", "close"} {
		late := staging.Command{Op: staging.OpReplacedElsewhere, ID: []byte(id)}
		end, err := w.Command(staging.BuildCommands(testNow, []staging.Command{late}))
		w.must(err)
		w.s.Fence(end, []uint64{staging.HashID(late.ID)})
	}
	for w.runOnce() { // The commands are not durable yet.
	}
	w.idle()
	if got, want := w.values(), []string{"open", "deposit", "close"}; !slices.Equal(got, want) {
		t.Errorf("delivered %q, want %q", got, want)
	}
}

func TestADelayedRecordWaitsOnlyForAFencedOneThatMayStay(t *testing.T) {
	for name, test := range map[string]struct {
		lookup       entry.Position
		early, total []string
	}{
		"older lookup": {entry.Position{}, nil, []string{"open", "deposit"}},
		"newer lookup": {entry.Position{Epoch: 99}, []string{"deposit"}, []string{"deposit"}},
	} {
		w := newFixture(t, Options{})
		w.onDeliver = func(staging.Delivered, string) {}
		for _, id := range []string{"open", "deposit"} {
			headers := []batch.Header{header(batch.HeaderScheduleID, id), tsHeader(testNow + 100)}
			w.stageWith(testNow, clientRecord{Value: id, Headers: headers})
		}
		w.idle()
		late := []staging.Command{{Op: staging.OpReplacedElsewhere, ID: []byte("open")}}
		late[0].Key.Position = test.lookup
		end, err := w.Command(staging.BuildCommands(testNow, late))
		w.must(err)
		w.s.ExpectPropagation(end, late)
		w.s.Fence(end, []uint64{staging.HashID(late[0].ID)})
		w.clock.Set((testNow + 100).Time())
		for w.runOnce() { // The command is not durable yet.
		}
		if got := w.s.Stats().Delivered; got != int64(len(test.early)) {
			t.Errorf("%s: %d records are delivered before the command is applied, want %q", name, got, test.early)
		}
		w.idle()
		if got := w.values(); !slices.Equal(got, test.total) {
			t.Errorf("%s: delivered %q, want %q", name, got, test.total)
		}
	}
}

// After a delivery with the clock ahead, later deliveries inherit its timestamp. Expiry must use
// the clock and not that timestamp.
func TestExpiryUsesTheWallClock(t *testing.T) {
	w := newFixture(t, Options{})
	w.onDeliver = func(staging.Delivered, string) {}
	w.stage(3_600_000)
	w.idle()
	w.advance(3_600_000)
	w.idle()
	w.clock.Set(testNow.Time())
	w.stageWith(testNow, clientRecord{Value: "x", Headers: []batch.Header{
		tsHeader(testNow + 1000), header(batch.HeaderScheduleExpireTs, fmt.Sprint(int64(testNow+600_000))),
	}})
	w.idle()
	w.advance(1000)
	w.idle()
	if n := len(w.delivered()); n != 2 || w.s.Stats().Expired != 0 {
		t.Errorf("%d delivered, %d expired", n, w.s.Stats().Expired)
	}
}
