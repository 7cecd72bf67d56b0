package log

import (
	"cmp"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file divides huge pages into the memory of chunks, with a buddy allocator.

// A class is the base-2 logarithm of a size.
const (
	blockClassMin = 13 // chunkBytesMin
	pageClass     = 21 // vfs.HugeBytes
	pageUnits     = 1 << (pageClass - blockClassMin)
)

// arenaPage is one huge page. A unit is a position in it, in multiples of the smallest block.
type arenaPage struct {
	memory   *vfs.HugeBuffer
	used     int64 // bytes of the blocks that were taken and not put back
	resident int64 // bytes that have not been returned to the system
	retired  bool  // the page's blocks are not reused
	// For the first unit of a free block, these hold its class and its index in arena.free. The class
	// of every other unit is 0.
	freeClass [pageUnits]uint8
	freeIndex [pageUnits]int32
}

// arenaBlock is a part of a page that is aligned to its own size.
type arenaBlock struct {
	page        *arenaPage
	unit, class uint8
}

func (k arenaBlock) size() int64 { return 1 << k.class }

func (k arenaBlock) start() int64 { return int64(k.unit) << blockClassMin }

func (k arenaBlock) bytes() []byte {
	end := k.start() + k.size()
	return k.page.memory.Bytes()[k.start():end:end]
}

// buddy returns the other half of the next larger block.
func (k arenaBlock) buddy() arenaBlock {
	k.unit ^= 1 << (k.class - blockClassMin)
	return k
}

// arena holds memory outside the Go heap. take and put make no system call and touch no new memory,
// so their callers may hold a log's locks. Only one goroutine may call grow and shrink.
type arena struct {
	mu        lockorder.Mutex[lockorder.Leaf]
	pages     []*arenaPage
	free      [pageClass + 1][]arenaBlock // by class
	discards  []arenaBlock                // unused blocks of retired pages, for the next shrink
	resident  int64
	freeBytes int64
	freeLeast int64 // the lowest freeBytes since the last call of unusedBytes
	missed    bool  // a take since the last grow found no block of its class
}

// take returns a block of the class or, if there is none, the largest smaller one. Fragments are
// thus never wasted. The block has no page if nothing is free. left is the remaining free memory.
func (a *arena) take(class uint8) (k arenaBlock, left int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	from := class
	for from <= pageClass && len(a.free[from]) == 0 {
		from++
	}
	if from > pageClass {
		a.missed = true
		if a.freeBytes == 0 {
			return arenaBlock{}, 0
		}
		for from = class; len(a.free[from]) == 0; {
			from--
		}
	}
	k = a.free[from][len(a.free[from])-1]
	a.unlistLocked(k)
	for k.class > class {
		k.class--
		a.listLocked(k.buddy())
	}
	k.page.used += k.size()
	a.freeLeast = min(a.freeLeast, a.freeBytes)
	return k, a.freeBytes
}

// put gives a block back, and merges it with its free neighbors.
func (a *arena) put(k arenaBlock) {
	a.mu.Lock()
	defer a.mu.Unlock()
	k.page.used -= k.size()
	if k.page.retired {
		a.discards = append(a.discards, k)
		return
	}
	for k.class < pageClass && k.page.freeClass[k.buddy().unit] == k.class {
		a.unlistLocked(k.buddy())
		k.unit = min(k.unit, k.buddy().unit)
		k.class++
	}
	a.listLocked(k)
}

func (a *arena) listLocked(k arenaBlock) {
	k.page.freeClass[k.unit], k.page.freeIndex[k.unit] = k.class, int32(len(a.free[k.class]))
	a.free[k.class] = append(a.free[k.class], k)
	a.freeBytes += k.size()
}

func (a *arena) unlistLocked(k arenaBlock) {
	list, i := a.free[k.class], k.page.freeIndex[k.unit]
	last := list[len(list)-1]
	list[i], last.page.freeIndex[last.unit] = last, i
	list[len(list)-1] = arenaBlock{}
	a.free[k.class] = list[:len(list)-1]
	k.page.freeClass[k.unit] = 0
	a.freeBytes -= k.size()
}

// grow adds a page if less than spare is free, or if the free memory is scarce and in fragments. It
// never exceeds residentMax, and reports whether it has added a page.
func (a *arena) grow(spare, residentMax int64) bool {
	a.mu.Lock()
	isShort := a.freeBytes < spare || a.missed && a.freeBytes < a.resident/4
	hasRoom := a.resident+vfs.HugeBytes <= residentMax
	a.missed = false
	a.mu.Unlock()
	if !isShort || !hasRoom {
		return false
	}
	page := &arenaPage{memory: vfs.NewHugeBuffer(), resident: vfs.HugeBytes}
	page.memory.Touch()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pages = append(a.pages, page)
	a.resident += page.resident
	a.listLocked(arenaBlock{page: page, class: pageClass})
	return true
}

// unusedBytes returns the memory that has stayed free since the previous call.
func (a *arena) unusedBytes() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	unused := min(a.freeLeast, a.freeBytes)
	a.freeLeast = a.freeBytes
	return unused
}

// usage returns the resident memory, and the part of it that take can use.
func (a *arena) usage() (resident, free int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.resident, a.freeBytes
}

// shrink returns up to n free bytes to the system, and the blocks of retired pages that were put
// back. A page is unmapped after its last block.
func (a *arena) shrink(n int64) {
	a.mu.Lock()
	a.retireLocked(n)
	discards := a.discards
	a.discards = nil
	for _, k := range discards {
		k.page.resident -= k.size()
		a.resident -= k.size()
	}
	a.mu.Unlock()
	for _, k := range discards {
		if k.page.resident == 0 {
			k.page.memory.Free()
		} else {
			k.page.memory.Discard(k.start(), k.start()+k.size())
		}
	}
}

// retireLocked takes the emptiest pages out of use, as long as their free bytes fit into n. A quiet
// log can keep a dirty chunk for hours, which must not keep the rest of its page resident.
func (a *arena) retireLocked(n int64) {
	if n <= 0 {
		return
	}
	slices.SortFunc(a.pages, func(p, q *arenaPage) int { return cmp.Compare(p.used, q.used) })
	a.pages = slices.DeleteFunc(a.pages, func(page *arenaPage) bool {
		free := vfs.HugeBytes - page.used
		n -= free
		if n < 0 || free == 0 {
			return false
		}
		page.retired = true
		for unit, class := range page.freeClass {
			if class != 0 {
				k := arenaBlock{page: page, unit: uint8(unit), class: class}
				a.unlistLocked(k)
				a.discards = append(a.discards, k)
			}
		}
		return true
	})
}
