package dedup

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

const (
	// generationIDs is how many ids are saved together, once they are durable.
	generationIDs = 16_384
	// HeldMax is how many ids may wait in memory for their logs to become durable. Who brings more
	// must see to that first.
	HeldMax = 262_144
	// BatchMax is how many ids a batch may have that is asked about: they are judged under the lock of
	// the logs, and all go into memory at once.
	BatchMax = 65_536
)

// Memory knows the message ids of one partition. All methods may be called at any time; Judge,
// Note and Seal only with the lock held under which both logs are appended to, so that what they
// say is in the order of the logs.
type Memory struct {
	store Store

	saving struct { // held for each change of the store
		lockorder.Mutex[lockorder.DedupSaving]
		state  state
		exists bool // the store has a state
		sweep  sweep
	}
	mu struct {
		lockorder.Mutex[lockorder.Dedup]
		young  *generation
		sealed []*generation // in their order; they wait until their logs are durable
		// saved is the last that went into the store. It stays for those who have asked the store just
		// before.
		saved *generation
		saves uint64        // generations that were saved
		held  int           // ids in young and sealed
		room  chan struct{} // closed when a generation was saved, if anyone waits for that
		claims
	}
	filter     sharedFilter
	ids, bytes atomic.Int64 // of the state
	latest     atomic.Int64 // greatest time of an append
}

// generation is a run of appends.
type generation struct {
	places map[string]place
	ends   Ends // when it was sealed: what is below is in it or was before
	// filter says of most other ids that they are not here, for less than a look into the map. nil:
	// there are few.
	filter *idfilter.Filter
}

// filteredIDs is how many ids of a generation are worth a filter, which takes 32 KiB at least.
const filteredIDs = 1024

// find returns the place of an id, given with its hash.
func (g *generation) find(id string, hash uint64) (p place, ok bool) {
	if g.filter != nil && !g.filter.HasHash(hash) {
		return p, false
	}
	p, ok = g.places[id]
	return p, ok
}

// note takes an id.
func (g *generation) note(id string, p place) {
	g.places[id] = p
	switch {
	case g.filter != nil:
		g.filter.Add(id)
	case len(g.places) == filteredIDs:
		g.filter = idfilter.New(generationIDs)
		for id := range g.places {
			g.filter.Add(id)
		}
	}
}

// place is where the last record of an id is.
type place struct {
	appended UnixMs
	end      batch.Offset // of its batch
	log      Log
}

func newGeneration() *generation { return &generation{places: map[string]place{}} }

// Open reads how far the store follows the logs.
func Open(store Store) (*Memory, error) {
	m := &Memory{store: store}
	m.mu.young, m.mu.saved, m.mu.claims = newGeneration(), newGeneration(), newClaims()
	_, err := store.Get([]byte(stateKey), func(v []byte) error {
		m.saving.state, m.saving.exists = stateOf(v)
		return nil
	})
	if !m.saving.exists {
		m.filter.f = idfilter.New(0)
	} else if err == nil {
		err = m.unquote()
	}
	m.publish()
	return m, err
}

// publish tells others of the state. The caller holds saving, or is the only one.
func (m *Memory) publish() {
	m.ids.Store(m.saving.state.ids)
	m.bytes.Store(m.saving.state.bytes)
}

// Ask looks the ids up in the store, but for those that Judge has seen to count. It may read the
// disk: no lock should be held.
func (m *Memory) Ask(q *Question) error {
	m.mu.Lock()
	q.saves = m.mu.saves
	m.mu.Unlock()
	var found UnixMs
	take := func(v []byte) (err error) {
		found, err = timeOf(v)
		return err
	}
	key := append(make([]byte, 0, len(idPrefix)+IDBytesMax), idPrefix...)
	m.filter.mayHave(q.hashes, q.duplicate)
	for i, id := range q.ids {
		if q.live[i] {
			continue
		}
		found = never
		if q.duplicate[i] && !q.again[i] {
			if _, err := m.store.Get(append(key, id...), take); err != nil {
				return err
			}
		}
		q.stored[i] = found
	}
	return nil
}

// Verdict says what the ids of a batch come to.
type Verdict struct {
	// Stale means that the store has to be asked again, for the ids that it did not have or that have
	// expired: too much was saved since.
	Stale bool
	// Duplicates counts the records whose id came before.
	Duplicates int
	// Claimed is an id that another producer has in its open transaction; empty: there is none.
	// Whether the batch has a duplicate is known when that ends.
	Claimed string
	// Originals are how far each log must be durable before a duplicate may be answered, as far as
	// the store does not have the originals yet.
	Originals Ends
}

