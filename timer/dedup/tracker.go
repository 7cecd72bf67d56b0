package dedup

import (
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

const (
	// generationIDs is the number of IDs at which a generation should be sealed.
	generationIDs = 16_384
	// UnsavedMax limits the IDs that wait in memory for the logs to become durable. At the limit, a
	// caller must get some saved before it adds more.
	UnsavedMax = 262_144
	// BatchMax limits the IDs in one Query. They are checked under the partition's append lock and are
	// added to memory all at once.
	BatchMax = 65_536
)

// Tracker tracks the message IDs of one partition. An append calls Lookup without a lock to read
// the store. Then, under the lock that serializes appends to both logs, it calls Check, appends the
// batch and calls Add. New IDs collect in the active generation. Seal closes that generation, and
// Save writes it to the store once its records are durable.
//
// All methods are safe for concurrent use. Check, Add and Seal require the append lock, so that
// they happen in log order.
type Tracker struct {
	store Store

	saving struct { // held for each change of the store
		lockorder.Mutex[lockorder.DedupSaving]
		state  state
		exists bool // the store has a state
		sweep  sweep
	}
	mu struct {
		lockorder.Mutex[lockorder.Dedup]
		active *generation
		sealed []*generation // oldest first; waiting for the logs to become durable
		// saved is the generation saved last. It stays in memory for queries that read the store just
		// before it was saved.
		saved      *generation
		saves      uint64        // generations that were saved
		unsaved    int           // IDs in active and sealed
		spaceFreed chan struct{} // closed after a save; nil if there is no waiter
		claims
	}
	filter     sharedFilter
	ids, bytes atomic.Int64 // copies of the counts in saving.state
	latest     atomic.Int64 // latest append time
}

// Open returns a Tracker for the store. The caller then replays the logs from SavedEnds.
func Open(store Store) (*Tracker, error) {
	m := &Tracker{store: store}
	m.mu.active, m.mu.saved, m.mu.claims = newGeneration(), newGeneration(), newClaims()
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

// publish copies the store's counts to the atomics. The caller holds m.saving or has exclusive
// access.
func (m *Tracker) publish() {
	m.ids.Store(m.saving.state.ids)
	m.bytes.Store(m.saving.state.bytes)
}

// Lookup reads the query's IDs from the store, except those that Check has already found live. It
// may read the disk, so the caller should hold no lock.
func (m *Tracker) Lookup(q *Query) error {
	m.mu.Lock()
	q.saves = m.mu.saves
	m.mu.Unlock()
	var found UnixMs
	decode := func(v []byte) (err error) {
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
		if q.duplicate[i] && !q.repeated[i] {
			if _, err := m.store.Get(append(key, id...), decode); err != nil {
				return err
			}
		}
		q.stored[i] = found
	}
	return nil
}

// Result is the outcome of checking the IDs of a batch.
type Result struct {
	// Stale means that the caller must repeat Lookup and Check. Since the lookup, more than one
	// generation has been saved or a stored ID has expired.
	Stale bool
	// Duplicates is the number of duplicate records.
	Duplicates int
	// Claimed, if not empty, is an ID in another producer's open transaction. The batch cannot be
	// checked until that transaction ends.
	Claimed string
	// Originals holds the offsets up to which each log must be durable before the duplicates are
	// acknowledged. Originals in the store are already durable.
	Originals Ends
}

// Check determines which IDs of a producer's batch were already appended within the last ttlMs.
// Query.IsDuplicate then returns the result for each record.
func (m *Tracker) Check(
	q *Query, producer batch.ProducerID, now UnixMs, ttlMs int64,
) (v Result) {
	m.mu.Lock()
	defer m.mu.Unlock()
	missed, stale := m.mu.saves > q.saves+1, false
	for i, at := range q.stored {
		// A live ID cannot be appended again, so its stored time cannot be stale.
		live := isLive(at, now, ttlMs)
		if !live && !q.repeated[i] {
			stale = stale || missed || q.live[i]
		}
		q.live[i] = live
	}
	if stale {
		return Result{Stale: true}
	}
	q.next = 0
	for i, id := range q.ids {
		p, ok := m.findLocked(id, q.hashes[i])
		if !ok {
			p = location{appended: q.stored[i]}
		}
		q.duplicate[i] = q.repeated[i] || q.isRemote(i) || isLive(p.appended, now, ttlMs)
		if q.duplicate[i] {
			v.Duplicates++
			v.Originals[p.log] = max(v.Originals[p.log], p.end)
		} else if owner, claimed := m.mu.claims.owners[id]; claimed {
			if owner != producer {
				return Result{Claimed: id}
			}
			q.duplicate[i] = true
			v.Duplicates++
		}
	}
	return v
}

// isLive reports whether an ID with the given append time is still within its TTL.
func isLive(appended, now UnixMs, ttlMs int64) bool {
	return appended != never && int64(now-appended) < ttlMs
}

// findLocked looks up an ID in memory, newest generation first.
func (m *Tracker) findLocked(id string, hash uint64) (location, bool) {
	if p, ok := m.findUnsavedLocked(id, hash); ok {
		return p, true
	}
	return m.mu.saved.find(id, hash)
}

// findUnsavedLocked looks up an ID in the generations that are not saved yet.
func (m *Tracker) findUnsavedLocked(id string, hash uint64) (location, bool) {
	if p, ok := m.mu.active.find(id, hash); ok {
		return p, true
	}
	for _, g := range slices.Backward(m.mu.sealed) {
		if p, ok := g.find(id, hash); ok {
			return p, true
		}
	}
	return location{}, false
}

// HasLater reports whether the ID is known to have been appended after the given time. It may read
// the disk.
func (m *Tracker) HasLater(id string, than UnixMs) (bool, error) {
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

// Add records the new IDs (Query.New) of a batch that was appended to log with the given end
// offset. It reports whether the caller should Seal.
func (m *Tracker) Add(ids []string, log Log, end batch.Offset, now UnixMs) (full bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := location{appended: now, end: end, log: log}
	active := m.mu.active
	before := active.len()
	for _, id := range ids {
		active.add(id, p)
	}
	m.mu.unsaved += active.len() - before
	m.latest.Store(max(m.latest.Load(), int64(now)))
	return active.isFull()
}

// Seal closes the active generation. ends holds the current log end offsets.
func (m *Tracker) Seal(ends Ends) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.active.ends = ends
	m.mu.sealed = append(m.mu.sealed, m.mu.active)
	m.mu.active = newGeneration()
}

// Truncate discards all claims, and the IDs beyond the offsets to which the logs are truncated.
// These IDs were never committed, so they are not in the store.
func (m *Tracker) Truncate(to Ends) {
	m.saving.Lock()
	defer m.saving.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.unsaved, m.mu.claims = 0, newClaims()
	for _, g := range append(slices.Clip(m.mu.sealed), m.mu.active, m.mu.saved) {
		g.truncate(to)
		g.ends = Ends{min(g.ends[0], to[0]), min(g.ends[1], to[1])}
		if g != m.mu.saved {
			m.mu.unsaved += g.len()
		}
	}
	if m.mu.spaceFreed != nil {
		close(m.mu.spaceFreed)
		m.mu.spaceFreed = nil
	}
}

// Full returns nil if fewer than UnsavedMax IDs are unsaved. Otherwise it returns a channel that is
// closed when some have been saved.
func (m *Tracker) Full() (saved <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.unsaved < UnsavedMax {
		return nil
	}
	if m.mu.spaceFreed == nil {
		m.mu.spaceFreed = make(chan struct{})
	}
	return m.mu.spaceFreed
}

// Save writes the sealed generations that end at or below the durable offsets to the store. The
// store must never hold an ID whose record a crash could lose.
func (m *Tracker) Save(durable Ends) error {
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
		if err := m.saveLocked(g); err != nil {
			return err
		}
		m.mu.Lock()
		m.mu.sealed = slices.Delete(m.mu.sealed, 0, 1)
		m.mu.unsaved -= g.len()
		if g.len() > 0 {
			m.mu.saved = g
			m.mu.saves++
		}
		if m.mu.spaceFreed != nil {
			close(m.mu.spaceFreed)
			m.mu.spaceFreed = nil
		}
		m.mu.Unlock()
	}
}

// saveLocked writes a sealed generation to the store. The caller holds m.saving.
func (m *Tracker) saveLocked(g *generation) error {
	s := &m.saving
	if g.len() == 0 && (!s.exists || s.state.savedEnds.covers(g.ends)) {
		return nil // Store nothing for a partition without IDs.
	}
	// After a restart, a follower's store may be ahead of the offsets that it knows to be committed.
	next, had := s.state, s.state.savedEnds
	next.savedEnds = Ends{max(had[0], g.ends[0]), max(had[1], g.ends[1])}
	// The store inserts sorted keys with far fewer comparisons.
	sorted := g.sorted()
	c := newWriter(len(sorted))
	m.filter.Lock()
	for _, e := range sorted {
		id := g.id(e.index)
		c.add(id, g.location(e.index).appended)
		next.count(id, 1)
		m.trackStoredLocked(id)
	}
	m.filter.Unlock()
	return m.apply(&c.change, next)
}

// trackStoredLocked adds an ID that is about to be stored to the filter and to any running sweep.
// The caller holds m.saving and m.filter.
func (m *Tracker) trackStoredLocked(id string) {
	if m.filter.f != nil {
		m.filter.f.Add(id)
	}
	m.saving.sweep.add(id)
}

// count adjusts the totals for an added (n = 1) or removed (n = -1) ID.
func (s *state) count(id string, n int64) {
	s.ids += n
	s.bytes += n * pairBytes(id)
}

// apply writes c and the new state atomically. The caller holds m.saving.
func (m *Tracker) apply(c *Change, next state) error {
	c.Set = append(c.Set, Pair{[]byte(stateKey), next.encode()})
	if err := m.store.Apply(c); err != nil {
		return err
	}
	m.saving.state, m.saving.exists = next, true
	m.publish()
	return nil
}

// writer builds a Change whose pairs share one buffer.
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
	// Earlier pairs stay valid if buf is reallocated.
	w.change.Set = append(w.change.Set, Pair{w.buf[from:key:key], w.buf[key:len(w.buf):len(w.buf)]})
}

// Stats holds the statistics of a Tracker.
type Stats struct {
	IDs, Bytes  int64 // approximate totals of the store
	Unsaved     int   // IDs that are only in memory
	FilterBytes int64 // size of the Bloom filter
	LatestMs    UnixMs
}

// Add adds the statistics of another partition.
func (s *Stats) Add(o Stats) {
	s.IDs += o.IDs
	s.Bytes += o.Bytes
	s.Unsaved += o.Unsaved
	s.FilterBytes += o.FilterBytes
	s.LatestMs = max(s.LatestMs, o.LatestMs)
}

// Stats returns the current statistics.
func (m *Tracker) Stats() Stats {
	m.mu.Lock()
	defer m.mu.Unlock()
	return Stats{
		IDs: m.ids.Load(), Bytes: m.bytes.Load(), Unsaved: m.mu.unsaved,
		FilterBytes: m.filter.bytes(), LatestMs: UnixMs(m.latest.Load()),
	}
}
