package deadletter

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
)

func offsetsOf(all ...batch.Offset) (set Offsets) {
	for _, offset := range all {
		set = Union(set, Range(offset, offset+1))
	}
	return set
}

func TestOffsetsAgainstABitmap(t *testing.T) {
	for seed := range seeds.Many(200) {
		rng, set, has := rand.New(rand.NewPCG(seed, 0)), Offsets{}, [70]bool{}
		for range rng.IntN(12) {
			first := rng.IntN(60)
			end := first + rng.IntN(8)
			set = Union(set, Range(batch.Offset(first), batch.Offset(end)))
			for i := first; i < end; i++ {
				has[i] = true
			}
		}
		for from := range has {
			end, missing := rng.IntN(len(has)), int64(0)
			for i := from; i < end; i++ {
				if !has[i] {
					missing++
				}
			}
			skip := batch.Offset(from + slices.Index(has[from:], false))
			if at := batch.Offset(from); set.Skip(at) != skip || set.Missing(at, batch.Offset(end)) != missing {
				t.Fatalf("seed %d: %v is wrong from %d up to %d", seed, set, from, end)
			}
		}
	}
}

// history runs redrives and drops in random order. Each redrive can crash between its steps.
type history struct {
	t        *testing.T
	rng      *rand.Rand
	now      batch.UnixMs
	dedupMs  int64
	position batch.Offset
	metadata string
	running  []*redrive
	letters  [12]struct {
		appendedAt []batch.UnixMs
		isDropped  bool
		// mayRepeat is set once a redrive without a filter has crashed after sending the letter.
		mayRepeat bool
	}
}

type redrive struct {
	claim   Claim
	offsets []batch.Offset
	hasSent bool
}

// change stores a change, and returns what a new coordinator would load.
func (h *history) change(c Change) (Progress, error) {
	old, err := ReadProgress(h.position, h.metadata)
	if err != nil {
		h.t.Fatal(err)
	}
	next, err := old.Apply(&c, h.now)
	h.position, h.metadata = next.Stored()
	if loaded, _ := ReadProgress(h.position, h.metadata); fmt.Sprint(loaded) != fmt.Sprint(next) {
		h.t.Fatalf("%v is loaded as %v", next, loaded)
	}
	return next, err
}

func (h *history) begin(isSelective bool) {
	r := &redrive{claim: Claim{ID: 1 + h.rng.Int64N(math.MaxInt64), At: h.now, DedupMs: h.dedupMs}}
	for offset := range batch.Offset(len(h.letters)) {
		if !isSelective || h.rng.IntN(5) == 0 {
			r.offsets = append(r.offsets, offset)
		}
	}
	r.claim.Offsets, r.claim.IsSelective = offsetsOf(r.offsets...), isSelective
	p, _ := h.change(Change{Claim: &r.claim})
	r.offsets = slices.DeleteFunc(r.offsets, p.Done.Has)
	if slices.ContainsFunc(r.offsets,
		func(at batch.Offset) bool { return p.CheckSend(at, r.claim.ID, h.dedupMs, h.now) != nil }) {
		_, _ = h.change(Change{Release: r.claim.ID})
		return
	}
	h.running = append(h.running, r)
}

func (h *history) send(r *redrive) {
	r.hasSent = true
	for _, offset := range r.offsets {
		l := &h.letters[offset]
		n := len(l.appendedAt)
		switch {
		case l.isDropped:
			h.t.Fatalf("offset %d is sent after it was dropped", offset)
		case n > 0 && int64(h.now-l.appendedAt[n-1]) < h.dedupMs: // The topic discards the duplicate.
		case n > 0 && !l.mayRepeat:
			h.t.Fatalf("offset %d is sent twice", offset)
		default:
			l.appendedAt = append(l.appendedAt, h.now)
		}
	}
}

// end removes a redrive, after a crash unless it has just stored its result.
func (h *history) end(i int, hasCrashed bool) {
	r := h.running[i]
	h.running = slices.Delete(h.running, i, i+1)
	for _, offset := range r.offsets {
		l := &h.letters[offset]
		l.mayRepeat = l.mayRepeat || hasCrashed && r.hasSent && !r.claim.IsSelective
	}
}

