package log

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestArenaModel takes and puts blocks of changing classes while the arena grows and shrinks. Each
// block keeps its bytes, so none overlaps another or is returned to the system while it is in use.
func TestArenaModel(t *testing.T) {
	t.Parallel()
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	const limit = 4 * vfs.HugeBytes
	rng, a, used := rand.New(rand.NewPCG(seed, 0)), new(arena), int64(0)
	var held []arenaBlock
	marks := map[arenaBlock]byte{}
	put := func(i int) {
		k := held[i]
		if p := k.bytes(); bytes.Count(p, []byte{marks[k]}) != len(p) {
			t.Fatalf("a block of %d bytes has changed", len(p))
		}
		held, used = slices.Delete(held, i, i+1), used-k.size()
		a.put(k)
	}
	for step := range 3000 {
		switch n := rng.IntN(100); {
		case n < 55:
			class := uint8(blockClassMin + rng.IntN(1+step/200%8))
			_, free := a.usage()
			k, _ := a.take(class)
			if (k.page == nil) != (free == 0) || k.class > class {
				t.Fatalf("got class %d for class %d with %d bytes free", k.class, class, free)
			}
			if k.page != nil {
				held, used, marks[k] = append(held, k), used+k.size(), byte(1+step%255)
				copy(k.bytes(), bytes.Repeat([]byte{marks[k]}, int(k.size())))
			}
		case n < 95 && len(held) > 0:
			put(rng.IntN(len(held)))
		case n < 99:
			a.grow(vfs.HugeBytes, limit)
		default:
			a.shrink(rng.Int64N(limit))
			if resident, free := a.usage(); resident != used+free || resident > limit {
				t.Fatalf("%d bytes are resident for %d used and %d free ones", resident, used, free)
			}
		}
	}
	for len(held) > 0 {
		put(0)
	}
	if _, free := a.usage(); int64(len(a.free[pageClass]))*vfs.HugeBytes != free {
		t.Errorf("%d free bytes have merged into %d pages", free, len(a.free[pageClass]))
	}
	a.shrink(math.MaxInt64)
	if resident, _ := a.usage(); resident != 0 {
		t.Errorf("%d bytes stay resident", resident)
	}
}

// TestQuietLogsKeepNoPagesResident keeps one small block of each page, as quiet logs do after a burst.
func TestQuietLogsKeepNoPagesResident(t *testing.T) {
	t.Parallel()
	const pages = 3
	a := new(arena)
	for a.grow(math.MaxInt64, pages*vfs.HugeBytes) {
	}
	var blocks []arenaBlock
	for range pages * pageUnits {
		k, _ := a.take(blockClassMin)
		blocks = append(blocks, k)
	}
	for _, k := range blocks {
		if k.unit != 7 {
			a.put(k)
		}
	}
	a.shrink(math.MaxInt64)
	if resident, _ := a.usage(); resident != pages*chunkBytesMin {
		t.Errorf("%d bytes are resident for %d small blocks", resident, pages)
	}
}
