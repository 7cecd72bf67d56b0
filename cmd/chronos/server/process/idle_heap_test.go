package process

import "testing"

func TestAServerAtRestGivesMemoryBackOnce(t *testing.T) {
	const mib = 1 << 20
	var h idleHeap
	for i, look := range []struct {
		allocated, spare int64
		want             bool
	}{
		{1 * mib, 0, false},
		{1 * mib, 100 * mib, false}, // at rest, but nothing was done yet
		{200 * mib, 100 * mib, false},
		{201 * mib, 100 * mib, false},
		{202 * mib, 100 * mib, true},
		{203 * mib, 100 * mib, false}, // what is left cannot be given back
		{210 * mib, 100 * mib, false}, // at work
		{211 * mib, 100 * mib, false},
		{212 * mib, 100 * mib, false}, // for too little
		{240 * mib, 7 * mib, false},
		{240 * mib, 7 * mib, false},
		{240 * mib, 7 * mib, false}, // there is nothing to give back
		{240 * mib, 8 * mib, true},
		{244 * mib, 8 * mib, false}, // a little, again and again, is no work
		{248 * mib, 8 * mib, false},
		{252 * mib, 8 * mib, false},
		{256 * mib, 8 * mib, false},
		{260 * mib, 8 * mib, false},
		{265 * mib, 8 * mib, false}, // nor with a little more at times, as when metrics are shown
		{268 * mib, 8 * mib, false},
		{271 * mib, 8 * mib, false},
		{278 * mib, 8 * mib, false},
		{281 * mib, 8 * mib, false},
		{284 * mib, 8 * mib, false},
	} {
		if got := h.look(look.allocated, look.spare); got != look.want {
			t.Fatalf("look %d, %d MiB allocated, %d to spare: %v", i, look.allocated/mib,
				look.spare/mib, got)
		}
	}
}
