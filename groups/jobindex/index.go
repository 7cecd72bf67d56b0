package jobindex

import (
	"cmp"
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/index"
)

const (
	// readBytes is the size of a read from the log.
	readBytes = 256 << 10
	// A run ends with the read that reaches one of these limits.
	runEntriesMax, runBytesMax = 64 << 10, 32 << 20
	// runOffsetsMin is the number of missing offsets from which Advance writes a run. A smaller run
	// would take a key of the store for almost every record.
	runOffsetsMin = 4 * buckets
)

// Kind selects one of a partition's indexes. The values are stored.
type Kind byte

// The kinds of indexes.
const (
	Jobs    Kind = 1
	Letters Kind = 2
)

// Log is a partition log during one leader epoch.
type Log interface {
	LeaderEpoch() batch.LeaderEpoch
	// EpochEnd returns the end of an earlier leader epoch, or a negative offset if it is unknown.
	EpochEnd(e batch.LeaderEpoch) batch.Offset
	// Check returns an error once the leader epoch is over.
	Check() error
	// Bounds returns the range of the committed offsets.
	Bounds() (start, end batch.Offset)
	// Await appends complete batches from an offset on to dst. It appends none only if no committed
	// record follows. It waits for remote storage.
	Await(ctx context.Context, dst []byte, from batch.Offset, maxBytes int) ([]byte, error)
}

// KeysOf calls add with each key of each record in a batch.
type KeysOf func(ctx context.Context, b batch.Batch, add func(batch.Offset, Key)) error

// Index describes one index. It has no state in memory.
type Index struct {
	Kind   Kind
	Store  index.Aux
	Log    Log
	KeysOf KeysOf
}

type indexID struct {
	store index.Aux
	kind  Kind
}

// Indexes lets one caller at a time work on each index of a broker. The zero value is ready.
type Indexes struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		busy map[indexID]chan struct{} // each is closed at the end of its turn
	}
}

