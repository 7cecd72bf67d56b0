package crash

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// firstSharingSeed keeps shared files out of the fixed histories on which mutants rely.
const firstSharingSeed = 1000

// sharingClasses are the additional operations of a history with shared files.
var sharingClasses = []class{
	{name: "change of load", do: func(w *world) error { w.isCalm = w.rng.IntN(4) == 0; return nil }},
	{name: "collection", do: func(w *world) error { return w.collect(false) }},
	{name: "unsharing", do: func(w *world) error { return w.collect(true) }},
	{name: "truncation of a shared tail", do: (*world).truncateShared},
}

// The totals count these among the operations.
const sharedBytes, unsharedBytes = "bytes of truncated shared tails", "bytes unshared"

// mayShare lets a world that has no node yet use shared files, if its seed says so.
func (w *world) mayShare() {
	if w.seed >= firstSharingSeed && w.seed%2 == 0 && w.o.writePath == journaled {
		w.o.mode = log.Batch
		w.o.sharing = &log.SharingTuning{
			IsBusy: func() bool { return !w.isCalm }, IsIdle: func() bool { return w.isIdle },
			PartBytesMin: 1, FileBytes: int64(1+w.rng.IntN(3)) * vfs.DirectAlign,
		}
	}
}

// TestFewSharedPoints is TestFewPoints with shared files.
func TestFewSharedPoints(t *testing.T) {
	var seeds []uint64
	for seed := uint64(firstSharingSeed); len(seeds) < 8; seed++ {
		w := newWorld(seed)
		w.mayShare()
		if w.o.sharing != nil {
			seeds = append(seeds, seed)
		}
	}
	sum := runSeeds(t, seeds, pointFraction)
	t.Log(sum.String())
	for _, c := range sharingClasses[1:] {
		if sum.points[c.name] < 10 {
			t.Errorf("%s: %d power cuts", c.name, sum.points[c.name])
		}
	}
	if sum.ops[sharedBytes] == 0 || sum.ops[unsharedBytes] == 0 {
		t.Errorf("%d %s, and %d %s", sum.ops[sharedBytes], sharedBytes, sum.ops[unsharedBytes], unsharedBytes)
	}
}

func (w *world) collect(isIdle bool) error {
	c := w.node.committer
	before := c.Stats().UnsharedBytes
	w.isIdle = isIdle
	_, err := c.CollectOnce()
	w.isIdle = false
	w.totals.ops[unsharedBytes] += c.Stats().UnsharedBytes - before
	if w.disk.Stats().Injected > 0 && !errors.Is(err, log.ErrFailed) {
		return nil // A server tries again later.
	}
	return err
}

// truncateShared commits a batch, removes it, and commits another in its place.
func (w *world) truncateShared() error {
	i, c := w.log(), w.node.committer
	m, before := w.models[i], c.Stats().SharedBytes
	if err := w.append(i, 1, 200); err != nil {
		return err
	}
	if _, err := c.CommitOnce(); err != nil {
		return err
	}
	batches := m.snapshot().batches
	last := len(batches) - 1
	m.update(func(p *promise) { p.flushed, p.epoch = min(p.flushed, batches[last].base), -1 })
	if err := w.node.logs[i].Truncate(log.Offset(batches[last].base)); err != nil {
		return err
	}
	m.update(func(p *promise) { p.batches = p.batches[:last:last] })
	w.totals.ops[sharedBytes] += c.Stats().SharedBytes - before
	return w.commit(logCount)
}

// checkCollection checks that the first collection after a recovery removes nothing that is needed.
func (w *world) checkCollection(n *node, promises [logCount]promise) error {
	if n.sharing == nil {
		return nil
	}
	_, err := n.committer.CollectOnce()
	for i := 0; i < logCount && err == nil; i++ {
		err = promises[i].checkOpened(n.logs[i])
	}
	if err != nil {
		return fmt.Errorf("and after a collection that followed the recovery: %w", err)
	}
	return nil
}

// hasSharingFailed reports whether the committer has stopped. A failed shared write belongs to no log.
func (w *world) hasSharingFailed() bool {
	if w.o.sharing == nil {
		return false
	}
	n, err := w.node.committer.CommitOnce()
	return n == 0 && errors.Is(err, log.ErrFailed)
}

// readSegment returns the bytes of a segment, with its extents in their places. It follows FORMAT.md.
func readSegment(disk vfs.FS, path string) ([]byte, error) {
	data, err := disk.ReadFile(path)
	if err != nil {
		return nil, err
	}
	entries, err := disk.ReadFile(strings.TrimSuffix(path, ".log") + ".extents")
	if errors.Is(err, fs.ErrNotExist) {
		return data, nil
	}
	for be := binary.BigEndian; len(entries) >= 32 && err == nil; entries = entries[32:] {
		pos, n, at := int(be.Uint32(entries)), int(be.Uint32(entries[4:])), int(be.Uint32(entries[16:]))
		if n == 0 {
			continue // A power cut has lost the entry.
		}
		var file []byte
		file, err = disk.ReadFile(fmt.Sprintf("/data/shared/%020d.shared", be.Uint64(entries[8:])))
		if pos+n > len(data) || at+n > len(file) {
			return nil, errors.Join(err, fmt.Errorf("the extent at byte %d of %s lies beyond a file", pos, path))
		}
		copy(data[pos:], file[at:at+n])
	}
	return data, err
}