// Judge says which of the ids of a producer's batch came before, within ttlMs up to now.
// Question.IsDuplicate has the single answers.
func (m *Memory) Judge(
	q *Question, producer batch.ProducerID, now UnixMs, ttlMs int64,
) (v Verdict) {
	m.mu.Lock()
	defer m.mu.Unlock()
	missed, stale := m.mu.saves > q.saves+1, false
	for i, at := range q.stored {
		// Nobody appends an id again while it counts: the store need not be asked for it again.
		live := counts(at, now, ttlMs)
		if !live && !q.again[i] {
			stale = stale || missed || q.live[i]
		}
		q.live[i] = live
	}
	if stale {
		return Verdict{Stale: true}
	}
	q.next = 0
	for i, id := range q.ids {
		p, ok := m.findLocked(id, q.hashes[i])
		if !ok {
			p = place{appended: q.stored[i]}
		}
		q.duplicate[i] = q.again[i] || q.isAbroad(i) || counts(p.appended, now, ttlMs)
		if mutant.On(mutant.NoMessageIDs) {
			q.duplicate[i] = false
		}
		if q.duplicate[i] {
			v.Duplicates++
			v.Originals[p.log] = max(v.Originals[p.log], p.end)
		} else if owner, claimed := m.mu.claims.owners[id]; claimed {
			if owner != producer {
				return Verdict{Claimed: id}
			}
			q.duplicate[i] = true
			v.Duplicates++
		}
	}
	return v
}

// counts says whether an id is still to be remembered.
func counts(appended, now UnixMs, ttlMs int64) bool {
	return appended != never && int64(now-appended) < ttlMs
}

// findLocked looks an id up in memory, the last append first.
func (m *Memory) findLocked(id string, hash uint64) (place, bool) {
	if p, ok := m.findHeldLocked(id, hash); ok {
		return p, true
	}
	return m.mu.saved.find(id, hash)
}

// findHeldLocked looks an id up among those that the store does not have yet.
func (m *Memory) findHeldLocked(id string, hash uint64) (place, bool) {
	if p, ok := m.mu.young.find(id, hash); ok {
		return p, true
	}
	for _, g := range slices.Backward(m.mu.sealed) {
		if p, ok := g.find(id, hash); ok {
			return p, true
		}
	}
	return place{}, false
}

// HasLater says whether an id is known to have been appended after a time. It may read the disk.
func (m *Memory) HasLater(id string, than UnixMs) (bool, error) {
	hash, mayBeStored := idfilter.Hash(id), [1]bool{}
	m.mu.Lock()
	p, ok := m.findLocked(id, hash)
	m.mu.Unlock()
	if ok || !m.filter.mayHave([]uint64{hash}, mayBeStored[:]) {
		return ok && p.appended > than, nil
	}
	found, err := m.store.Get([]byte(idPrefix+id), func(v []byte) (err error) {
		p.appended, err = timeOf(v)
		return err
	})
	return found && p.appended > than, err
}

// Note takes the ids that Judge has found to be new: Question.New. The batch was appended to a log,
// up to end. It reports whether it is time to Seal.
func (m *Memory) Note(ids []string, log Log, end batch.Offset, now UnixMs) (full bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := place{appended: now, end: end, log: log}
	young := m.mu.young
	before := len(young.places)
	for _, id := range ids {
		young.note(id, p)
	}
	m.mu.held += len(young.places) - before
	m.latest.Store(max(m.latest.Load(), int64(now)))
	return len(young.places) >= generationIDs
}

// Seal closes the generation of what was appended so far: the logs end at ends.
func (m *Memory) Seal(ends Ends) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.young.ends = ends
	m.mu.sealed = append(m.mu.sealed, m.mu.young)
	m.mu.young = newGeneration()
}

// Cut forgets the ids behind the ends to which the logs are cut, and all claims. The store has none
// of them: they were not committed.
func (m *Memory) Cut(to Ends) {
	m.saving.Lock()
	defer m.saving.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.held, m.mu.claims = 0, newClaims()
	for _, g := range append(slices.Clip(m.mu.sealed), m.mu.young, m.mu.saved) {
		maps.DeleteFunc(g.places, func(_ string, p place) bool { return p.end > to[p.log] })
		g.ends = Ends{min(g.ends[0], to[0]), min(g.ends[1], to[1])}
		if g != m.mu.saved {
			m.mu.held += len(g.places)
		}
	}
	if m.mu.room != nil {
		close(m.mu.room)
		m.mu.room = nil
	}
}

