package wheel

import (
	"unsafe"

	"github.com/chronosdb/chronosdb/log/base/invariant"
)

// link is the index of a node in the slabs. It is half the size of a pointer, and the garbage
// collector ignores it.
type link uint32

// noLink ends a list. Node 0 is never used.
const noLink link = 0

const (
	slabBits  = 12
	slabNodes = 1 << slabBits
	// firstSlabNodes is the initial size of the first slab, which doubles up to slabNodes. A node can
	// have tens of thousands of wheels with a few entries each.
	firstSlabNodes = 8
	// slabsKept is the number of slabs that an empty wheel retains, to avoid reallocating them if it
	// often runs empty.
	slabsKept = 16
	// nodesMax is the number of entries that a link can address.
	nodesMax = 1<<32 - 1
)

// node is one entry.
type node[T any] struct {
	due   UnixMs
	value T
	next  link // next node in the bucket or the free list
}

// slab is the allocator for nodes.
type slab[T any] struct {
	slabs [][]node[T]
	used  uint64 // nodes ever allocated since the last shrink, including node 0
	free  link   // head of the free list
}

func (s *slab[T]) at(l link) *node[T] { return &s.slabs[l>>slabBits][l&(slabNodes-1)] }

// alloc returns an unused node. It may move the other nodes.
func (s *slab[T]) alloc() link {
	if l := s.free; l != noLink {
		s.free = s.at(l).next
		return l
	}
	if s.used == 0 {
		s.used = 1 // node 0 stands for noLink
	}
	invariant.Check(s.used <= nodesMax, "wheel has more than %d entries", uint64(nodesMax))
	l := link(s.used)
	s.used++
	switch {
	case len(s.slabs) == 0:
		s.slabs = append(s.slabs, make([]node[T], firstSlabNodes))
	case int(l>>slabBits) == len(s.slabs):
		s.slabs = append(s.slabs, make([]node[T], slabNodes))
	case l < slabNodes && int(l) == len(s.slabs[0]):
		s.slabs[0] = append(make([]node[T], 0, 2*l), s.slabs[0]...)[:2*l]
	}
	return l
}

// release puts a node that is in no bucket on the free list.
func (s *slab[T]) release(l link, n *node[T]) {
	n.next = s.free
	s.free = l
}

// shrink resets the allocator and frees all but slabsKept slabs if no node is in use, so that a
// burst does not pin memory.
func (s *slab[T]) shrink(inUse int) {
	if inUse > 0 || s.used == 0 {
		return
	}
	s.used, s.free = 1, noLink
	if len(s.slabs) > slabsKept {
		clear(s.slabs[slabsKept:])
		s.slabs = s.slabs[:slabsKept]
	}
}

func (s *slab[T]) bytes() int64 {
	if len(s.slabs) == 0 {
		return 0
	}
	var n node[T]
	return int64(len(s.slabs[0])+(len(s.slabs)-1)*slabNodes) * int64(unsafe.Sizeof(n))
}
