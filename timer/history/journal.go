package history

import (
	"cmp"
	"encoding/binary"
)

// This file writes the journal. A chunk is a few consecutive events under one key. Its outline has
// the hashes of their IDs. A run is a range of chunks whose hashes are written once more, divided
// into buckets. So every key is written in ascending order within its table and generation, and a
// lookup reads one bucket of each run and the outlines after the last run.

const (
	// chunkBytes is the size at which a chunk is full.
	chunkBytes = 8 << 10
	// A run ends at runEvents or runChunks. With its last chunk, it has fewer than 65,536 events.
	runEvents, runChunks = 16_384, 1024
	bucketBits           = 9
	// generationBits gives the events of a generation, whose buckets are deleted together.
	generationBits = 20

	hashBytes = 4
	// outlineHeaderBytes covers the latest time and the size of a chunk's events.
	outlineHeaderBytes = 8 + 4
	// slotBytes covers a hash, and the number of its chunk relative to the run.
	slotBytes = hashBytes + 2

	// bytesPerOperation converts buffered events to index operations of about the same cost.
	bytesPerOperation = 128

	// skewMaxMs is how far the clocks of replicas may differ. A time that is further in the future
	// comes from a wrong clock.
	skewMaxMs = 60_000
)

// Journal collects the events that a schedule finds in its logs, and writes them with the index
// change that applies those batches. It is not safe for concurrent use.
type Journal struct {
	State
	store Store
	isOn  func() bool

	chunks   []chunk // not stored yet
	buffered int     // their size
	flushed  int     // their size at the last Flush
	encoded  []byte  // the State in the last change
}

type chunk struct {
	first           seq
	latest          UnixMs
	events, outline []byte
}

// NewJournal returns an empty journal. While isOn returns false, it discards new events.
func NewJournal(store Store, isOn func() bool) *Journal {
	return &Journal{store: store, isOn: isOn}
}

// Load reads the stored journal, for an index that has the given stamp and has applied the logs up
// to applied. If another version has changed the index, history begins again at now, and isNew is
// set.
func (j *Journal) Load(stamp Stamp, applied Ends, now UnixMs) (isNew bool, err error) {
	if err := j.store.Get([]byte{tableState}, j.decode); err != nil {
		return false, err
	}
	if isNew = j.stamp != stamp; isNew {
		j.LoseBefore(now)
		j.stamp, j.have = stamp, applied
	}
	j.have = j.have.union(applied)
	return isNew, nil
}

// LoseBefore notes that events before the given time may be missing.
func (j *Journal) LoseBefore(t UnixMs) { j.Since = max(j.Since, t) }

// IsAhead reports whether a wrong clock has left a start of history that is after now.
func (s *State) IsAhead(now UnixMs) bool { return max(s.Since, s.archivedSince) > now+skewMaxMs }

// Rewind lowers the start of history to now, which must be trusted. Whatever was lost has happened
// before now, even if it had a later time.
func (j *Journal) Rewind(now UnixMs) {
	j.Since, j.archivedSince = min(j.Since, now), min(j.archivedSince, now)
}

// Add adds an event, unless the journal already has that part of the logs.
func (j *Journal) Add(r *Raw) {
	if !j.have.covers(&r.Event) {
		j.add(r)
	}
}

func (j *Journal) add(r *Raw) {
	if !j.isOn() {
		j.LoseBefore(r.Time + 1)
		return
	}
	if n := len(j.chunks); n == 0 || len(j.chunks[n-1].events) >= chunkBytes {
		// Most changes have a few events, and about as many as the one before.
		size := chunkBytes + chunkBytes/16
		if n == 0 {
			size = min(size, j.flushed)
		}
		j.chunks = append(j.chunks, chunk{
			latest: r.Time, events: make([]byte, 0, max(size, 64)),
			outline: make([]byte, outlineHeaderBytes, 32+size/8),
		})
	}
	c := &j.chunks[len(j.chunks)-1]
	before := len(c.events)
	c.events, c.latest = r.append(c.events), max(c.latest, r.Time)
	c.outline = binary.BigEndian.AppendUint32(c.outline, hashOf(r.ID)|r.Kind.class())
	j.buffered += len(c.events) - before
	if r.Kind == Cancelled || r.Kind == Replaced || r.Kind == Ended || r.Kind == Expired ||
		r.Kind == RunSkipped && r.NewDue == 0 {
		j.undecided = 1
	}
}

