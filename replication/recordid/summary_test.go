package recordid

import (
	"math/rand/v2"
	"strconv"
	"testing"
)

// window is a Source whose oldest IDs expire, and whose scans sometimes fail.
type window struct {
	keys         []Key
	first, scans int
}

func (w *window) ScanIDs(from string, limit int) (keys []Key, next string, ok bool) {
	w.scans++
	if w.scans%3 == 0 {
		return nil, "", false
	}
	at, _ := strconv.Atoi(from)
	if at = max(at, w.first); at+limit < len(w.keys) {
		return w.keys[at : at+limit], strconv.Itoa(at + limit), true
	}
	return w.keys[at:], "", true
}

func (w *window) CountIDs() int64 { return int64(len(w.keys) - w.first) }

// TestSummaryHasEveryID replaces all IDs many times. The summary must also forget the old ones.
func TestSummaryHasEveryID(t *testing.T) {
	const live, step = 4000, 50
	rng := rand.New(rand.NewPCG(1, 1))
	fresh := func(n int) (keys []Key) {
		for range n {
			keys = append(keys, rng.Uint64())
		}
		return keys
	}
	windows := []*window{{keys: fresh(live)}, {keys: fresh(live)}}
	s := NewSummary([]Source{windows[0], windows[1]}, func(job func(<-chan struct{})) { job(nil) })
	for i := range 3 * staleIDsMin / step {
		w, added := windows[i%2], fresh(step)
		if got := s.Candidates(w.keys[w.first : w.first+step]); len(got) != step {
			t.Fatalf("step %d: only %d of %d IDs are found", i, len(got), step)
		}
		w.keys, w.first = append(w.keys, added...), w.first+step
		s.Add(added)
	}
	if got := s.Candidates(windows[0].keys[:live]); len(got) > live/50 {
		t.Errorf("%d of %d expired IDs remain", len(got), live)
	}
}
