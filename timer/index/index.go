package index

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// UnixMs is a point in time in Unix milliseconds.
type UnixMs = clock.UnixMs

// Offset is an offset in the staging log or in the partition log.
type Offset = batch.Offset

// Applied records how far a partition's two logs have been applied to the index. It is written
// atomically with the entries, so the index is consistent with it after any crash.
type Applied struct {
	Staging      Offset    // all staging-log batches below this offset are applied
	PartitionLog Offset    // all deliveries below this offset are applied
	SettledTo    Offset    // deliveries below this offset have a settlement below Staging
	Low          entry.Key // lower bound of all keys; lets scans skip tombstones
	Pending      int64     // entries in the index
	// PendingBytes is the sum of Entry.Length over all entries: how much of the staging log is
	// still needed.
	PendingBytes int64
	// DueNowFrom is the lowest staging offset that may hold a pending due-now record, whose producer
	// waits for the delivery. Recovery searches for such records from there.
	DueNowFrom Offset
	// Relocation is the staging range in which the entries' byte positions may be stale.
	Relocation Relocation
	Ended      int64 // ID mappings of ended records
	Paused     bool  // an operator has paused the deliveries
}

// Change is an atomic update of one partition's index. Removals take effect before additions.
type Change struct {
	Add       []entry.Entry
	Update    []entry.Entry // new values for records that are already indexed
	Remove    []entry.Key
	IDs       []IDMapping
	Overrides []Override
	Rows      []Row
	Facts     []Fact
	Holds     map[string]Hold // the schedule IDs whose marks change
	// RemoveFrom and RemoveTo additionally delete the key range [RemoveFrom, RemoveTo), which may be
	// empty.
	RemoveFrom, RemoveTo entry.Key
	// The next three fields only serve the Summary. Rekeyed is the number of entries at the start of
	// Update that have a new key. RemoveRecurring repeats the removed keys of recurring records.
	// merged has the keys that MergeRemovals has taken out of Remove.
	Rekeyed         int
	RemoveRecurring []entry.Key
	merged          []entry.Key
	history         historyChange
	// Applied is stored unless it is nil. A rebuild omits it until the last change, so that an
	// incomplete index is rebuilt again.
	Applied *Applied
}

// Reset empties the change and keeps its buffers.
func (c *Change) Reset() {
	*c = Change{
		Add: c.Add[:0], Update: c.Update[:0], Remove: c.Remove[:0], IDs: c.IDs[:0],
		Overrides: c.Overrides[:0], RemoveRecurring: c.RemoveRecurring[:0], Rows: c.Rows[:0],
	}
}

// Len returns the number of operations in the change.
func (c *Change) Len() int {
	return len(c.Add) + len(c.Update) + len(c.Remove) + len(c.IDs) + len(c.Overrides) + len(c.Rows) +
		len(c.Holds) + len(c.Facts)
}

// IDMapping maps a schedule ID to its entry. The entry's byte position is not stored.
type IDMapping struct {
	ID string
	entry.Entry
	// Ended, unless it is empty, is the stored form of a staging.Ended. The record then has no entry,
	// and Entry has only its first position.
	Ended   string
	Deleted bool // there is no mapping, and Entry is ignored
}

// IsWhole reports whether the mapping has a single record's current entry, so that a cancellation
// need not read that. Otherwise it has only a key, and a due-time override may have a later one.
func (m *IDMapping) IsWhole() bool { return m.Length > 0 && !m.Flags.Has(entry.Recurs) }

// Override is a due-time override. It holds the current key of a record that was moved or is past
// its first occurrence. The key of any other record can be derived from the staging log.
type Override struct {
	Key       entry.Key
	Scheduled UnixMs // time of this occurrence by the rule, ignoring moves
	Deleted   bool   // delete the override; only Key.Position is used
}

// Snapshot is a point-in-time view of one partition's index. It pins disk space, and must be closed
// before the index.
type Snapshot interface {
	// Scan calls fn with every entry, in order, until fn returns false.
	Scan(fn func(e entry.Entry) bool) error
	// ScanFacts calls fn with the record of every fact, until fn returns false.
	ScanFacts(fn func(e entry.Entry) bool) error
	// Override is like Index.Override.
	Override(first entry.Position) (ov Override, ok bool, err error)
	Close() error
}

// Cursor reads the entries of one partition, and does not see later changes. It must be closed.
type Cursor interface {
	// Get is like Index.Get, but needs no search for the entry that follows the previous one.
	Get(k entry.Key) (e entry.Entry, ok bool, err error)
	Close() error
}

