package dedup

import "github.com/chronosdb/chronosdb/log/batch"

// A message id counts once in its whole topic, and each partition remembers its own. So who appends
// a batch asks the memories of the other partitions as well. Nobody appends one of its ids there
// meanwhile, so that what they say holds until the batch is in its log.

// AskAbroad looks up in the memory of another partition which ids of a producer's batch count
// there, and notes it in the question. Of the verdict it sets Claimed and Originals. It may read
// the disk: no lock should be held.
func (m *Memory) AskAbroad(
	q *Question, producer batch.ProducerID, now UnixMs, ttlMs int64,
) (v Verdict, err error) {
	if v = m.recall(q, producer, now, ttlMs); v.Claimed != "" || m.ids.Load() == 0 {
		return v, nil
	}
	if q.maybe == nil {
		q.maybe = make([]bool, len(q.ids))
	}
	if !m.filter.mayHave(q.hashes, q.maybe) {
		return v, nil
	}
	var found UnixMs
	take := func(v []byte) (err error) {
		found, err = timeOf(v)
		return err
	}
	key := append(make([]byte, 0, len(idPrefix)+IDBytesMax), idPrefix...)
	for i, id := range q.ids {
		if !q.maybe[i] || q.again[i] || q.isAbroad(i) {
			continue
		}
		found = never
		if _, err := m.store.Get(append(key, id...), take); err != nil {
			return v, err
		}
		if counts(found, now, ttlMs) {
			q.NoteAbroad(i)
		}
	}
	return v, nil
}

// recall is the part of AskAbroad that reads memory. What it does not find may be in the store, but
// not the other way round: ids go from here to there.
func (m *Memory) recall(
	q *Question, producer batch.ProducerID, now UnixMs, ttlMs int64,
) (v Verdict) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.held == 0 && len(m.mu.claims.owners) == 0 {
		return v
	}
	for i, id := range q.ids {
		if q.again[i] {
			continue
		}
		if p, ok := m.findHeldLocked(id, q.hashes[i]); ok && counts(p.appended, now, ttlMs) {
			q.NoteAbroad(i)
			v.Originals[p.log] = max(v.Originals[p.log], p.end)
			continue
		}
		if owner, claimed := m.mu.claims.owners[id]; claimed {
			if owner != producer {
				return Verdict{Claimed: id}
			}
			q.NoteAbroad(i)
		}
	}
	return v
}

// NoteAbroad notes that an id counts in another partition.
// Abroad returns the indexes of the ids that count in another partition.
func (q *Question) Abroad() (indexes []int) {
	for i, is := range q.abroad {
		if is {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// NoteAbroad notes that of one id.
func (q *Question) NoteAbroad(i int) {
	if q.abroad == nil {
		q.abroad = make([]bool, len(q.ids))
	}
	q.abroad[i] = true
}

func (q *Question) isAbroad(i int) bool { return q.abroad != nil && q.abroad[i] }

// IDs returns the ids of the batch.
func (q *Question) IDs() []string { return q.ids }
