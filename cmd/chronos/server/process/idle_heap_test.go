package process

import "testing"

func TestIdleServerReleasesMemoryOnce(t *testing.T) {
	const mib = 1 << 20
	var h idleHeap
	for i, sample := range []struct {
		allocated, spare int64
		want             bool
	}{
		{1 * mib, 0, false},
		{1 * mib, 100 * mib, false}, // idle, but there has been no burst yet
		{200 * mib, 100 * mib, false},
		{201 * mib, 100 * mib, false},
		{202 * mib, 100 * mib, true},
		{203 * mib, 100 * mib, false}, // only one release per burst
		{210 * mib, 100 * mib, false}, // busy
		{211 * mib, 100 * mib, false},
		{212 * mib, 100 * mib, false}, // the burst was too small
		{240 * mib, 7 * mib, false},
		{240 * mib, 7 * mib, false},
		{240 * mib, 7 * mib, false}, // too little spare memory
		{240 * mib, 8 * mib, true},
		{244 * mib, 8 * mib, false}, // repeated small allocations are not a burst
		{248 * mib, 8 * mib, false},
		{252 * mib, 8 * mib, false},
		{256 * mib, 8 * mib, false},
		{260 * mib, 8 * mib, false},
		{265 * mib, 8 * mib, false}, // nor are occasional larger ones, such as metrics scrapes
		{268 * mib, 8 * mib, false},
		{271 * mib, 8 * mib, false},
		{278 * mib, 8 * mib, false},
		{281 * mib, 8 * mib, false},
		{284 * mib, 8 * mib, false},
	} {
		if got := h.sample(sample.allocated, sample.spare); got != sample.want {
			t.Fatalf("sample %d, %d MiB allocated, %d MiB spare: %v", i, sample.allocated/mib,
				sample.spare/mib, got)
		}
	}
}

func TestLightLoadKeepsItsHeap(t *testing.T) {
	const mib = 1 << 20
	var h idleHeap
	var allocated int64
	releases := func(spare int64, steps ...int64) (n int) {
		for _, step := range steps {
			allocated += step * mib
			if h.sample(allocated, spare*mib) {
				n++
			}
		}
		return n
	}
	for range 10 {
		if releases(40, 5, 5, 3, 3, 3) > 0 {
			t.Fatal("a load that hovers around the limit of idleness has released its heap")
		}
	}
	if n := releases(200, 300, 3, 3, 3, 3); n != 1 {
		t.Errorf("a burst during a light load is followed by %d releases, want 1", n)
	}
	if n := releases(40, 5, 5, 3, 3, 0, 0, 0); n != 1 {
		t.Errorf("the end of a light load is followed by %d releases, want 1", n)
	}
}