// Index stores the pending records of all partitions in due order. Partitions are independent of
// each other. The caller must serialize the changes of one partition. Reads may run at any time,
// and see each change completely or not at all.
//
// A change is only guaranteed to be durable after Flush or Close. A crash preserves a prefix of the
// changes.
type Index interface {
	// Load returns the partition's Applied. ok is false if the partition is unknown or its rebuild did
	// not finish.
	Load(p PartitionNumber) (a Applied, ok bool, err error)
	// Apply applies c atomically.
	Apply(p PartitionNumber, c *Change) error
	// IsBehind reports whether the index has a compaction backlog. Callers should then throttle the
	// changes that can wait, so that urgent changes do not stall.
	IsBehind() bool
	// AwaitRoom waits while a large change could stall all others, or until stop is closed.
	AwaitRoom(stop <-chan struct{})
	// PauseCompactions leaves the CPU to a catch-up until resume is called. It has an effect only in
	// the first seconds after Open.
	PauseCompactions() (resume func())
	// Scan calls fn for up to limit entries in key order, starting at from, until fn returns false.
	Scan(p PartitionNumber, from entry.Key, limit int, fn func(e entry.Entry) bool) error
	// Get returns the entry with key k, if it exists.
	Get(p PartitionNumber, k entry.Key) (e entry.Entry, ok bool, err error)
	// Cursor returns a reader for keys that mostly ascend.
	Cursor(p PartitionNumber) (Cursor, error)
	// LookupID returns the key of the entry with the given schedule ID, if there is one.
	LookupID(p PartitionNumber, id string) (k entry.Key, ok bool, err error)
	// FindID returns the mapping of a schedule ID, and whether that took a read of the database.
	// During a change of the ID, the result may be the earlier one.
	FindID(p PartitionNumber, id string) (m IDMapping, wasRead bool, err error)
	// FindIDs is FindID for IDs that have passed MayHaveIDs. It calls fn in any order. A later call
	// for the same IDs finds them in memory.
	FindIDs(p PartitionNumber, ids []string, fn func(i int, m IDMapping)) error
	// MayHaveIDs sets marks[i] if an entry may have the ID whose idfilter.Hash is hashes[i], and
	// reports whether it set any. It only consults the in-memory filter.
	MayHaveIDs(p PartitionNumber, hashes []uint64, marks []bool) bool
	// PlanIDFilter returns nil unless the in-memory filter, which rules out absent IDs, has to be
	// built. The call must be serialized with the partition's changes, and follow the end of any
	// earlier build. build may run beside the changes, and reads three million IDs in about a second.
	PlanIDFilter(p PartitionNumber, idsMax int64) (build func(stop <-chan struct{}))
	// ListIDs returns up to limit schedule IDs of entries that have the prefix, in ascending order
	// starting at from.
	ListIDs(p PartitionNumber, prefix, from string, limit int) (ids []string, err error)
	// ScanIDs is like ListIDs, but includes ended records, and stops when fn returns false. The
	// mappings of entries have only their ID.
	ScanIDs(p PartitionNumber, prefix, from string, fn func(m IDMapping) bool) error
	// ListHolds returns the marks of the schedule IDs that have one.
	ListHolds(p PartitionNumber) (map[string]Hold, error)
	// Row returns the row of a schedule ID. It has only the ID if there is none.
	Row(p PartitionNumber, id string) (Row, error)
	// ListRows returns up to limit rows, in ascending order of their IDs, starting at from.
	ListRows(p PartitionNumber, from string, limit int) ([]Row, error)
	// Fact returns the fact with a key. It is Deleted if there is none.
	Fact(p PartitionNumber, key string) (Fact, error)
	// FactKeys calls fn with the ascending keys in [from, to), until fn returns false.
	FactKeys(p PartitionNumber, from, to string, fn func(key string) bool) error
	// ViewFacts calls fn with a view that no later change affects. It is valid until fn returns.
	ViewFacts(p PartitionNumber, fn func(v *FactView) error) error
	// Summary returns the summary of the partition's due times. It is valid after Load or Drop, and
	// stays the same object until the partition is deleted.
	Summary(p PartitionNumber) *Summary
	// Override returns the due-time override of the record with the given first position, if it has
	// one.
	Override(p PartitionNumber, first entry.Position) (ov Override, ok bool, err error)
	// Snapshot returns a view of the partition's current state. The caller must close it.
	Snapshot(p PartitionNumber) (Snapshot, error)
	// History returns a reader of the keys that Change.SetHistory has written.
	History(p PartitionNumber) History
	// Drop deletes the partition's entries, ID mappings, overrides, rows, holds, facts, history
	// and Applied.
	Drop(p PartitionNumber) error
	// Flush makes all changes so far durable.
	Flush() error
}

// PartitionNumber identifies a partition in the index. Numbers are never reused.
type PartitionNumber uint64

// Relocation is a range of the staging log whose batches are being rewritten with fewer records,
// which changes the records' byte positions. Entries in the range may be stale. A reader detects
// this and searches the batch for the record.
type Relocation struct{ From, To Offset }

// IsNone reports whether the range is empty.
func (r Relocation) IsNone() bool { return r.From >= r.To }

// rangeRemovesMin is the number of removals at which a range deletion becomes cheaper than point
// deletions.
const rangeRemovesMin = 256

// MergeRemovals replaces the removals below to with one deletion of [from, to), if there are many.
// from and to are the old and new Applied.Low. Thousands of adjacent tombstones would slow down
// later seeks.
func (c *Change) MergeRemovals(from, to entry.Key) {
	if len(c.Remove) < rangeRemovesMin || !from.Less(to) {
		return
	}
	kept := 0
	for i, k := range c.Remove {
		if !k.Less(to) {
			c.Remove[kept], c.Remove[i] = k, c.Remove[kept]
			kept++
		}
	}
	c.Remove, c.merged, c.RemoveFrom, c.RemoveTo = c.Remove[:kept], c.Remove[kept:], from, to
}
