package entry

import (
	"bytes"
	"encoding/binary"
)

// BlockOffsets is the number of offsets of the partition log whose completions share a row.
const BlockOffsets = 1024

// Completions has a bit for each offset of an aligned block, which says that a share group has
// accepted its record.
type Completions [BlockOffsets / 8]byte

// BlockID returns the ID of the row with an offset's completion. A schedule ID may be the same,
// because it uses the row's other fields.
func BlockID(offset Offset) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(offset/BlockOffsets)))
}

// BlockEnd returns the offset after the block with an ID from BlockID.
func BlockEnd(id string) Offset {
	return Offset(binary.BigEndian.Uint64([]byte(id))+1) * BlockOffsets
}

// Set sets the bit of an offset of the block.
func (c *Completions) Set(offset Offset) { c[offset%BlockOffsets/8] |= 1 << (offset % 8) }

// Has returns the bit of an offset of the block. c may be nil.
func (c *Completions) Has(offset Offset) bool {
	return c != nil && c[offset%BlockOffsets/8]&(1<<(offset%8)) != 0
}

// With returns the union of c, which may be nil, and other. It changes neither.
func (c *Completions) With(other *Completions) *Completions {
	union := *other
	for i := 0; i < len(union) && c != nil; i++ {
		union[i] |= c[i]
	}
	return &union
}

// Bytes returns the bits without the zeros at their end.
func (c *Completions) Bytes() []byte { return bytes.TrimRight(c[:], "\x00") }
