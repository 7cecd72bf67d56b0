package index

import (
	"context"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/dues"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// summaryModel changes one partition at random, and keeps its entries in a map.
type summaryModel struct {
	t       *testing.T
	r       *rand.Rand
	fs      vfs.FS
	ix      *Pebble
	entries map[entry.Key]entry.Entry
	applied Applied
}

const modelSpan = 100_000

func newSummaryModel(t *testing.T, seed uint64) *summaryModel {
	m := &summaryModel{
		t: t, r: rand.New(rand.NewPCG(seed, 0)), fs: vfs.NewCrash(1), entries: map[entry.Key]entry.Entry{},
		applied: Applied{Low: entry.MinKey},
	}
	m.open()
	m.must(m.ix.Drop(1))
	t.Cleanup(func() { m.must(m.ix.Close()) })
	return m
}

func (m *summaryModel) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *summaryModel) open() {
	var err error
	m.ix, err = Open(m.fs, "/index", nil)
	m.must(err)
	_, _, err = m.ix.Load(1)
	m.must(err)
}

// restart reopens the index. Without storesSummaries it acts like a crash, or like an older version.
func (m *summaryModel) restart(storesSummaries bool) {
	if !storesSummaries {
		m.ix.summaries.remove(1)
	}
	m.must(m.ix.Close())
	m.open()
}

func (m *summaryModel) sorted() []entry.Entry {
	all := slices.Collect(maps.Values(m.entries))
	entry.Sort(all)
	return all
}

// change adds entries, half of them in bursts, and removes the earliest and some others.
func (m *summaryModel) change(adds int) {
	var c Change
	earliest := m.r.IntN(1 + adds)
	for i, e := range m.sorted() {
		switch {
		case i < earliest || m.r.IntN(20) == 0:
			c.Remove = append(c.Remove, e.Key)
			delete(m.entries, e.Key)
			if e.Flags.Has(entry.Recurs) {
				c.RemoveRecurring = append(c.RemoveRecurring, e.Key)
			}
		case i < earliest+2 && m.r.IntN(2) == 0:
			e.Flags ^= entry.Committed
			c.Update, m.entries[e.Key] = append(c.Update, e), e
		}
	}
	if all := m.sorted(); len(all) > 0 {
		c.MergeRemovals(entry.MinKey, all[0].Key)
	}
	for range adds {
		m.applied.Staging++
		e := entry.Entry{Offset: m.applied.Staging}
		e.Due = UnixMs(m.r.Int64N(modelSpan))
		if m.r.IntN(2) == 0 {
			e.Due -= e.Due % (modelSpan / 5)
		}
		if m.r.IntN(50) == 0 {
			e.Flags = entry.Recurs
		}
		c.Add, m.entries[e.Key] = append(c.Add, e), e
	}
	m.applied.Pending, c.Applied = int64(len(m.entries)), &m.applied
	m.must(m.ix.Apply(1, &c))
}

func (m *summaryModel) query(limit int) dues.Query {
	q := dues.Query{From: dues.Earliest, Limit: limit}
	from, step := UnixMs(m.r.Int64N(modelSpan)), UnixMs(1+m.r.Int64N(modelSpan/20))
	for i := range UnixMs(20) {
		q.Edges = append(q.Edges, from+i*step)
	}
	if m.r.IntN(2) == 0 {
		q.From = from
	}
	return q
}

func (m *summaryModel) checkTally(q dues.Query) {
	m.t.Helper()
	got, want := dues.NewTally(q.Edges), make([]int64, len(q.Edges)+1)
	m.must(m.ix.Summary(1).Tally(&q, 0, &got))
	for k := range m.entries {
		slot, _ := slices.BinarySearch(q.Edges, k.Due+1)
		want[slot]++
	}
	sum, estimated := int64(0), slices.Max(got.Estimated) > 0
	for i, n := range got.Counts {
		sum += n
		isInside := 0 < i && i < len(q.Edges)
		mustBeExact := !estimated || q.Limit == math.MaxInt && (isInside || q.From == dues.Earliest)
		// The error of a sample is about the square root of 32 times the count.
		isClose := math.Abs(float64(n-want[i])) <= 100+8*math.Sqrt(32*float64(want[i]))
		if mustBeExact && n != want[i] || !isClose || isInside && n > 0 && want[i] == 0 {
			m.t.Fatalf("%+v: got %+v, want %v", q, got, want)
		}
	}
	if sum != int64(len(m.entries)) {
		m.t.Fatalf("%+v: got %+v for %d entries", q, got, len(m.entries))
	}
}

