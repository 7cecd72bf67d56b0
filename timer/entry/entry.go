package entry

import (
	"cmp"
	"slices"
)

// Entry is the index entry of a pending record. It holds the due time and the record's location in
// the staging log. It has no pointers, so the garbage collector does not scan it.
type Entry struct {
	Key
	Delta  int32 // staging offset minus the base offset of its staged batch
	At     int32 // byte position of the record's length prefix in the staged batch
	Length int32 // size of the record, including the length prefix
	Flags  Flags
}

// Flags is a bit set of entry properties.
type Flags uint16

// The flags of an entry.
const (
	// DueNow marks a record that was already due when it was appended. The produce response waits for
	// its delivery.
	DueNow Flags = 1 << iota
	// HasID marks a record with a schedule ID, which the index maps to its key.
	HasID
	// Recurs marks a recurring record.
	Recurs
	// Committed marks a recurring record whose delivery is below the high watermark. The entry waits
	// for the command that sets its next due time. A leader need not store the flag.
	Committed
	// CancelledInFlight marks a record that was cancelled or replaced while its delivery was in
	// flight. If a crash loses that delivery, it is not repeated.
	CancelledInFlight
	// HasOptions marks a record with schedule options that must be read at delivery.
	HasOptions
	// Moved marks a record whose current run a command has moved, skipped to, paused or resumed.
	Moved
	// Paused marks a recurring record that skips its runs until an operator resumes it.
	Paused

	AllFlags = Paused<<1 - 1
)

// Has reports whether any of the given flags is set.
func (f Flags) Has(mask Flags) bool { return f&mask != 0 }

// HasOverride reports whether the due time differs from the one in the staged record. The index
// stores a due-time override for such an entry.
func (e Entry) HasOverride() bool { return e.Occurrence > 0 || e.Flags.Has(Moved) }

// IsRecordOf reports whether e and o refer to the same staged record, regardless of due time and
// occurrence.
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
