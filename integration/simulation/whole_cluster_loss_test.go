package simulation

import (
	"bytes"
	"maps"
	"slices"
)

// An acknowledged record may be missing only if no disk had an intact copy of it. The simulation finds that out by
// searching the bytes of the disks, so it does not depend on what brokers or the plan of a recovery say.

// Counters of data loss.
const lostMessages counter = "records without an intact copy"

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
func (o *scenario) searchDisks() func(text string) bool {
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

// destroy runs a fault that destroys data, and exempts the data that no disk has afterwards from
// the checks.
func (o *scenario) destroy(fault func()) {
	had := o.searchDisks()
	fault()
	has := o.searchDisks()
	isLost := func(text string) bool { return !has(text) && had(text) }
	for _, l := range slices.Concat(o.messages, o.watched.probes) {
		if isLost(l.value) {
			o.logf("no intact copy of %s is left", l.value)
			l.mayBeLost = true
			o.totals[lostMessages]++
			o.markAllInDoubt()
		}
	}
	maps.DeleteFunc(o.seen, func(_ offsetIn, s seenBatch) bool { return isLost(s.header) })
	for _, id := range o.created {
		if _, isDeleting := o.deleted[id]; !isDeleting && isLost(id.String()) {
			o.deleted[id] = false
		}
	}
}

// markAllInDoubt records that all cancellations, replacements and deletions so far may have been
// undone.
func (o *scenario) markAllInDoubt() {
	for id := range o.deleted {
		o.deleted[id] = false
	}
	for _, l := range slices.Concat(o.messages, o.watched.probes) {
		_, isDeleting := o.deleted[l.topic]
		l.isInDoubt, l.mayBeLost = true, l.mayBeLost || isDeleting
	}
}

// abandon makes clients stop retrying the selected unacknowledged messages.
func (o *scenario) abandon(which func(l *message) bool) {
	for _, l := range o.messages {
		if l.acked == 0 && which(l) {
			l.isAbandoned, l.mayBeLost, l.isInDoubt = true, true, true
		}
	}
}

// verifyIDInDoubt checks a schedule ID that was used before a data loss. Replaced records may be
// delivered, but the last record must be delivered if no message with the ID was lost.
func (o *scenario) verifyIDInDoubt(name string, all, last, delivered []*message, isCancelled bool) {
	if !isCancelled && !slices.ContainsFunc(all, func(l *message) bool { return l.mayBeLost }) &&
		!slices.ContainsFunc(delivered, func(l *message) bool { return slices.Contains(last, l) }) {
		o.fail("the last record with schedule ID %s survived a data loss, but was not delivered", name)
	}
}
