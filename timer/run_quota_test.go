package timer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A throttled owner's record skips runs, and the other records of the partition keep theirs. The stored command
// decides, so a crash or a lost index changes no run, and charges none twice.
func TestRunsAreChargedToTheirOwner(t *testing.T) {
	const period UnixMs = 1000
	slow, fast := staging.Owner{Principal: "User:slow", ClientID: "app"}, staging.Owner{Principal: "User:fast"}
	for _, upset := range []string{"nothing", "restart", "crash", "lost index", "full disk"} {
		charged := map[staging.Owner]int{}
		b := &burst{fixture: newFixture(t, Options{
			MaxBatchBytes: func() int { return 1 },
			ChargeRun: func(owner staging.Owner, bytes int) time.Duration {
				charged[owner]++
				if bytes < 500 {
					t.Errorf("a run of 500 bytes is charged with %d", bytes)
				}
				return map[staging.Owner]time.Duration{slow: 2500 * time.Millisecond}[owner]
			},
		})}
		for value, owner := range map[string]staging.Owner{"slow": slow, "fast": fast, "none": {}} {
			p := plan()
			p.Owner = owner
			staged, _, err := staging.Stage(nil, clientBatch(t, compression.None, clientRecord{
				Key: strings.Repeat("k", 500), Value: value, Headers: []batch.Header{
					header(batch.HeaderScheduleEvery, fmt.Sprint(period)), header(batch.HeaderScheduleCount, "4"),
				},
			}), p)
			b.must(err)
			_, _, err = b.staging.Append(staged, b.epoch)
			b.must(err)
		}
		for i := range 12 {
			b.advance(period)
			if upset == "full disk" && i == 3 {
				b.commandErr = log.ErrNoSpace
				b.idle()
				b.advance(retryBackoff.Min)
			}
			b.idle()
			switch upset {
			case "restart":
				b.restart()
			case "lost index":
				b.must(b.index.Drop(5))
				b.must(b.index.Flush())
				fallthrough
			case "crash":
				b.crash(0, rand.New(rand.NewPCG(1, 2)))
			}
		}
		b.read()
		onTime := []UnixMs{1000, 2000, 3000, 4000}
		if !slices.Equal(b.runs["slow"], []UnixMs{1000, 4000, 7000, 10_000}) || !slices.Equal(b.runs["fast"], onTime) ||
			!slices.Equal(b.runs["none"], onTime) {
			t.Errorf("%s: the runs are %v", upset, b.runs)
		}
		if len(charged) != 2 || charged[slow] != 3 || charged[fast] != 3 {
			t.Errorf("%s: got the charges %v, want one for each run but the first", upset, charged)
		}
		b.checkIndex()
	}
}

// A record whose owner was read from the log is charged too.
func TestRunIsChargedAfterALostCommand(t *testing.T) {
	owner, charged := staging.Owner{Principal: "User:a"}, 0
	w := newFixture(t, Options{ChargeRun: func(got staging.Owner, _ int) time.Duration {
		if got == owner {
			charged++
		}
		return time.Hour
	}})
	p := plan()
	p.Owner = owner
	staged, _, err := staging.Stage(nil, clientBatch(t, compression.None,
		clientRecord{Value: "v", Headers: []batch.Header{header(batch.HeaderScheduleEvery, "1000")}}), p)
	w.must(err)
	_, _, err = w.staging.Append(staged, w.epoch)
	w.must(err)
	w.advance(1000)
	w.commandErr = log.ErrNoSpace
	w.idle()
	w.restart()
	w.idle()
	w.advance(60_000)
	w.idle()
	if charged != 2 || len(w.delivered()) != 1 {
		t.Errorf("%d charges and %d runs, want a charge by each leader and one run", charged, len(w.delivered()))
	}
}

func TestSkipsOfAPausedRecordAreCharged(t *testing.T) {
	for wait, want := range map[time.Duration]int{0: 20, time.Second: 2} {
		charged := 0
		w := newFixture(t, Options{ChargeRun: func(_ staging.Owner, bytes int) time.Duration {
			charged += bytes
			return wait
		}})
		p := plan()
		p.Owner = staging.Owner{Principal: "User:a"}
		staged, _, err := staging.Stage(nil, clientBatch(t, compression.None,
			clientRecord{Value: "v", Headers: []batch.Header{header(batch.HeaderScheduleEvery, "100")}}), p)
		w.must(err)
		_, _, err = w.staging.Append(staged, w.epoch)
		w.must(err)
		w.idle()
		w.operate(staging.Command{Op: staging.OpPauseRecord, Key: w.dump()[0].Key})
		before := w.staging.End()
		for range 20 {
			w.elapse(100)
		}
		if skips := int(w.staging.End() - before); skips != want || charged != want*skipBytes {
			t.Errorf("with a wait of %v, %d skips are charged with %d bytes; want %d", wait, skips, charged, want)
		}
	}
}
