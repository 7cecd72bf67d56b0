package history

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// memory is a Store that applies each write at once.
type memory struct {
	values map[string][]byte
	sorted []string // nil after a write
	writes int
	read   int // bytes
}

func (m *memory) SetHistory(key, value []byte) {
	m.values[string(key)], m.sorted = bytes.Clone(value), nil
	m.writes++
}

func (m *memory) DeleteHistory(from, to []byte) {
	maps.DeleteFunc(m.values, func(k string, _ []byte) bool { return k >= string(from) && k < string(to) })
	m.sorted = nil
}

func (m *memory) Get(key []byte, fn func(value []byte) error) error {
	v, ok := m.values[string(key)]
	m.read += len(v)
	if !ok {
		return nil
	}
	return fn(v)
}

func (m *memory) Scan(from, to []byte, fn func(key, value []byte) bool) error {
	if m.sorted == nil {
		m.sorted = slices.Sorted(maps.Keys(m.values))
	}
	at, _ := slices.BinarySearch(m.sorted, string(from))
	for _, k := range m.sorted[at:] {
		m.read += len(m.values[k])
		if k >= string(to) || !fn([]byte(k), m.values[k]) {
			break
		}
	}
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newJournal() (*Journal, *memory) {
	m := &memory{values: map[string][]byte{}}
	return NewJournal(m, func() bool { return true }), m
}

// nth returns an event whose time and offset are n.
func nth(n, ids int) *Raw {
	return &Raw{
		ID:   []byte(strconv.Itoa(n % ids)),
		Kind: Accepted, Time: UnixMs(n), Offset: Offset(n), Due: 7, Position: entry.Position{Epoch: 1, Offset: Offset(n)},
	}
}

// checkJournal stores total events in changes of up to changeMax, while old ones expire.
func checkJournal(t *testing.T, total, changeMax int) (*Journal, *memory) {
	rng, ids := rand.New(rand.NewPCG(1, uint64(total))), total/5
	j, m := newJournal()
	for n, nextCheck := 0, total/6; n < total; {
		for range 1 + rng.IntN(changeMax) {
			j.Add(nth(n, ids))
			n++
		}
		must(t, j.Flush(m))
		if n < min(nextCheck, total) {
			continue
		}
		nextCheck += total / 6
		cutoff := UnixMs(n - total/4)
		x, ok, err := j.PlanExpiry(m, UnixMs(n), cutoff, cutoff, 1<<40)
		must(t, err)
		if ok {
			j.Expire(m, x)
			must(t, j.Flush(m))
		}
		j = NewJournal(m, j.isOn)
		isNew, err := j.Load(Stamp{}, Ends{}, 0)
		must(t, err)
		if isNew || j.Since > max(cutoff, 0) || j.Since < cutoff-1000 {
			t.Fatalf("after the expiry before %d, history begins at %d; new: %v", cutoff, j.Since, isNew)
		}
		for i := range 200 {
			id := []int{rng.IntN(ids), (n - 1 - i) % ids, (int(j.Since) + i) % ids}[i%3]
			var want []Event
			for k := id; k < n; k += ids {
				if UnixMs(k) >= j.Since {
					want = append(want, nth(k, ids).Event)
				}
			}
			got, isTruncated, err := j.Lookup(m, []byte(strconv.Itoa(id)), Unbounded)
			must(t, err)
			if isTruncated || !slices.Equal(got, want) {
				t.Fatalf("after %d events, ID %d has %v, want %v", n, id, got, want)
			}
		}
	}
	return j, m
}

func TestJournalOfSmallAndLargeChanges(t *testing.T) {
	checkJournal(t, 4000, 2)
	checkJournal(t, 100_000, 40_000)
}

func TestJournalOfSeveralGenerations(t *testing.T) {
	seeds.Long(t)
	const total = 1_600_000
	j, m := checkJournal(t, total, 40_000)
	if m.writes > total/20 {
		t.Errorf("%d events took %d writes", total, m.writes)
	}
	must(t, m.Scan(bucketKey(0, 0, 0), bucketKey(1, 0, 0), func(_, _ []byte) bool {
		t.Error("the buckets of an expired generation remain")
		return false
	}))
	m.read = 0
	if _, _, err := j.Lookup(m, []byte("7"), Unbounded); err != nil || m.read > 128<<10 {
		t.Errorf("a lookup has read %d bytes: %v", m.read, err)
	}
}

func TestNotesAreBoundedAndApartFromIDs(t *testing.T) {
	j, m := newJournal()
	for i := range NotesMax + 10 {
		note := (&Note{Offset: 7, Time: 1, Data: []byte(strconv.Itoa(i))}).Raw()
		j.Add(&note)
		j.Add(&note) // A repeated archive has the note again.
	}
	j.Add(&Raw{ID: noteID(7), Kind: Accepted})
	must(t, j.Flush(m))
	notes, isTruncated, err := j.Notes(m, 7)
	must(t, err)
	if len(notes) != NotesMax || !isTruncated || string(notes[0].Data) != "10" {
		t.Errorf("%d notes begin with %+v; truncated: %v", len(notes), notes[0], isTruncated)
	}
	if events, _, err := j.Lookup(m, noteID(7), Unbounded); err != nil || len(events) != 1 {
		t.Errorf("the ID has %d events: %v", len(events), err)
	}
}

func TestEachEventIsArchivedOnce(t *testing.T) {
	j, m := newJournal()
	next := 0
	for round := 1; round <= 4; round++ {
		end := round * 30_000
		for n := next; n < end; n++ {
			j.Add(nth(n, 1000))
		}
		j.Advance(Stamp{}, Ends{Staging: Offset(end)})
		must(t, j.Flush(m))
		m.read = 0
		seal, err := j.WriteArchives(m, Ends{}, 1, func(encoded []byte) error {
			p, err := ReadPayload(encoded, 0)
			p.each(func(r *Raw) {
				next++
				if r.Event != nth(next-1, 1000).Event || len(encoded) > PayloadBytesUsual+2*chunkBytes {
					t.Fatalf("event %d is %+v, in %d bytes", next-1, r.Event, len(encoded))
				}
			})
			return err
		})
		must(t, err)
		if next != end || round == 4 && int64(m.read) > j.bytes*6/10 {
			t.Fatalf("round %d has archived %d events, and read %d of %d bytes", round, next, m.read, j.bytes)
		}
		j.Advance(Stamp{}, Ends{Staging: Offset(end), PartitionLog: Offset(round)}) // The logs move on.
		p, err := ReadPayload(seal, 0)
		must(t, err)
		j.Apply(&p, 0, 1)
	}
}

func FuzzPayload(f *testing.F) {
	p := Payload{Type: Archive, To: Ends{1, 2}, Since: 3, Previous: 4}
	note := (&Note{Offset: 5, Data: []byte("why")}).Raw()
	p.Add(&note)
	p.Add(&Raw{ID: []byte("a"), Kind: Moved, Flags: ByOperator, Time: 9, Due: 5, NewDue: entry.Never})
	encoded := p.Take()
	for n := range encoded {
		f.Add(encoded[:n+1])
	}
	f.Fuzz(func(t *testing.T, encoded []byte) {
		p, err := ReadPayload(encoded, 0)
		if err != nil && !errors.Is(err, log.ErrCorrupt) {
			t.Fatal(err)
		}
		p.each(func(r *Raw) {
			must(t, eachRaw(r.append(nil), func(again *Raw) error {
				if again.Event != r.Event || !bytes.Equal(again.ID, r.ID) || !bytes.Equal(again.Data, r.Data) {
					t.Errorf("%+v comes back as %+v", r, again)
				}
				return nil
			}))
		})
	})
}

func TestEventsFromTheFutureExpireWithTheNextChunk(t *testing.T) {
	const future = 1 << 40
	j, m := newJournal()
	for _, times := range [][]int{{future}, {20, future}, {10}, {future}, {50}} {
		for _, n := range times {
			j.Add(nth(n, 1))
		}
		must(t, j.Flush(m))
	}
	for cutoff, want := range map[UnixMs]Expiry{5: {}, 15: {}, 30: {to: 4, latest: 20}, 60: {to: 6, latest: 50}} {
		x, ok, err := j.PlanExpiry(m, 100, cutoff, cutoff, 1<<40)
		must(t, err)
		if x.to != want.to || x.latest != want.latest || ok != (want.to > 0) {
			t.Errorf("the expiry before %d is %+v, want %+v", cutoff, x, want)
		}
	}
}

func TestASealOverrulesOneFromTheFuture(t *testing.T) {
	for earlier, want := range map[UnixMs]UnixMs{1 << 40: 10, 30: 30} {
		follower, _ := newJournal()
		rebuilt, _ := newJournal()
		r := Restorer{Journal: rebuilt}
		for _, since := range []UnixMs{earlier, 10} {
			seal := Payload{Type: Seal, Since: since}
			follower.Apply(&seal, 0, since+50)
			r.Add(&seal, 0, since+50)
		}
		r.Finish()
		if rebuilt.Since != want || follower.archivedSince != want {
			t.Errorf("the seals begin at %d and %d, want %d", rebuilt.Since, follower.archivedSince, want)
		}
	}
}
