package process

import (
	"testing"
	"testing/fstest"
)

func TestTheDefaultCacheFits(t *testing.T) {
	for limit, want := range map[int64]int64{
		0: 16 << 20, 128 << 20: 16 << 20, 512e6: 16 << 20, 608 << 20: 32 << 20, 2 << 30: 512 << 20, 24 << 30: 1 << 30,
	} {
		got := defaultCacheBytes(limit)
		if room := max(cacheRoom(memoryStats{}, limit), cacheBytesMin); got != want || got > room {
			t.Errorf("%d bytes of memory give a cache of %d, with room for %d; want %d", limit, got, room, want)
		}
	}
}

func TestTheCacheAndTheHeapShareAContainer(t *testing.T) {
	if got := cacheRoom(memoryStats{live: 1200 << 20}, 2<<30); got != 148<<20 {
		t.Errorf("a large heap leaves room for %d bytes", got)
	}
	if got := cacheRoom(memoryStats{heap: 1700 << 20}, 2<<30); got != 0 {
		t.Errorf("garbage that GOMEMLIMIT allows leaves room for %d bytes", got)
	}
	if got := softLimitFor(memoryStats{mapped: 160 << 20}, inContainer(512<<20)); got != 288<<20 {
		t.Errorf("beside mapped memory, the limit of the heap is %d", got)
	}
}

func TestMachineMemory(t *testing.T) {
	root := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:       2048 kB\nMemFree: 1 kB\n")}}
	if got, unknown := machineMemory(root), machineMemory(fstest.MapFS{}); got != 2<<20 || unknown != 0 {
		t.Errorf("got %d, and %d without the file", got, unknown)
	}
}

func TestTheRemoteCacheFollowsTheMemory(t *testing.T) {
	for limit, want := range map[int64]int64{0: 256, 256: 32, 512: 32, 1280: 128, 2048: 256, 65536: 256} {
		if got := remoteCacheBytes(limit << 20); got != want<<20 {
			t.Errorf("%d MiB of memory give %d bytes, want %d MiB", limit, got, want)
		}
	}
}
