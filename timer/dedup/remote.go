package dedup

import (
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
)

// A message ID is unique within a topic, but each partition tracks only its own IDs. An append
// therefore also queries the trackers of the other partitions. The caller prevents concurrent
// appends of the same IDs there, so the results stay valid until the batch is in its log.

// LookupRemote is called on the tracker of another partition than the batch's. Of the IDs at the
// given indexes, it marks in q those that are live in that partition. It sets only Claimed and
// Originals in the result. It may read the disk, so the caller should hold no lock.
func (m *Tracker) LookupRemote(
	q *Query, indexes []int, producer batch.ProducerID, now UnixMs, ttlMs int64,
) (v Result, err error) {
	v = m.lookupRemoteInMemory(q, indexes, producer, now, ttlMs)
	if v.Claimed != "" || m.ids.Load() == 0 {
		return v, nil
	}
	if indexes = m.filter.narrow(q.hashes, indexes); len(indexes) == 0 {
		return v, nil
	}
	var found UnixMs
	decode := func(v []byte) (err error) {
		found, err = timeOf(v)
		return err
	}
	key := append(make([]byte, 0, len(idPrefix)+IDBytesMax), idPrefix...)
	for _, i := range indexes {
		if q.repeated[i] || q.isRemote(i) {
			continue
		}
		found = never
		if _, err := m.store.Get(append(key, q.ids[i]...), decode); err != nil {
			return v, err
		}
		if isLive(found, now, ttlMs) {
			q.MarkRemote(i)
		}
	}
	return v, nil
}

// lookupRemoteInMemory is the in-memory part of LookupRemote. It must run before the store is read,
// because IDs move from memory to the store.
func (m *Tracker) lookupRemoteInMemory(
	q *Query, indexes []int, producer batch.ProducerID, now UnixMs, ttlMs int64,
) (v Result) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.unsaved == 0 && len(m.mu.claims.owners) == 0 {
		return v
	}
	for _, i := range indexes {
		id := q.ids[i]
		if q.repeated[i] {
			continue
		}
		if p, ok := m.findUnsavedLocked(id, q.hashes[i]); ok && isLive(p.appended, now, ttlMs) {
			q.MarkRemote(i)
			v.Originals[p.log] = max(v.Originals[p.log], p.end)
			continue
		}
		if owner, claimed := m.mu.claims.owners[id]; claimed {
			if owner != producer {
				return Result{Claimed: id}
			}
			q.MarkRemote(i)
		}
	}
	return v
}

// ScanIDs returns up to limit stored IDs, starting at from. If from is empty, it adds the claimed
// and unsaved IDs. next is empty at the end. ok is false after a read error.
func (m *Tracker) ScanIDs(from string, limit int) (ids []string, next string, ok bool) {
	if from == "" {
		ids = m.unsavedIDs() // This comes first, because IDs move from memory to the store.
	}
	err := m.store.Scan([]byte(idPrefix+from), func(key, _ []byte) bool {
		limit--
		if limit < 0 {
			next = string(key[len(idPrefix):])
		} else {
			ids = append(ids, string(key[len(idPrefix):]))
		}
		return limit >= 0
	})
	return ids, next, err == nil
}

func (m *Tracker) unsavedIDs() (ids []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id := range m.mu.claims.owners {
		ids = append(ids, id)
	}
	for _, g := range append(slices.Clip(m.mu.sealed), m.mu.active) {
		for i := range g.len() {
			ids = append(ids, strings.Clone(g.id(i)))
		}
	}
	return ids
}

// Remote returns the indexes of the IDs that are live in another partition.
func (q *Query) Remote() (indexes []int) {
	for i, is := range q.remote {
		if is {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// MarkRemote records that the ID at index i is live in another partition.
func (q *Query) MarkRemote(i int) {
	if q.remote == nil {
		q.remote = make([]bool, len(q.ids))
	}
	q.remote[i] = true
}

func (q *Query) isRemote(i int) bool { return q.remote != nil && q.remote[i] }

// IDs returns the IDs of the batch.
func (q *Query) IDs() []string { return q.ids }

// Hashes returns the idfilter.Hash of each ID.
func (q *Query) Hashes() []uint64 { return q.hashes }