// Full returns nil unless HeldMax ids wait in memory; else what is closed when some of them were
// saved.
func (m *Memory) Full() (saved <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.held < HeldMax {
		return nil
	}
	if m.mu.room == nil {
		m.mu.room = make(chan struct{})
	}
	return m.mu.room
}

// Save puts what is durable into the store: what was sealed when the logs ended at or below the
// given ends. The store must not have what a crash could take from the logs.
func (m *Memory) Save(durable Ends) error {
	m.saving.Lock()
	defer m.saving.Unlock()
	for {
		m.mu.Lock()
		if len(m.mu.sealed) == 0 || !durable.covers(m.mu.sealed[0].ends) {
			m.mu.Unlock()
			return nil
		}
		g := m.mu.sealed[0]
		m.mu.Unlock()
		if err := m.saveOwned(g); err != nil {
			return err
		}
		m.mu.Lock()
		m.mu.sealed = slices.Delete(m.mu.sealed, 0, 1)
		m.mu.held -= len(g.places)
		if len(g.places) > 0 {
			m.mu.saved = g
			m.mu.saves++
		}
		if m.mu.room != nil {
			close(m.mu.room)
			m.mu.room = nil
		}
		m.mu.Unlock()
	}
}

// saveOwned writes a generation. The caller holds saving; nobody changes the generation any more.
func (m *Memory) saveOwned(g *generation) error {
	s := &m.saving
	if len(g.places) == 0 && (!s.exists || s.state.remembered.covers(g.ends)) {
		return nil // a partition without ids costs the store nothing
	}
	// A follower's store may be further than what it knows to be committed after a start.
	next, had := s.state, s.state.remembered
	next.remembered = Ends{max(had[0], g.ends[0]), max(had[1], g.ends[1])}
	// In order, the store takes them with far fewer comparisons.
	ids := slices.Sorted(maps.Keys(g.places))
	c := newWriter(len(ids))
	m.filter.Lock()
	for _, id := range ids {
		c.add(id, g.places[id].appended)
		next.count(id, 1)
		m.cameOwned(id)
	}
	m.filter.Unlock()
	return m.apply(&c.change, next)
}

// cameOwned notes an id that is about to be in the store. The caller holds saving, and the filter.
func (m *Memory) cameOwned(id string) {
	if m.filter.f != nil {
		m.filter.f.Add(id)
	}
	m.saving.sweep.came(id)
}

// count takes an id that came or went.
func (s *state) count(id string, n int64) {
	s.ids += n
	s.bytes += n * pairBytes(id)
}

// apply makes a change of the store together with its state. The caller holds saving.
func (m *Memory) apply(c *Change, next state) error {
	c.Set = append(c.Set, Pair{[]byte(stateKey), next.encode()})
	if err := m.store.Apply(c); err != nil {
		return err
	}
	m.saving.state, m.saving.exists = next, true
	m.publish()
	return nil
}

// writer collects pairs in one piece of memory.
type writer struct {
	change Change
	buf    []byte
}

func newWriter(ids int) *writer {
	return &writer{change: Change{Set: make([]Pair, 0, ids+1)}, buf: make([]byte, 0, 40*ids)}
}

func (w *writer) add(id string, at UnixMs) {
	from := len(w.buf)
	w.buf = append(append(w.buf, idPrefix...), id...)
	key := len(w.buf)
	w.buf = appendTime(w.buf, at)
	// What was added before keeps its memory if buf moves.
	w.change.Set = append(w.change.Set, Pair{w.buf[from:key:key], w.buf[key:len(w.buf):len(w.buf)]})
}

// Stats are a memory's figures.
type Stats struct {
	IDs, Bytes  int64 // about, in the store
	Held        int   // ids in memory that the store does not have yet
	FilterBytes int64 // memory that tells most new ids from those in the store
	LatestMs    UnixMs
}

// Add sums up the figures of several partitions.
func (s *Stats) Add(o Stats) {
	s.IDs += o.IDs
	s.Bytes += o.Bytes
	s.Held += o.Held
	s.FilterBytes += o.FilterBytes
	s.LatestMs = max(s.LatestMs, o.LatestMs)
}

// Stats returns the figures.
func (m *Memory) Stats() Stats {
	m.mu.Lock()
	defer m.mu.Unlock()
	return Stats{
		IDs: m.ids.Load(), Bytes: m.bytes.Load(), Held: m.mu.held,
		FilterBytes: m.filter.bytes(), LatestMs: UnixMs(m.latest.Load()),
	}
}
