package run

import (
	"cmp"
	"fmt"
	"slices"
)

// This file reads one run with its values.

// View reads the facts of a partition as one change has left them.
type View interface {
	factReader
	// Scan calls fn with the facts in [from, to), in any order, until fn returns false. fn may keep
	// the values.
	Scan(from, to string, fn func(key string, value []byte) bool) error
}

// Lookup names a run, and the values to read of it.
type Lookup struct {
	ID string `json:"id"`
	// WantsAll asks for all values, and not only for the cancellation and the result.
	WantsAll bool `json:"all,omitempty"`
	// Turn, if set, makes a run count as absent unless that is its turn.
	Turn *Stamp `json:"turn,omitempty"`
}

func (l *Lookup) finds(h *Head, now UnixMs) bool {
	return h.exists() && !h.isExpired(now) && (l.Turn == nil || h.State == Open && h.Turn == *l.Turn)
}

// Load returns a run, or nil if there is none.
func Load(view View, l Lookup, now UnixMs) (*Run, error) {
	h, err := readHead(view, l.ID)
	if !l.finds(&h, now) {
		return nil, err
	}
	r := &Run{Head: h}
	read := func(kind Kind) {
		v, ok, readErr := readValue(view, h.ID, h.keyOf(Label{Kind: kind}))
		if err = cmp.Or(err, readErr); ok {
			r.Values = append(r.Values, v)
		}
	}
	if h.IsCancelled {
		read(KindCancellation)
	}
	if h.State.HasEnded() {
		read(KindResult)
	}
	switch {
	case err != nil || !l.WantsAll:
	case h.Count == 1 && h.State == Open: // The first turn needs no scan.
		read(KindData)
	default:
		err = r.scan(view)
	}
	if err != nil {
		return nil, err
	}
	sortBySequence(r.Values)
	return r, nil
}

// scan adds the signals and the values of the round.
func (r *Run) scan(view View) (err error) {
	h := &r.Head
	ranges := rangesOfRound(h.ID, h.Round)
	for _, round := range h.shelves.rounds() {
		ranges = append(ranges, rangeOfShelf(h.ID, round))
	}
	r.Values = slices.Grow(r.Values, min(int(h.Count), 2*ValuesMax))
	labelAt, bytes := len(valuesKey(h.ID)), int64(0)
	visit := func(key string, value []byte) bool {
		var v Value
		if v, err = decodeValue(key[labelAt:], value); err != nil {
			err = fmt.Errorf("a value of run %q: %w", h.ID, err)
			return false
		}
		r.Values, bytes = append(r.Values, v), bytes+v.size()
		r.IsCut = len(r.Values) > 2*ValuesMax || bytes > 2*BytesMax
		return !r.IsCut
	}
	for i := 0; i < len(ranges) && err == nil && !r.IsCut && len(r.Values) < int(h.Count); i++ {
		if scanErr := view.Scan(ranges[i].from, ranges[i].to, visit); scanErr != nil {
			return scanErr
		}
	}
	return err
}

// sortBySequence sorts numbers, and then moves each value once, because a value is large.
func sortBySequence(values []Value) {
	const placeBits = 16 // A read has far fewer values, and no run lives for 2^47 sequences.
	order := make([]int64, len(values))
	for i := range values {
		order[i] = values[i].Sequence<<placeBits | int64(i)
	}
	slices.Sort(order)
	for first := range order {
		displaced, to := values[first], first
		for order[to] >= 0 { // This follows one cycle of the permutation.
			from := int(order[to] & (1<<placeBits - 1))
			if from == first {
				values[to] = displaced
			} else {
				values[to] = values[from]
			}
			order[to], to = -1, from
		}
	}
}
