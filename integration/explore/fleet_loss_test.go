package explore

import (
	"bytes"
	"maps"
	"slices"
)

// An acknowledged record may be missing only if no disk had an intact copy of it. The simulation finds that out by
// searching the bytes of the disks, so it does not depend on what brokers or the plan of a recovery say.

// Of losses.
const lostLetters figure = "records without an intact copy"

// withoutZeros drops the zero bytes, which are most of a journal.
func withoutZeros(data []byte) (rest []byte) {
	for block := range slices.Chunk(data, len(zeros)) {
		if bytes.Equal(block, zeros[:len(block)]) {
			continue
		}
		for _, b := range block {
			if b != 0 {
				rest = append(rest, b)
			}
		}
	}
	return rest
}

var zeros [256]byte

// searchDisks returns a function that reports whether some disk has an intact copy of a text at this moment.
func (o *office) searchDisks() func(text string) bool {
	stored, torn := map[*machine][]byte{}, maps.Clone(o.incident.torn)
	for _, m := range o.machines {
		disk := m.fs
		if cut := m.cutOff(); cut != nil {
			disk = cut.left
		}
		for _, dir := range []string{"/topics", "/journal", "/metadata"} {
			for _, data := range filesOf(disk, dataDir+dir) {
				stored[m] = append(stored[m], withoutZeros(data)...)
			}
		}
	}
	return func(text string) bool {
		wanted := withoutZeros([]byte(text))
		return slices.ContainsFunc(o.machines, func(m *machine) bool {
			return bytes.Contains(stored[m], wanted) && !bytes.Contains(torn[m], wanted)
		})
	}
}

// destroy runs a fault that takes data away, and releases the fleet from its promises about what no disk has then.
func (o *office) destroy(fault func()) {
	had := o.searchDisks()
	fault()
	has := o.searchDisks()
	isLost := func(text string) bool { return !has(text) && had(text) }
	for _, l := range slices.Concat(o.letters, o.watched.probes) {
		if isLost(l.value) {
			o.note("no intact copy of %s is left", l.value)
			l.mayBeLost = true
			o.totals[lostLetters]++
			o.doubtAll()
		}
	}
	maps.DeleteFunc(o.seen, func(_ offsetIn, s sighting) bool { return isLost(s.header) })
	for _, id := range o.made {
		if _, isDoomed := o.deleted[id]; !isDoomed && isLost(id.String()) {
			o.deleted[id] = false
		}
	}
}

// doubtAll notes that cancellations, replacements and deletions so far may have been undone.
func (o *office) doubtAll() {
	for id := range o.deleted {
		o.deleted[id] = false
	}
	for _, l := range slices.Concat(o.letters, o.watched.probes) {
		_, isDoomed := o.deleted[l.topic]
		l.isInDoubt, l.mayBeLost = true, l.mayBeLost || isDoomed
	}
}

// abandon has clients give up some of the letters that are not acknowledged yet.
func (o *office) abandon(which func(l *letter) bool) {
	for _, l := range o.letters {
		if l.acked == 0 && which(l) {
			l.isAbandoned, l.mayBeLost, l.isInDoubt = true, true, true
		}
	}
}

// judgeNameInDoubt judges a name that was used before a loss. Records that were replaced may come, but the last one
// must come if all letters under the name were kept.
func (o *office) judgeNameInDoubt(name string, all, last, came []*letter, isCancelled bool) {
	if !isCancelled && !slices.ContainsFunc(all, func(l *letter) bool { return l.mayBeLost }) &&
		!slices.ContainsFunc(came, func(l *letter) bool { return slices.Contains(last, l) }) {
		o.fail("the last record under %s was kept through a loss, and did not come", name)
	}
}
