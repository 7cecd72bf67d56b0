package dedup_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/index"
)

func openTracker(t *testing.T) (*dedup.Tracker, auxStore) {
	t.Helper()
	ix, err := index.Open(vfs.NewCrash(1), "index", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ix.Close() })
	store := auxStore{ix.Aux(1)}
	m, err := dedup.Open(store)
	if err != nil {
		t.Fatal(err)
	}
	return m, store
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// isKnown reports whether id is a duplicate with a TTL of 100 ms.
func isKnown(t *testing.T, m *dedup.Tracker, id string, now dedup.UnixMs) bool {
	t.Helper()
	q := dedup.NewQuery([]string{id})
	must(t, m.Lookup(q))
	return m.Check(q, batch.NoProducerID, now, 100).Duplicates == 1
}

func TestBatchOfIDs(t *testing.T) {
	var b dedup.Builder
	long := strings.Repeat("x", dedup.IDBytesMax)
	want := []string{"a 1000", "\x00 7", long + " 5000"}
	for range 2 { // a Builder is empty after Build
		must(t, b.Add([]byte("a"), 1000))
		must(t, b.Add([]byte("\x00"), 7))
		must(t, b.Add([]byte(long), 5000))
		out, err := b.Build()
		must(t, err)
		must(t, batch.CheckStored(out))
		if out.Kind() != batch.KindMessageIDs || out.MaxTimestamp() != 5000 || out.ProducerID() != -1 {
			t.Errorf("kind %d, greatest time %d, producer %d", out.Kind(), out.MaxTimestamp(), out.ProducerID())
		}
		var got []string
		must(t, dedup.Each(out, func(id []byte, at dedup.UnixMs) error {
			got = append(got, fmt.Sprintf("%s %d", id, at))
			return nil
		}))
		if !slices.Equal(got, want) {
			t.Errorf("read %q, not %q", got, want)
		}
		out.SetAttributes(batch.KindStaged.Attributes())
		if err := dedup.Each(out, nil); err == nil {
			t.Error("Each accepted a staged batch")
		}
	}
}

func TestTimeSamples(t *testing.T) {
	var m dedup.TimeSamples
	if at := m.Latest(5, 99); at != 99 {
		t.Errorf("without samples: %d", at)
	}
	for _, add := range [][2]int64{{10, 1000}, {10, 1500}, {20, 1010}, {30, 1020}, {40, 1400}, {50, 1300}} {
		m = m.Add(batch.Offset(add[0]), dedup.UnixMs(add[1]), 1600) // intervals of 100 ms
	}
	for _, c := range [][2]int64{{0, 1000}, {9, 1000}, {10, 1020}, {29, 1020}, {30, 1400}, {49, 1400}, {50, 5000}} {
		if at := m.Latest(batch.Offset(c[0]), 5000); int64(at) != c[1] {
			t.Errorf("offset %d: %d, want %d; samples %v", c[0], at, c[1], m)
		}
	}
	for now, want := range map[dedup.UnixMs]batch.Offset{2599: 0, 2600: 10, 2620: 30, 2999: 30, 3000: 50} {
		if got := m.Expired(now, 1600); got != want {
			t.Errorf("at %d all below %d has expired, want %d", now, got, want)
		}
	}
	for i := range 1000 {
		m = m.Add(batch.Offset(100+i), dedup.UnixMs(2000+10*i), 1600)
		if len(m) > 34 { // two per interval, plus both ends
			t.Fatalf("%d samples", len(m))
		}
	}
	for i := range 1000 { // The samples stay bounded over a long time.
		m = m.Add(batch.Offset(2000+i), dedup.UnixMs(1e12+1e6*int64(i)), 16_000)
	}
	if len(m) > dedup.TimeSamplesMax {
		t.Errorf("%d samples", len(m))
	}
}

// Batches appended before an idle period must not be dated to the end of that period.
func TestTimeSamplesAroundIdlePeriod(t *testing.T) {
	const ttlMs = 1600
	var m dedup.TimeSamples
	for _, add := range []dedup.TimeSample{{End: 10, At: 0}, {End: 20, At: 10}, {End: 30, At: 1500}} {
		m = m.Add(add.End, add.At, ttlMs)
	}
	if at := m.Latest(15, 1500); at != 10 {
		t.Errorf("Latest = %d, want 10; samples %v", at, m)
	}
}

// countingStore counts lookups.
type countingStore struct {
	auxStore
	gets *int
}

func (s countingStore) Get(key []byte, fn func([]byte) error) (bool, error) {
	*s.gets++
	return s.auxStore.Get(key, fn)
}