func (h *history) step() {
	i := h.rng.IntN(max(len(h.running), 1))
	switch n := h.rng.IntN(20); {
	case n < 4:
		h.begin(n > 0 || h.rng.IntN(3) > 0)
	case n < 6:
		offset := batch.Offset(h.rng.IntN(len(h.letters)))
		if _, err := h.change(Change{Drop: offsetsOf(offset)}); err == nil {
			h.letters[offset].isDropped = true
		}
	case n < 10:
		h.now = h.now.Add([]time.Duration{time.Second, 20 * time.Second, time.Hour}[h.rng.IntN(3)])
		for i, r := range slices.Backward(h.running) { // A request ends before its claim.
			if !r.claim.isLive(h.now) {
				h.end(i, true)
			}
		}
	case len(h.running) == 0:
	case n < 12:
		h.end(i, true)
	case !h.running[i].hasSent:
		h.send(h.running[i])
	default:
		c := h.running[i].claim
		if _, err := h.change(Change{Done: c.Offsets, Release: c.ID}); err != nil {
			h.t.Fatal(err)
		}
		h.end(i, false)
	}
}

func TestRedriveHistories(t *testing.T) {
	for seed := range seeds.Many(2000) {
		h := &history{t: t, rng: rand.New(rand.NewPCG(seed, 0)), now: 1, dedupMs: []int64{0, 5000, 90_000}[seed%3]}
		for range 60 {
			h.step()
		}
		p, _ := h.change(Change{})
		for offset, l := range h.letters {
			if p.Done.Has(batch.Offset(offset)) && len(l.appendedAt) == 0 && !l.isDropped {
				t.Fatalf("seed %d: offset %d is done, but was neither sent nor dropped", seed, offset)
			}
		}
	}
}

func TestALargeProgressHoldsEveryOtherOfTwoMillionDeadLetters(t *testing.T) {
	var each []Offsets
	for at := batch.Offset(1); at < 2_000_000; at += 2 {
		each = append(each, Range(at, at+1))
	}
	every := Union(each...)
	p, err := Progress{}.Apply(&Change{Done: every}, 1)
	read, unreadable := ReadProgress(p.Stored())
	if left := read.Done.Missing(0, 2_000_000); err != nil || unreadable != nil || left != 1_000_000 {
		t.Errorf("%d dead letters are left: %v, %v", left, err, unreadable)
	}
}

func TestFullProgressLeavesRoomForARedriveOfAll(t *testing.T) {
	var p Progress
	var err error
	end := batch.Offset(1 << 40)
	for step := batch.Offset(1 << 18); step >= 64; step /= 4 { // Each step fills the rest that the last has left.
		for err = nil; err == nil; end += step * 1000 {
			some := make([]Offsets, step)
			for i := range step {
				some[i] = Range(end+i*1000, end+i*1000+1)
			}
			p, err = p.Apply(&Change{Done: Union(some...)}, 1)
		}
	}
	if ranges := p.Done.Len(); !errors.Is(err, ErrFragmented) || ranges < 128*5900 {
		t.Fatalf("%v after %d ranges", err, ranges)
	}
	claim := Claim{ID: math.MaxInt64, Offsets: Range(0, end), At: 1 << 41, DedupMs: 1 << 40}
	for _, c := range []Change{{Claim: &claim}, {Done: claim.Offsets, Release: claim.ID}} {
		if p, err = p.Apply(&c, claim.At); err != nil {
			t.Fatal(err)
		}
	}
	if position, metadata := p.Stored(); position != end || metadata != "" {
		t.Errorf("stored as %d and %q, want only the position", position, metadata)
	}
}

func FuzzReadProgress(f *testing.F) {
	_, metadata := Progress{offsetsOf(3, 9), []Claim{{7, offsetsOf(5), 1, 2, true}}}.Stored()
	f.Add(metadata)
	f.Add(metadata[:len(metadata)-2])
	f.Fuzz(func(t *testing.T, metadata string) {
		p, err := ReadProgress(1, metadata)
		if err != nil {
			return
		}
		if again, err := ReadProgress(p.Stored()); err != nil || !reflect.DeepEqual(again, p) {
			t.Errorf("%v is read again as %v, %v", p, again, err)
		}
	})
}