// Find returns the ascending offsets, from one on, of the committed records that may have one of
// the keys. After an error, the next call continues the work of this one.
func (all *Indexes) Find(
	ctx context.Context, x *Index, keys []Key, from batch.Offset,
) (found []batch.Offset, err error) {
	start, end := x.Log.Bounds()
	wanted := span{max(from, start), end}
	for isCovered := wanted.isEmpty(); !isCovered && err == nil; {
		err = all.inTurn(ctx, x, func(s *state) (err error) {
			gap := s.firstGap(wanted)
			if isCovered = gap.isEmpty(); !isCovered {
				return x.addRun(ctx, s, gap)
			}
			found, err = x.search(keys, wanted)
			return err
		})
	}
	if err = cmp.Or(err, x.Log.Check()); err != nil {
		return nil, err
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}

// Advance does a bounded part of the work that a Find from an offset on would have to do. It
// returns false if too little was left.
func (all *Indexes) Advance(
	ctx context.Context, x *Index, from batch.Offset,
) (hasAdvanced bool, err error) {
	start, end := x.Log.Bounds()
	wanted := span{max(from, start), end}
	if end-wanted.first < runOffsetsMin {
		return false, nil
	}
	err = all.inTurn(ctx, x, func(s *state) error {
		gap := s.firstGap(wanted)
		if hasAdvanced = !gap.isEmpty() && end-gap.first >= runOffsetsMin; !hasAdvanced {
			return nil
		}
		return x.addRun(ctx, s, gap)
	})
	return hasAdvanced, err
}

// inTurn calls f with the state of an index, while no other call has that.
func (all *Indexes) inTurn(ctx context.Context, x *Index, f func(*state) error) error {
	id := indexID{x.Store, x.Kind}
	for other := all.begin(id); other != nil; other = all.begin(id) {
		select {
		case <-other:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	defer all.end(id)
	s, err := x.load()
	if err != nil {
		return err
	}
	return f(&s)
}

// begin begins a turn, or else returns the channel of the current one.
func (all *Indexes) begin(id indexID) (other chan struct{}) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.mu.busy == nil {
		all.mu.busy = map[indexID]chan struct{}{}
	}
	if other = all.mu.busy[id]; other == nil {
		all.mu.busy[id] = make(chan struct{})
	}
	return other
}

func (all *Indexes) end(id indexID) {
	all.mu.Lock()
	defer all.mu.Unlock()
	close(all.mu.busy[id])
	delete(all.mu.busy, id)
}

// load returns the stored state. It covers nothing if the log may have lost a covered offset, which
// another record could have by now. The old entries stay, as harmless candidates.
func (x *Index) load() (s state, _ error) {
	_, err := x.Store.Get(stateKey(x.Kind), func(value []byte) error {
		s = stateOf(value)
		return nil
	})
	epoch := x.Log.LeaderEpoch()
	if n := len(s.covered); n > 0 && s.epoch != epoch && x.Log.EpochEnd(s.epoch) < s.covered[n-1].end {
		s = state{}
	}
	s.epoch = epoch
	return s, cmp.Or(err, x.Log.Check())
}

// addRun indexes the beginning of a gap. It stores what it has read before a failed read.
func (x *Index) addRun(ctx context.Context, s *state, gap span) error {
	gap.end = min(gap.end, (gap.first/generationOffsets+1)*generationOffsets)
	entries, end, failed := x.read(ctx, gap)
	if err := x.Log.Check(); err != nil || end == gap.first {
		return cmp.Or(failed, err)
	}
	change := index.AuxChange{Set: pairsOf(x.Kind, entries, end)}
	if start, _ := x.Log.Bounds(); start/generationOffsets > s.trimmedTo/generationOffsets {
		s.trimmedTo = start
		change.RemoveFrom, change.RemoveTo = generationKey(x.Kind, 0), generationKey(x.Kind, start)
	}
	s.cover(span{gap.first, end})
	change.Set = append(change.Set, index.AuxPair{Key: stateKey(x.Kind), Value: s.encode()})
	x.Store.AwaitRoom(ctx.Done())
	if ctx.Err() != nil { // On a full disk, the change could block.
		return cmp.Or(failed, ctx.Err())
	}
	return cmp.Or(x.Store.Apply(&change), failed)
}

// read returns the entries of the offsets from the beginning of a gap up to end.
func (x *Index) read(ctx context.Context, gap span) (entries []entry, end batch.Offset, err error) {
	var buffer []byte
	add := func(at batch.Offset, k Key) {
		if at >= gap.first && at < gap.end {
			entries = append(entries, entryOf(k, at))
		}
	}
	end = gap.first
	for bytes := 0; end < gap.end && len(entries) < runEntriesMax && bytes < runBytesMax; {
		if err = ctx.Err(); err == nil {
			buffer, err = x.Log.Await(ctx, buffer[:0], end, readBytes)
		}
		if start, _ := x.Log.Bounds(); err != nil && start > end { // Retention has passed the offset.
			return entries, min(start, gap.end), nil
		} else if err != nil {
			return entries, end, err
		}
		bytes += len(buffer)
		if len(buffer) == 0 { // Compaction has removed the rest.
			return entries, gap.end, nil
		}
		for b, rest, over := batch.Next(buffer); over == nil && end < gap.end; {
			if err = x.KeysOf(ctx, b, add); err != nil {
				return entries, end, err
			}
			end = min(b.LastOffset()+1, gap.end)
			b, rest, over = batch.Next(rest)
		}
	}
	return entries, end, nil
}

// search returns the candidates in a range that the index covers, in any order.
func (x *Index) search(keys []Key, in span) (found []batch.Offset, err error) {
	wanted := make([]entry, len(keys))
	for i, k := range keys {
		wanted[i] = entryOf(k, 0)
	}
	slices.Sort(wanted)
	for base := in.first - in.first%generationOffsets; base < in.end; base += generationOffsets {
		for some := range byBucket(wanted) {
			// The runs that end before the range have lower keys.
			from := bucketKey(x.Kind, base, some[0].bucket(), in.first+1)
			to := bucketKey(x.Kind, base, some[0].bucket()+1, 0)
			err = x.Store.ScanRange(from, to, func(_, value []byte) bool {
				for e := range entriesIn(value) {
					if _, isWanted := slices.BinarySearch(some, e.withoutOffset()); isWanted &&
						in.has(e.offset(base)) {
						found = append(found, e.offset(base))
					}
				}
				return true
			})
			if err != nil {
				return nil, err
			}
		}
	}
	return found, nil
}
