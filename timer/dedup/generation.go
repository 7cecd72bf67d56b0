package dedup

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

// generation holds the IDs of consecutive appends, which are saved together. A node with many
// partitions has millions of IDs in generations. A Go map would need three times the memory, and
// the garbage collector would follow a pointer to each ID.
type generation struct {
	text      strings.Builder // all IDs, in the order of entries
	entries   []idEntry
	locations []location // shared by consecutive IDs
	slots     slots      // indexes entries
	ends      Ends       // log end offsets when the generation was sealed
}

// idEntry has the end of an ID in generation.text, and the index of its location.
type idEntry struct{ end, location uint32 }

// location describes the latest record with a given ID.
type location struct {
	appended UnixMs
	end      batch.Offset // end offset of the record's batch
	log      Log
}

func newGeneration() *generation { return &generation{slots: newSlots(0)} }

func (g *generation) len() int { return len(g.entries) }

func (g *generation) id(i int) string {
	var from uint32
	if i > 0 {
		from = g.entries[i-1].end
	}
	return g.text.String()[from:g.entries[i].end]
}

func (g *generation) location(i int) location { return g.locations[g.entries[i].location] }

// find returns the location of an ID. hash is its idfilter.Hash.
func (g *generation) find(id string, hash uint64) (p location, ok bool) {
	if s := g.slots.find(hash, func(i int) bool { return g.id(i) == id }); !s.isFree() {
		return g.location(s.index()), true
	}
	return p, false
}

// add adds an ID, or changes its location.
func (g *generation) add(id string, p location) {
	if n := len(g.locations); n == 0 || g.locations[n-1] != p {
		g.locations = append(g.locations, p)
	}
	g.slots.reserve(g.len() + 1)
	hash := idfilter.Hash(id)
	s := g.slots.find(hash, func(i int) bool { return g.id(i) == id })
	if s.isFree() {
		s.set(hash, g.len())
		g.text.Grow(len(id)) // Unlike a write, this doubles the buffer.
		g.text.WriteString(id)
		g.entries = append(g.entries, idEntry{end: uint32(g.text.Len())})
	}
	g.entries[s.index()].location = uint32(len(g.locations) - 1)
}

// isFull reports whether the generation should be sealed.
func (g *generation) isFull() bool { return max(g.len(), len(g.locations)) >= generationIDs }

// truncate removes the IDs of the batches that end beyond the given offsets.
func (g *generation) truncate(to Ends) {
	isBeyond := func(p location) bool { return p.end > to[p.log] }
	if !slices.ContainsFunc(g.locations, isBeyond) {
		return
	}
	old := *g
	*g = generation{slots: newSlots(old.len()), ends: old.ends}
	for i := range old.len() {
		if p := old.location(i); !isBeyond(p) {
			g.add(old.id(i), p)
		}
	}
}

// sortEntry lets most comparisons of two IDs use a number instead of their text.
type sortEntry struct {
	head  uint64 // the eight bytes after the prefix that all IDs share
	index int
}

// sorted returns the indexes of the entries in the order of their IDs.
func (g *generation) sorted() []sortEntry {
	var prefix string
	for i := range g.len() {
		if i == 0 {
			prefix = g.id(0)
		}
		for !strings.HasPrefix(g.id(i), prefix) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	all := make([]sortEntry, g.len())
	for i := range all {
		var head [8]byte
		copy(head[:], g.id(i)[len(prefix):])
		all[i] = sortEntry{binary.BigEndian.Uint64(head[:]), i}
	}
	slices.SortFunc(all, func(a, b sortEntry) int {
		if a.head != b.head {
			return cmp.Compare(a.head, b.head)
		}
		return strings.Compare(g.id(a.index), g.id(b.index))
	})
	return all
}

// slots is a hash table, with linear probing, of the indexes of IDs that its user keeps in a list.
// Its length is a power of two, and at least a quarter of it is free.
type slots []slot

// slot has the low half of an ID's hash, and the ID's index plus one.
type slot struct{ hash, number uint32 }

func (s *slot) isFree() bool { return s.number == 0 }

func (s *slot) index() int { return int(s.number - 1) }

func (s *slot) set(hash uint64, index int) { *s = slot{uint32(hash), uint32(index + 1)} }

func newSlots(ids int) slots { return make(slots, 1<<bits.Len(uint(ids+ids/3))) }

// find returns the slot of the ID whose index matches, or else the free slot for that ID.
func (all slots) find(hash uint64, matches func(index int) bool) *slot {
	for i := uint32(hash); ; i++ {
		s := &all[i&uint32(len(all)-1)]
		if s.isFree() || s.hash == uint32(hash) && matches(s.index()) {
			return s
		}
	}
}

// reserve makes room for a total of ids.
func (all *slots) reserve(ids int) {
	if ids+ids/3 < len(*all) {
		return
	}
	grown := newSlots(ids)
	for _, s := range *all {
		if !s.isFree() {
			*grown.find(uint64(s.hash), func(int) bool { return false }) = s
		}
	}
	*all = grown
}
