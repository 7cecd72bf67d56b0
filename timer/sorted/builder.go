package sorted

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
)

const (
	headerBytes = 8 // the length and the checksum of the set of offsets
	slotBytes   = 4 // a byte position in the table
	sumBytes    = 4 // the checksum before a copy
	// writeBytes is the size of the largest write.
	writeBytes = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sumOf returns the checksum of a copy. It covers the record's identity, because a staging offset
// is used again after a crash has lost its record.
func sumOf(p entry.Position, record []byte) uint32 {
	return crc32.Update(uint32(p.Offset)+uint32(p.Epoch)*0x9e3779b1, castagnoli, record)
}

// Builder collects the copies for one file. The zero value is empty.
type Builder struct {
	data    []byte // the copies in log order
	copies  []copyRef
	offsets roaring64.Bitmap
}

type copyRef struct {
	due            entry.UnixMs
	rank, from, to uint32
}

// Reset empties the builder, and makes room for about the given number of bytes.
func (b *Builder) Reset(bytes int) {
	*b = Builder{data: slices.Grow(b.data[:0], bytes), copies: b.copies[:0]}
}

// Bytes returns the size of the copies.
func (b *Builder) Bytes() int { return len(b.data) }

// Add copies a record. The offsets must ascend.
func (b *Builder) Add(e *entry.Entry, record []byte) {
	from := uint32(len(b.data))
	b.data = append(binary.BigEndian.AppendUint32(b.data, sumOf(e.Position, record)), record...)
	b.copies = append(b.copies, copyRef{e.Due, uint32(len(b.copies)), from, uint32(len(b.data))})
	b.offsets.Add(uint64(e.Offset))
}

// sort puts the copies into due order, and returns the part of the file that precedes them.
func (b *Builder) sort() (head []byte, err error) {
	slices.SortFunc(b.copies, func(x, y copyRef) int {
		if x.due != y.due {
			return cmp.Compare(x.due, y.due)
		}
		return cmp.Compare(x.rank, y.rank)
	})
	b.offsets.RunOptimize()
	set, err := b.offsets.ToBytes()
	if err != nil {
		return nil, err
	}
	head = make([]byte, headerBytes+len(set)+slotBytes*len(b.copies))
	binary.BigEndian.PutUint32(head, uint32(len(set)))
	binary.BigEndian.PutUint32(head[4:], crc32.Checksum(set, castagnoli))
	table := head[headerBytes+copy(head[headerBytes:], set):]
	at := uint32(len(head))
	for _, c := range b.copies {
		binary.BigEndian.PutUint32(table[slotBytes*c.rank:], at)
		at += c.to - c.from
	}
	return head, nil
}

// encode passes the file to write, in pieces that are aligned for direct I/O.
func (b *Builder) encode(write func(piece []byte, at int64) error) error {
	head, err := b.sort()
	piece, filled, at := vfs.AlignedBuffer(min(writeBytes, aligned(len(head)+len(b.data)))), 0, 0
	put := func(p []byte) {
		for len(p) > 0 && err == nil {
			n := copy(piece[filled:], p)
			if p, filled = p[n:], filled+n; filled == len(piece) {
				err = write(piece, int64(at))
				filled, at = 0, at+filled
			}
		}
	}
	put(head)
	for _, c := range b.copies {
		put(b.data[c.from:c.to])
	}
	if err != nil || filled == 0 {
		return err
	}
	clear(piece[filled:])
	return write(piece[:aligned(filled)], int64(at))
}

func aligned(n int) int { return (n + vfs.DirectAlign - 1) &^ (vfs.DirectAlign - 1) }