// IsUndecided reports whether a record has ended since the last call of Decide. A replay reads the
// staging log first, so it may then have to find deliveries of records that are no longer pending.
func (j *Journal) IsUndecided() bool { return j.undecided != 0 }

// Decide notes that the committed deliveries have been added.
func (j *Journal) Decide() { j.undecided = 0 }

// Operations returns the cost of storing the new events, in index operations.
func (j *Journal) Operations() int {
	return (j.buffered + bytesPerOperation - 1) / bytesPerOperation
}

// Advance notes that the next change stores the index with the given stamp, and that the events
// below the given offsets have been added.
func (j *Journal) Advance(stamp Stamp, to Ends) { j.stamp, j.have = stamp, j.have.union(to) }

// Flush writes the new events and the state. The caller must apply the change, or discard the
// journal.
func (j *Journal) Flush(w Writer) error {
	stored, from := j.next, 0
	for i := range j.chunks {
		c := &j.chunks[i]
		c.first = j.next
		binary.BigEndian.PutUint64(c.outline, uint64(c.latest))
		binary.BigEndian.PutUint32(c.outline[8:], uint32(len(c.events)))
		w.SetHistory(seqKey(tableChunks, c.first), c.events)
		w.SetHistory(seqKey(tableOutline, c.first), c.outline)
		j.next += seq(len(c.outline)-outlineHeaderBytes) / hashBytes
		j.bytes += int64(len(c.events))
		j.unindexed++
		if j.unindexed >= runChunks || j.next-j.indexed >= runEvents {
			if err := j.writeRun(w, stored, j.chunks[from:i+1]); err != nil {
				return err
			}
			from = i + 1
		}
	}
	j.chunks, j.buffered, j.flushed, j.encoded = nil, 0, j.buffered, j.append(j.encoded[:0])
	w.SetHistory([]byte{tableState}, j.encoded)
	return nil
}

// writeRun writes the buckets of all unindexed chunks: those below stored, and the fresh ones.
func (j *Journal) writeRun(w Writer, stored seq, fresh []chunk) error {
	slots := make([]uint64, 0, j.next-j.indexed)
	var ends [1 << bucketBits]int
	add := func(first seq, outline []byte) bool {
		for p := outline[outlineHeaderBytes:]; len(p) > 0; p = p[hashBytes:] {
			hash := binary.BigEndian.Uint32(p)
			slots = append(slots, uint64(hash)<<16|uint64(first-j.indexed))
			ends[bucketOf(hash)] += slotBytes
		}
		return true
	}
	if err := eachOutline(j.store, j.indexed, stored, add); err != nil {
		return err
	}
	for i := range fresh {
		add(fresh[i].first, fresh[i].outline)
	}
	var buckets [1 << bucketBits][]byte
	free := make([]byte, len(slots)*slotBytes)
	for b, size := range ends {
		buckets[b], free = free[:0:size], free[size:]
	}
	for _, slot := range slots {
		b := &buckets[bucketOf(uint32(slot>>16))]
		*b = binary.BigEndian.AppendUint32(*b, uint32(slot>>16))
		*b = binary.BigEndian.AppendUint16(*b, uint16(slot))
	}
	for b, value := range buckets {
		if len(value) > 0 {
			w.SetHistory(bucketKey(j.indexed>>generationBits, b, j.indexed), value)
		}
	}
	j.indexed, j.unindexed = j.next, 0
	return nil
}

func bucketOf(hash uint32) int { return int(hash >> (32 - bucketBits)) }

