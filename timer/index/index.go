package index

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// UnixMs is a point in time in Unix milliseconds.
type UnixMs = clock.UnixMs

// Offset is an offset in the staging log or in the partition log; names say which.
type Offset = batch.Offset

// Applied says how far the index of a partition has followed the two logs. It is written together
// with the entries, so that what survives a crash is always a consistent prefix.
type Applied struct {
	Staging   Offset    // every staged batch below this staging offset is in the index
	Visible   Offset    // every delivery below this partition-log offset is out of the index
	SettledTo Offset    // every delivery below it has its settlement below Staging
	Low       entry.Key // no entry is below it: where a seek starts, past what deletes left behind
	Pending   int64     // entries in the index
	// PendingBytes is the sum of Entry.Length over all entries: how much of the staging log is
	// still needed.
	PendingBytes int64
	// DueNowFrom is a staging offset: no entry below it was due already at its append. A start looks
	// from there on for records that producers wait for.
	DueNowFrom Offset
	// Relocation is the range of the staging log in which records may lie elsewhere in their batches
	// than the entries say.
	Relocation Relocation
	Paused     bool // an operator has paused the deliveries
}

// Change is one atomic step of an index: entries come, entries go, and Applied says why. Removals
// take effect before additions.
type Change struct {
	Add    []entry.Entry
	Update []entry.Entry // that are there already, with other flags
	Remove []entry.Key
	Names  []Name
	Places []Place
	// RemoveFrom and RemoveTo delete the keys in [RemoveFrom, RemoveTo) at once, beside Remove.
	// Equal keys mean no range.
	RemoveFrom, RemoveTo entry.Key
	// Applied is stored unless it is nil. A rebuild leaves it out until its last change: an index
	// without it is rebuilt again.
	Applied *Applied
}

// Reset empties the change and keeps its buffers.
func (c *Change) Reset() {
	*c = Change{
		Add: c.Add[:0], Update: c.Update[:0], Remove: c.Remove[:0], Names: c.Names[:0],
		Places: c.Places[:0],
	}
}

// Len is how much the change has.
func (c *Change) Len() int {
	return len(c.Add) + len(c.Update) + len(c.Remove) + len(c.Names) + len(c.Places)
}

// Name says which entry has an id.
type Name struct {
	ID   string
	Key  entry.Key
	Gone bool // no entry has it any more; Key means nothing
}

// Place is the key of an entry whose due time is not the one of its decision: one that recurs, from
// its second occurrence on, or was moved. For all others the staging log has it.
type Place struct {
	Key       entry.Key
	Scheduled UnixMs // what its rule said, if it recurs; Key.Due may be another time
	Gone      bool   // the entry is there no more; only Key.Position means something
}

// Snapshot is what an index had of one partition at one moment. It costs the index space, and
// must be closed before it.
type Snapshot interface {
	// Scan calls fn with every entry, in order, until fn returns false.
	Scan(fn func(e entry.Entry) bool) error
	// Place is Index.Place.
	Place(first entry.Position) (pl Place, ok bool, err error)
	Close() error
}

// Index keeps the pending records of all partitions in due order. Partitions do not see each
// other; changes of one partition must not overlap, those of different partitions may, and what
// only reads may come at any time: it sees all of a change or nothing. What Apply
// took is durable only after Flush or Close, or when the index chose to write it out; a crash
// keeps a prefix of the changes.
type Index interface {
	// Load returns how far the partition's entries follow the logs; ok is false when the index
	// knows nothing of the partition or did not finish building it.
	Load(p PartitionNumber) (a Applied, ok bool, err error)
	// Apply makes one change.
	Apply(p PartitionNumber, c *Change) error
	// IsBehind says that the index has much to put in order: changes that can wait should come
	// slower for a while, so that those which cannot do not have to wait.
	IsBehind() bool
	// Scan calls fn with at most limit entries whose key is not below from, in order, until fn
	// returns false.
	Scan(p PartitionNumber, from entry.Key, limit int, fn func(e entry.Entry) bool) error
	// Get returns the entry of a key; ok is false if it is not there.
	Get(p PartitionNumber, k entry.Key) (e entry.Entry, ok bool, err error)
	// Named returns the key of the entry that has an id; ok is false if none has.
	Named(p PartitionNumber, id string) (k entry.Key, ok bool, err error)
	// MayBeNamed marks the ids, given by idfilter.Hash, that an entry may have, and says whether there
	// are any. It asks the filter in memory, and reads nothing.
	MayBeNamed(p PartitionNumber, hashes []uint64, marks []bool) bool
	// ReadNames prepares for look-ups of many ids that nobody has. There are about that many that
	// somebody has; three million take about a second. It is a change, as to what may overlap.
	ReadNames(p PartitionNumber, ids int64) error
	// Names returns at most limit ids that begin with prefix and are not below from, in their order.
	Names(p PartitionNumber, prefix, from string, limit int) (ids []string, err error)
	// EntryBytes estimates how much of the index's files the entries in [from, to) take, without a
	// look at them. What is not in files yet counts nothing.
	EntryBytes(p PartitionNumber, from, to entry.Key) (uint64, error)
	// Place returns the place of a record, by the position of its first occurrence; ok is false if
	// it is where its decision says, or not there.
	Place(p PartitionNumber, first entry.Position) (pl Place, ok bool, err error)
	// Snapshot keeps what the index has of the partition now, until it is closed.
	Snapshot(p PartitionNumber) (Snapshot, error)
	// Drop deletes everything of the partition.
	Drop(p PartitionNumber) error
	// Flush makes all changes so far durable.
	Flush() error
}

// PartitionNumber names a partition in the index. A number is never used for a second partition.
type PartitionNumber uint64

// Relocation is a range of the staging log whose batches are written anew with fewer records, so
// that their records lie at other bytes. While there is one, what the index says of that in the
// range may be wrong; a reader finds out and looks for the record in its batch.
type Relocation struct{ From, To Offset }

// IsNone says whether the range is empty.
func (r Relocation) IsNone() bool { return r.From >= r.To }

// rangeRemovesMin is from how many removals on one range deletion is cheaper than one for each.
const rangeRemovesMin = 1024

// MergeRemovals replaces the removals below the new low bound by one of the whole range, if they
// are many: thousands of single deletions in a row make a later seek over them slow.
func (c *Change) MergeRemovals(from, to entry.Key) {
	if len(c.Remove) < rangeRemovesMin || !from.Less(to) {
		return
	}
	kept := c.Remove[:0]
	for _, k := range c.Remove {
		if !k.Less(to) {
			kept = append(kept, k)
		}
	}
	c.Remove, c.RemoveFrom, c.RemoveTo = kept, from, to
}
