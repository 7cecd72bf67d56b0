package recordid

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/idfilter"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// GroupID identifies a Raft group.
type GroupID = metadata.ReplicaGroupID

const (
	// wantEvery is the time between two requests for the missing listings.
	wantEvery = time.Second
	// spareIDs is the number of IDs that a filter takes beyond twice its listing before it is stale.
	spareIDs = 1 << 14
)

// OwnerOf returns the partition whose Raft group has an ID in its directory. All brokers must
// agree on it, so the hash must never change.
func OwnerOf(id string, partitions int) int {
	return int(xxhash.Sum64String(id) % uint64(partitions))
}

// Directory knows, for the IDs that one Raft group owns, which Raft groups of the topic may have
// them. It has a Bloom filter for each of those, which begins with a listing of its IDs, and then
// gets each ID that its batches register. It is only in memory. "The directory" in
// cluster/DESIGN.md has the rules.
type Directory struct {
	groups []GroupID // all of the topic, ascending
	mu     struct {
		lockorder.Mutex[lockorder.Leaf]
		holders []holder // as in groups; nil after Reset
		// stamp changes with the marks, and is 0 until every Raft group is listed.
		stamp    uint64
		wantedAt time.Duration
	}
}

// holder is what a directory knows about one Raft group.
type holder struct {
	idfilter.Pair
	token  uint64 // of the listing that fills Next
	listed int64  // the IDs in Ready when it was installed
	marks  []staging.Mark
}

// NewDirectory returns a directory that knows nothing.
func NewDirectory(groups []GroupID) *Directory { return &Directory{groups: groups} }

// Reset forgets everything, including the listings in progress.
func (d *Directory) Reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.holders, d.mu.stamp = nil, 0
}

// holderLocked returns nil for a Raft group that is not among the topic's.
func (d *Directory) holderLocked(id GroupID) *holder {
	i, isKnown := slices.BinarySearch(d.groups, id)
	if !isKnown {
		return nil
	}
	if d.mu.holders == nil {
		d.mu.holders = make([]holder, len(d.groups))
	}
	return &d.mu.holders[i]
}

// Register notes that the Raft group l.From may have the IDs in l.Scheduled, and returns which
// others may. Both happen at once, so the later of two batches with one ID learns of the earlier.
func (d *Directory) Register(l *Lookup) *LookupResult {
	keys := Hashes(l.Scheduled)
	d.mu.Lock()
	defer d.mu.Unlock()
	own := d.holderLocked(l.From)
	if own == nil { // A regroup has taken place, and no filter would have these IDs.
		d.mu.holders, d.mu.stamp = nil, 0
		return &LookupResult{IsUnknown: true}
	}
	own.AddNew(keys)
	if d.mu.stamp == 0 {
		return &LookupResult{IsUnknown: true}
	}
	found := &LookupResult{}
	for i, id := range d.groups {
		h := &d.mu.holders[i]
		if l.Stamp != d.mu.stamp {
			found.Stamp, found.Marks = d.mu.stamp, append(found.Marks, h.marks...)
		}
		if h == own {
			continue
		}
		if matches := h.Ready.Matches(keys); len(matches) > 0 {
			found.Holders = append(found.Holders, Holder{id, matches})
		}
	}
	return found
}

// Wanted returns the Raft groups that should list their IDs, because their filters are missing or
// stale. It returns none within wantEvery of the last time.
func (d *Directory) Wanted(now time.Duration) (wanted []GroupID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.wantedAt != 0 && now-d.mu.wantedAt < wantEvery {
		return nil
	}
	d.mu.wantedAt = now
	for _, id := range d.groups {
		if h := d.holderLocked(id); h.Ready == nil || h.Added() > 2*h.listed+spareIDs {
			wanted = append(wanted, id)
		}
	}
	return wanted
}

// Begin starts a listing of about count IDs, and returns its token, or 0 for an unknown Raft group.
// It ends any earlier listing, so that a delayed message cannot complete a filter that lacks IDs.
func (d *Directory) Begin(from GroupID, count int64) (token uint64) {
	next := idfilter.NewPrecise(count)
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.holderLocked(from)
	if h == nil {
		return 0
	}
	h.Next, h.token = next, newStamp()
	return h.token
}

// Page is a part of a listing.
type Page struct {
	Token  uint64         `json:"token"`
	IDs    IDs            `json:"ids"`
	IsLast bool           `json:"last,omitempty"`
	Marks  []staging.Mark `json:"marks,omitempty"` // only in the last page
}

// Add adds a page to its listing. It returns false if that has ended.
func (d *Directory) Add(from GroupID, p *Page) bool {
	keys := Hashes(p.IDs)
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.holderLocked(from)
	if h == nil || h.Next == nil || h.token != p.Token {
		return false
	}
	h.Next.AddNew(keys)
	if !p.IsLast {
		return true
	}
	h.Install()
	h.listed, h.marks = h.Added(), p.Marks
	if !slices.ContainsFunc(d.mu.holders, func(h holder) bool { return h.Ready == nil }) {
		d.mu.stamp = newStamp()
	}
	return true
}

// newStamp returns a number that no other process uses, and that is not 0.
func newStamp() uint64 { return rand.Uint64() | 1 }

// KnownMarks has the latest mark of each partition that a Raft group has heard of. With it, a
// directory sends its marks only when they have changed. The zero value knows none.
type KnownMarks struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		stamps map[GroupID]uint64 // of the directories whose marks are included
		marks  map[int32]staging.Mark
		list   []staging.Mark // never changed in place
	}
}

// Stamp returns Lookup.Stamp for a directory.
func (k *KnownMarks) Stamp(of GroupID) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.stamps[of]
}

// Take moves the marks out of a Raft group's result.
func (k *KnownMarks) Take(from GroupID, r *LookupResult) {
	if r.Stamp == 0 && len(r.Marks) == 0 {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.marks == nil {
		k.mu.stamps, k.mu.marks = map[GroupID]uint64{}, map[int32]staging.Mark{}
	}
	for _, m := range r.Marks {
		last := k.mu.marks[m.Partition]
		m.LogStart = max(m.LogStart, last.LogStart)
		if m.End < last.End {
			m.Before, m.End = last.Before, last.End
		}
		if m != last {
			k.mu.marks[m.Partition], k.mu.list = m, nil
		}
	}
	if r.Stamp != 0 {
		k.mu.stamps[from] = r.Stamp
	}
	r.Marks = nil
}

// List returns the marks. The caller must not change them.
func (k *KnownMarks) List() []staging.Mark {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.list == nil && len(k.mu.marks) > 0 {
		for _, partition := range slices.Sorted(maps.Keys(k.mu.marks)) {
			k.mu.list = append(k.mu.list, k.mu.marks[partition])
		}
	}
	return k.mu.list
}