func (m *summaryModel) check() {
	m.t.Helper()
	s, from := m.ix.Summary(1), UnixMs(m.r.Int64N(modelSpan))
	m.must(s.Complete(m.t.Context()))
	m.checkTally(m.query([]int{0, 50, math.MaxInt}[m.r.IntN(3)]))
	first, last, next, nextRecurring := entry.MaxKey, dues.Earliest, entry.Never, entry.Never
	for k, e := range m.entries {
		if last = max(last, k.Due); dues.AwaitsDelivery(e.Flags) {
			first = entry.Min(first, k)
		}
		if k.Due >= from {
			if next = min(next, k.Due); e.Flags.Has(entry.Recurs) {
				nextRecurring = min(nextRecurring, k.Due)
			}
		}
	}
	gotFirst, err := s.First(entry.MinKey)
	m.must(err)
	gotLast, err := s.Last()
	m.must(err)
	if gotFirst != first || gotLast != last || s.Next(from, false) > next || s.Next(from, true) != nextRecurring {
		m.t.Fatalf("got first %v, last %d, next %d, recurring %d; want %v, %d, %d, %d", gotFirst, gotLast,
			s.Next(from, false), s.Next(from, true), first, last, next, nextRecurring)
	}
}

func TestSummaryMatchesTheEntries(t *testing.T) {
	for seed := range uint64(seeds.Count(6)) {
		m := newSummaryModel(t, seed)
		m.change(5000)
		for range 60 {
			switch m.r.IntN(15) {
			case 0, 1:
				m.restart(m.r.IntN(2) == 0)
			case 2:
				m.change(3000)
			case 3, 4, 5, 6, 7:
				m.change(m.r.IntN(40))
			default:
				m.check()
			}
		}
	}
}

func TestSummarySurvivesOnlyACleanClose(t *testing.T) {
	m := newSummaryModel(t, 1)
	isComplete := func() bool { return m.ix.Summary(1).mu.IsComplete() }
	m.change(3 * summaryChunk)
	m.restart(true)
	if !isComplete() {
		t.Fatal("the summary was not stored")
	}
	m.check()
	m.change(10)
	m.restart(false)
	if isComplete() {
		t.Fatal("an outdated summary is in use")
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	m.must(m.ix.Summary(1).Complete(ended))
	if isComplete() {
		t.Fatal("Complete has ignored its context")
	}
	m.check()
}

// TestSummaryIsReadDuringChanges lets readers complete the summary and fill windows while the
// entries change. What they leave behind must be exact.
func TestSummaryIsReadDuringChanges(t *testing.T) {
	m := newSummaryModel(t, 2)
	m.change(3 * summaryChunk)
	m.restart(false)
	ctx, stop := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	queries := []dues.Query{m.query(math.MaxInt), m.query(math.MaxInt), m.query(math.MaxInt)}
	for _, q := range queries {
		readers.Go(func() {
			for s := m.ix.Summary(1); ctx.Err() == nil; {
				tally := dues.NewTally(q.Edges)
				_, firstErr := s.First(entry.MinKey)
				_, lastErr := s.Last()
				if err := errors.Join(s.Complete(ctx), s.Tally(&q, 0, &tally), firstErr, lastErr); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for range 20 {
		m.change(200)
	}
	stop()
	readers.Wait()
	m.check()
	for _, q := range queries {
		m.checkTally(q)
	}
}