// A batch is retried while other appends cause so many saves that every lookup is outdated. The
// check must still complete.
func TestLiveIDsAreNotLookedUpAgain(t *testing.T) {
	_, store := openTracker(t)
	gets := 0
	m, err := dedup.Open(countingStore{store, &gets})
	must(t, err)
	const ttlMs = 100
	end := batch.Offset(0)
	save := func(now dedup.UnixMs, ids ...string) {
		q := dedup.NewQuery(ids)
		must(t, m.Lookup(q))
		if v := m.Check(q, batch.NoProducerID, now, ttlMs); v != (dedup.Result{}) {
			t.Fatalf("%v at %d: %+v", ids, now, v)
		}
		end += batch.Offset(len(ids))
		m.Add(q.New(), dedup.PartitionLog, end, now)
		m.Seal(dedup.Ends{end, 0})
		must(t, m.Save(dedup.Ends{end, 0}))
	}
	others := 0
	lookup := func(q *dedup.Query, want int) {
		t.Helper()
		gets = 0
		must(t, m.Lookup(q))
		if gets != want {
			t.Errorf("the store was asked for %d ids, not %d", gets, want)
		}
		for range 3 {
			others++
			save(10, fmt.Sprint("other", others))
		}
	}
	save(0, "a", "b")
	found := dedup.NewQuery([]string{"a", "b", "a"})
	lookup(found, 2)
	if v := m.Check(found, batch.NoProducerID, 10, ttlMs); v.Stale || v.Duplicates != 3 {
		t.Errorf("all have been found: %+v", v)
	}
	save(0, "c")
	mixed := dedup.NewQuery([]string{"a", "other1", "late"})
	lookup(mixed, 2)
	save(10, "late")
	if !m.Check(mixed, batch.NoProducerID, 10, ttlMs).Stale {
		t.Error("want Stale: an ID was stored after the lookup")
	}
	lookup(mixed, 1)
	if v := m.Check(mixed, batch.NoProducerID, 10, ttlMs); v.Stale || v.Duplicates != 3 {
		t.Errorf("all have been found: %+v", v)
	}
	if !m.Check(mixed, batch.NoProducerID, 100, ttlMs).Stale {
		t.Error("want Stale: ID a has expired and may have been appended again")
	}
	lookup(mixed, 1)
}

// A replay never lowers the append time of an ID.
func TestReplayKeepsTheLatestAppendTime(t *testing.T) {
	m, store := openTracker(t)
	for _, at := range []dedup.UnixMs{20, 30, 10} {
		l, err := m.Replay(false)
		must(t, err)
		must(t, l.Add([]byte("a"), at-1))
		must(t, l.Add([]byte("a"), at))
		must(t, l.Add([]byte("a"), at-2))
		must(t, l.End(dedup.Ends{batch.Offset(at), 0}))
	}
	if !isKnown(t, m, "a", 129) || isKnown(t, m, "a", 130) || m.Stats().IDs != 1 {
		t.Errorf("want a single ID a with append time 30: %+v", m.Stats())
	}
	m, err := dedup.Open(store)
	must(t, err)
	if ends, ok := m.SavedEnds(); !ok || ends != (dedup.Ends{10, 0}) {
		t.Errorf("SavedEnds = %v, %v", ends, ok)
	}
	if _, err := m.Replay(true); err != nil {
		t.Fatal(err)
	}
	if isKnown(t, m, "a", 31) {
		t.Error("the ID survived a reset")
	}
}

// TestSweepIsBounded stores more IDs than one call to Sweep examines.
func TestSweepIsBounded(t *testing.T) {
	m, _ := openTracker(t)
	const n, ttlMs = 40_000, 3_600_000
	end := batch.Offset(0)
	appendIDs := func(from, to int, now dedup.UnixMs) {
		var ids []string
		for i := from; i < to; i++ {
			ids = append(ids, fmt.Sprint("id", i))
		}
		q := dedup.NewQuery(ids)
		must(t, m.Lookup(q))
		if v := m.Check(q, batch.NoProducerID, now, ttlMs); v != (dedup.Result{}) {
			t.Fatalf("result %+v", v)
		}
		end += batch.Offset(len(ids))
		if !m.Add(q.New(), dedup.PartitionLog, end, now) {
			t.Error("Add did not report a full generation")
		}
		m.Seal(dedup.Ends{end, 0})
		must(t, m.Save(dedup.Ends{end, 0}))
	}
	appendIDs(0, n, 1_000_000)
	if s := m.Stats(); s.IDs != n || s.Unsaved != 0 || s.Bytes < 12*n {
		t.Errorf("stats %+v", s)
	}
	now := dedup.UnixMs(1_000_000 + ttlMs/2)
	appendIDs(n, 2*n, now)
	now = 1_000_000 + ttlMs
	steps := 0
	for more := m.SweepDue(now, ttlMs); more; steps++ {
		var err error
		if more, err = m.Sweep(now, ttlMs); err != nil {
			t.Fatal(err)
		}
	}
	if s := m.Stats(); s.IDs != n || steps < 4 || m.SweepDue(now+ttlMs/8-1, ttlMs) || !m.SweepDue(now+ttlMs/8, ttlMs) {
		t.Errorf("after %d steps: %+v", steps, s)
	}
}