func bucketKey(generation int64, bucket int, run seq) []byte {
	k := append(make([]byte, 0, 1+4+2+8), tableBuckets)
	k = binary.BigEndian.AppendUint32(k, uint32(generation))
	k = binary.BigEndian.AppendUint16(k, uint16(bucket))
	return binary.BigEndian.AppendUint64(k, uint64(run))
}

// eachOutline calls fn for the chunks that begin in [from, to), until fn returns false.
func eachOutline(store Store, from, to seq, fn func(first seq, outline []byte) bool) error {
	if from >= to {
		return nil
	}
	return store.Scan(seqKey(tableOutline, from), seqKey(tableOutline, to), func(k, v []byte) bool {
		return fn(seqOf(k), v)
	})
}

// firstGeneration returns the oldest generation with a run that may reach the event n.
func firstGeneration(n seq) int64 { return max(n-2*runEvents, 0) >> generationBits }

// Expiry is a prefix of a journal that can be deleted.
type Expiry struct {
	from, to seq
	bytes    int64
	latest   UnixMs
}

// PlanExpiry returns the leading chunks that have only events before cutoff, or that exceed
// maxBytes. Each deletion costs the index the same, so ok is false until the first chunk is older
// than overdue or the journal is too large. Events from the future expire with the chunk that
// follows them.
func (s *State) PlanExpiry(
	store Store, now, cutoff, overdue UnixMs, maxBytes int64,
) (x Expiry, ok bool, err error) {
	x.from, x.to = s.first, s.first
	if s.bytes > maxBytes {
		maxBytes -= maxBytes / 8
	}
	var (
		ahead  []seq // the chunks after x.to, which all have events from the future
		bytes  int64
		failed error
	)
	err = eachOutline(store, s.first, s.next, func(first seq, outline []byte) bool {
		latest, fits := UnixMs(binary.BigEndian.Uint64(outline)), s.bytes-x.bytes <= maxBytes
		bytes += int64(binary.BigEndian.Uint32(outline[8:]))
		if latest > now+skewMaxMs {
			if ahead, latest = append(ahead, first), 0; fits {
				return true
			}
		}
		if fits && (latest >= cutoff || x.to == x.from && latest >= overdue) {
			return false
		}
		if latest, failed = latestUpTo(store, ahead, latest, now+skewMaxMs); failed != nil ||
			fits && latest >= cutoff {
			return false
		}
		x.to = first + seq(len(outline)-outlineHeaderBytes)/hashBytes
		x.bytes, x.latest, ahead = bytes, max(x.latest, latest), ahead[:0]
		return true
	})
	err = cmp.Or(err, failed)
	return x, x.to > x.from && err == nil, err
}

// latestUpTo raises latest to the times of the events in the given chunks that are not after limit.
func latestUpTo(store Store, chunks []seq, latest, limit UnixMs) (UnixMs, error) {
	raise := func(r *Raw) error {
		if r.Time <= limit {
			latest = max(latest, r.Time)
		}
		return nil
	}
	for _, first := range chunks {
		err := store.Get(seqKey(tableChunks, first), func(p []byte) error { return eachRaw(p, raise) })
		if err != nil {
			return 0, err
		}
	}
	return latest, nil
}

// Expire deletes a prefix that was planned for this journal. The caller then calls Flush.
func (j *Journal) Expire(w Writer, x Expiry) {
	w.DeleteHistory(seqKey(tableChunks, x.from), seqKey(tableChunks, x.to))
	w.DeleteHistory(seqKey(tableOutline, x.from), seqKey(tableOutline, x.to))
	if from, to := firstGeneration(x.from), firstGeneration(x.to); from < to {
		w.DeleteHistory(bucketKey(from, 0, 0), bucketKey(to, 0, 0))
	}
	j.first, j.indexed, j.bytes = x.to, max(j.indexed, x.to), j.bytes-x.bytes
	j.LoseBefore(x.latest + 1)
}
