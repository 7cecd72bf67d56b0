package resetplan

// Partition has the offsets of one partition on which a reset depends.
type Partition struct {
	Start, End int64
	// Listed is the offset that ListOffsets returns for the reset's timestamp, which may stand for the
	// earliest or the latest offset.
	Listed int64
	// Committed is the group's offset. Only a shift needs it.
	Committed int64
}

// Target says where a reset moves a group. At most one field is set. The zero value selects
// Partition.Listed.
type Target struct {
	Offset *int64
	Shift  *int64 // relative to the committed offset
}

// In returns the group's new offset in p, clamped to the start and the end of the partition.
func (t Target) In(p Partition) int64 {
	offset := p.Listed
	switch {
	case t.Offset != nil:
		offset = *t.Offset
	case t.Shift != nil:
		// Limit the shift first, so that the sum cannot overflow.
		offset = p.Committed + min(*t.Shift, p.End-p.Committed)
	}
	return max(p.Start, min(offset, p.End))
}
