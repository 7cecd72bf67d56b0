package relay

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
)

// TestSorterKeepsTheOrderOfAcknowledgements appends one record after the other, also between the
// reads of two watermarks, and fetches the partitions in any order. One partition stays idle.
func TestSorterKeepsTheOrderOfAcknowledgements(t *testing.T) {
	const partitions, total = 4, 60
	for seed := range seeds.Many(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		s, logs, fetched := newSorter(make([]mark, partitions)), make([][]*record, partitions), make([]int, partitions)
		var appended, passed batch.UnixMs
		produce := func() {
			for appended < total && rng.IntN(2) == 0 {
				p := rng.Int32N(partitions - 1)
				r := &record{partition: p, offset: int64(len(logs[p])), timestamp: appended, hasAppendTime: true}
				logs[p] = append(logs[p], r)
				appended++
			}
		}
		for steps := 0; passed < total; steps++ {
			if steps > 100*total {
				t.Fatalf("seed %d: it is stuck after %d records", seed, passed)
			}
			produce()
			p := rng.IntN(partitions)
			n := fetched[p] + rng.IntN(len(logs[p])-fetched[p]+1)
			s.queues[p], fetched[p] = append(s.queues[p], logs[p][fetched[p]:n]...), n
			run, needsBounds := s.pop()
			for _, r := range run {
				if r.timestamp != passed {
					t.Fatalf("seed %d: record %d has overtaken %d", seed, r.timestamp, passed)
				}
				passed++
			}
			if needsBounds {
				known, ends := s.known(), make([]int64, partitions)
				for _, p := range rng.Perm(partitions) {
					ends[p] = int64(len(logs[p]))
					produce()
				}
				s.setBounds(known, ends)
			}
		}
	}
}

func TestWavesSeparateTheOperationsOnOneID(t *testing.T) {
	with := func(target int32, name, id string) *record {
		headers := batch.AppendBytes(batch.AppendBytes(nil, []byte("chronos-schedule-"+name)), []byte(id))
		return &record{target: target, headers: batch.RawHeaders{Bytes: headers, Count: 1}}
	}
	waves, count := wavesOf([]*record{
		with(0, "id", "a"), with(1, "id", "b"), with(0, "cancel", "a"), {}, with(0, "cancel", "b"), with(1, "id", "a"),
	})
	if count != 6 || len(waves) != 2 || len(waves[0]) != 4 {
		t.Errorf("%d records are in the waves %v", count, waves)
	}
	waves, count = wavesOf(slices.Repeat([]*record{with(0, "id", "a"), with(1, "cancel", "a")}, 100))
	if count != wavesMax || len(waves) != wavesMax {
		t.Errorf("%d records are in %d waves", count, len(waves))
	}
}

func TestRoundsGrowUnlessTheyAreSlowOrThrottled(t *testing.T) {
	for _, c := range []struct {
		last, want  int
		took        time.Duration
		isThrottled bool
	}{
		{1 << 20, 2 << 20, 1200 * time.Millisecond, false},
		{1 << 20, 1 << 19, 2 * roundTimeMax, false},
		{4 << 20, oneRequestBytes, time.Millisecond, true},
		{10_000, oneRequestBytes, time.Millisecond, false}, // A quota is not known yet.
		{100, chunkBytes, time.Second, false},
	} {
		if got := nextRoundBytes(c.last, c.took, c.isThrottled); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestAStaleBrokerDoesNotNameTheLeaders(t *testing.T) {
	stale, current := topic{leaders: []leader{{1, 4}}}, topic{leaders: []leader{{2, 5}, {3, 0}}}
	for _, got := range []topic{newer(stale, current), newer(current, stale)} {
		if !slices.Equal(got.leaders, current.leaders) {
			t.Errorf("the leaders are %v", got.leaders)
		}
	}
}
