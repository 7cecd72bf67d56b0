package log

import (
	"errors"
	"testing"
)

// TestRewriteModel runs the random histories of TestCompactionModel with Rewrite. Records become
// obsolete in random order, and must be removed from the chosen segments.
func TestRewriteModel(t *testing.T) {
	sum, n := runCompactions(t, true)
	if n >= 50 && (sum.Removed == 0 || sum.Crashes == 0 || sum.Merged == 0 || sum.Empties == 0) {
		t.Errorf("the histories did not cover every case: %+v", sum)
	}
}

// rewrite marks some records obsolete, and rewrites random segments without the obsolete records.
func (m *compactModel) rewrite() {
	if m.failed("checkpoint", m.log.Checkpoint()) {
		m.trace("rewrite: checkpoint failed")
		return
	}
	m.acked = m.end()
	m.markObsolete()
	share := m.rng.IntN(5)
	var chosen []SealedSegment
	replaced := map[Offset]bool{} // by offset
	r := RewriteRequest{
		Choose: func(s SealedSegment) bool {
			if m.rng.IntN(4) < share {
				chosen = append(chosen, s)
				return true
			}
			return false
		},
		Filter: retaining(func(o Offset) bool { return !m.records[o].obsolete }),
		OnReplaced: func(from, to Offset) error {
			for o := from; o < to; o++ {
				replaced[o] = true
			}
			return nil
		},
	}
	if m.rng.IntN(15) == 0 {
		left := m.rng.IntN(20)
		r.Pace = func(int) error {
			left--
			if left < 0 {
				return errTestQuit
			}
			return nil
		}
	}
	before := m.offsets()
	res, err := m.log.Rewrite(r)
	m.trace("rewrite %v = %+v, %v", chosen, res, err)
	if errors.Is(err, errTestQuit) || m.failed("rewrite", err) {
		return
	}
	m.totals.Compactions++
	m.totals.Removed += int(res.Counts.Records - res.Counts.RecordsKept)
	m.totals.Merged += res.Segments - res.Replacements
	m.checkChosen(chosen, replaced, before)
}

// markObsolete marks some or all records of a random range as obsolete.
func (m *compactModel) markObsolete() {
	if m.end() == m.start {
		return
	}
	from := m.start + Offset(m.rng.Int64N(int64(m.end()-m.start)))
	to := min(m.end(), from+Offset(m.rng.IntN(60)))
	all := m.rng.IntN(2) == 0
	for o := from; o < to; o++ {
		m.records[o].obsolete = m.records[o].obsolete || all || m.rng.IntN(3) == 0
	}
	m.trace("obsolete %d to %d, all %v", from, to, all)
}

// offsets returns the offsets of all readable records.
func (m *compactModel) offsets() map[Offset]bool {
	present := map[Offset]bool{}
	got, _ := m.read()
	for _, r := range got {
		present[r.offset] = true
	}
	return present
}

// checkChosen verifies that a rewrite removed the obsolete records of the chosen segments, reported
// that through OnReplaced, and left the other segments unchanged.
func (m *compactModel) checkChosen(chosen []SealedSegment, replaced, before map[Offset]bool) {
	after := m.offsets()
	if m.crashed != nil {
		return
	}
	in := map[Offset]bool{}
	for _, s := range chosen {
		for o := s.Base; o < s.End; o++ {
			in[o] = true
		}
	}
	for o := m.start; o < m.end(); o++ {
		switch obsolete := m.records[o].obsolete; {
		case in[o] && obsolete && after[o]:
			m.fail("offset %d is obsolete but was not removed", o)
		case !in[o] && before[o] != after[o]:
			m.fail("offset %d was removed from a segment that was not chosen", o)
		case before[o] != after[o] && !replaced[o]:
			m.fail("offset %d was removed without a call of OnReplaced", o)
		case replaced[o] && !in[o]:
			m.fail("offset %d was reported as replaced but was not chosen", o)
		}
	}
}

// checkRewritten verifies that only obsolete records are missing.
func (m *compactModel) checkRewritten(present map[Offset]bool) {
	for _, r := range m.records[min(m.start, m.end()):] {
		if !r.obsolete && !present[r.offset] {
			m.fail("%v is missing but is not obsolete", r)
		}
	}
}
