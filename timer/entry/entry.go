package entry

import (
	"cmp"
	"slices"
)

// Entry is a pending record in the index: when it is due and where its bytes are. It has no
// pointers, so that a million of them cost the garbage collector nothing.
type Entry struct {
	Key
	Delta  int32 // staging offset minus the base offset of its staged batch
	At     int32 // byte position of the record, with its length, in the staged batch
	Length int32 // bytes of the record, with its length
	Flags  Flags
}

// Flags say more about an entry.
type Flags uint16

// The flags of an entry.
const (
	// DueNow: it was due already when it was appended: its producer's answer waits for the
	// delivery.
	DueNow Flags = 1 << iota
	// Named: it has an id, under which the index finds its key.
	Named
	// Recurs: after its delivery comes the next one.
	Recurs
	// Landed: a recurring record whose delivery has landed. It waits for the command that says
	// when the next one is.
	Landed
	// Doomed: it was replaced or cancelled while its delivery was on its way. Should a crash
	// take that delivery back, there is none.
	Doomed
	// HasTerms: its decision has terms, which a delivery reads.
	HasTerms
	// Moved: an operator has moved it: its due time is not the one of its decision, or of its
	// rule.
	Moved

	AllFlags = Moved<<1 - 1
)

// Has says whether one of the flags is set.
func (f Flags) Has(one Flags) bool { return f&one != 0 }

// IsPlaced says whether the entry's due time is another one than that of its decision, so that the
// index keeps its place.
func (e Entry) IsPlaced() bool { return e.Occurrence > 0 || e.Flags.Has(Moved) }

// IsRecordOf says whether two entries are of one record, whenever they are due.
func (e Entry) IsRecordOf(o Entry) bool {
	return e.First() == o.First() && e.Delta == o.Delta && e.Length == o.Length
}

// Base returns the base offset of the staged batch that holds the record.
func (e Entry) Base() Offset { return e.Offset - Offset(e.Delta) }

// Sort sorts entries by key.
func Sort(entries []Entry) {
	inOrder := func(a, b Entry) int {
		if a.Due != b.Due {
			return cmp.Compare(a.Due, b.Due)
		}
		return a.Key.Compare(b.Key)
	}
	if !slices.IsSortedFunc(entries, inOrder) {
		slices.SortFunc(entries, inOrder)
	}
}
