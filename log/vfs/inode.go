package vfs

import (
	"math/rand/v2"
)

// inode is a file or a directory of a Crash. Crash.mu guards its fields.
//
// An inode has a live state, which the process sees, and a durable state, which survives any power
// cut. It also keeps the ordered unsynced operations that lead from the durable state to the live
// one.
type inode struct {
	id   uint64
	dir  bool
	refs int // references from live entries, durable entries and pending nameOps

	modified uint64 // sequence number of the last change, used as ModTime
	locked   bool   // set by Lock; a crash releases the lock

	// A file:
	live, durable content
	pending       []fileOp

	lastWriteAt, lastWriteBytes int64

	// A directory:
	names, durableNames map[string]*inode
	pendingNames        []*nameOp
}

// fileOp is one unsynced operation on a file: a write of data at off, or, with nil data, a
// truncation to off.
type fileOp struct {
	off    int64
	data   []byte
	lo, hi int64 // the byte range [lo, hi) that the operation changed
}

// record tracks an operation that a power cut may lose. An unreferenced file cannot reappear, so it
// needs no tracking.
func (n *inode) record(op fileOp) {
	if n.refs > 0 {
		n.pending = append(n.pending, op)
	}
}

// write changes the live content.
func (n *inode) write(p []byte, off int64) {
	n.live.writeAt(p, off)
	n.lastWriteAt, n.lastWriteBytes = off, int64(len(p))
	n.record(fileOp{
		off: off, data: append([]byte{}, p...),
		lo: off, hi: off + int64(len(p)),
	})
}

// truncate changes the live size.
func (n *inode) truncate(size int64) {
	lo, hi := min(size, n.live.size), max(size, n.live.size)
	n.live.truncate(size)
	n.record(fileOp{off: size, lo: lo, hi: hi})
}

// sync makes the live content durable.
func (n *inode) sync() {
	for _, op := range n.pending {
		n.durable.adopt(&n.live, op.lo, op.hi)
	}
	n.dropPending()
}

// dropPending drops the pending operations: after a sync, because they are durable; after a failed
// sync, because Linux marks the pages clean all the same and never writes them.
func (n *inode) dropPending() {
	clear(n.pending)
	n.pending = n.pending[:0]
}

// pendingBytes returns the number of bytes in unsynced writes.
func (n *inode) pendingBytes() int64 {
	var sum int64
	for _, op := range n.pending {
		sum += int64(len(op.data))
	}
	return sum
}

// afterPowerCut returns the file's content after a power cut, and the number of written bytes lost.
func (n *inode) afterPowerCut(keep float64, rng *rand.Rand) (left content, lost int64) {
	left = n.durable.clone()
	kept := choose(len(n.pending), keep, rng)
	last := -1 // the last write that is kept
	for i, op := range n.pending {
		if kept[i] && op.data != nil {
			last = i
		}
	}
	for i, op := range n.pending {
		switch {
		case !kept[i]:
			lost += int64(len(op.data))
		case op.data == nil:
			left.truncate(op.off)
		case i == last && keep < 1 && rng.IntN(2) == 0:
			lost += tear(&left, op, rng)
		default:
			left.writeAt(op.data, op.off)
		}
	}
	left.share()
	return left, lost
}

// tear applies a random prefix of a write, and returns the number of bytes lost. Half of the time,
// the file still grows to the write's full length and ends in zeros.
func tear(c *content, op fileOp, rng *rand.Rand) int64 {
	cut := rng.IntN(len(op.data) + 1)
	c.writeAt(op.data[:cut], op.off)
	if rng.IntN(2) == 0 {
		c.extend(op.off + int64(len(op.data)))
	}
	return int64(len(op.data) - cut)
}

// choose selects which of a file's n unsynced operations survive a power cut. With 0 < keep < 1,
// half of the cuts keep each operation with that probability, like a disk that reorders writes. The
// other half keep a random prefix.
func choose(n int, keep float64, rng *rand.Rand) []bool {
	kept := make([]bool, n)
	prefix := n
	if keep < 1 {
		prefix = 0
	}
	if keep > 0 && keep < 1 && n > 0 && rng.IntN(2) == 0 {
		prefix = rng.IntN(n + 1)
		keep = 0
	}
	for i := range kept {
		kept[i] = i < prefix || keep > 0 && rng.Float64() < keep
	}
	return kept
}
