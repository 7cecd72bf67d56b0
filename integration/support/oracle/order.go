package oracle

import (
	"fmt"
	"strconv"
	"strings"
)

// checkOrder checks producer order when r is first read. First reads occur in offset order. The
// rules for one producer are:
//   - Records written directly to the partition log keep their order.
//   - A delivery never precedes a direct record of an earlier batch, because staging waits for it.
//   - A direct record never precedes a record of an earlier batch that was already due when
//     accepted.
//   - Staged batches are ordered only by their due times.
//   - In a mixed batch, an already due record keeps its place among the plain records.
func (r *Record) checkOrder(isDelivery bool) error {
	b := r.batch
	q := b.session.partitions[b.Partition]
	if isDelivery {
		if b.MayBeSplit() && r.dueNow() {
			return fmt.Errorf("%w: %s was due immediately, but is not among the plain records of its batch",
				ErrOrder, r)
		}
		q.deliveredMax = max(q.deliveredMax, b.number)
		if q.plainMax > b.number && r.dueNow() {
			return fmt.Errorf("%w: %s was due immediately, but comes after batch %d", ErrOrder, r,
				q.plainMax)
		}
		return nil
	}
	if last := q.lastPlain; last != nil &&
		(last.batch.number > b.number || last.batch == b && last.index > r.index) {
		return fmt.Errorf("%w: %s comes after %s", ErrOrder, r, last)
	}
	if q.deliveredMax > b.number {
		return fmt.Errorf("%w: %s comes after a delivery of batch %d", ErrOrder, r, q.deliveredMax)
	}
	q.lastPlain, q.plainMax = r, b.number
	return nil
}

// dueEntry is a delivery on the stack of checkDueOrder.
type dueEntry struct {
	record   *Record
	due      int64
	position string
	step     int64 // the step in which it was appended
}

// before reports whether d precedes e in due order.
func (d *dueEntry) before(e *dueEntry) bool {
	if d.due != e.due {
		return d.due < e.due
	}
	a, errA := parsePosition(d.position)
	b, errB := parsePosition(e.position)
	if errA != nil || errB != nil {
		return d.position < e.position
	}
	for i := range a {
		if a[i] != b[i] {
			return a[i] < b[i]
		}
	}
	return false
}

// checkDueOrder checks that d was not overtaken. Once d is armed (known to the scheduler), no
// record with a later due time may be delivered before it. A record is certain to be armed after
// the step that acknowledged it.
//
// Among the earlier deliveries with a later due time, only the most recent needs checking. p.due is
// a monotonic stack, so that delivery is on top once the entries due before d are popped. The
// popped entries are never needed again, because d is both more recent and due later.
func (p *partition) checkDueOrder(d dueEntry) error {
	if _, err := parsePosition(d.position); err != nil {
		return err
	}
	for len(p.due) > 0 && p.due[len(p.due)-1].before(&d) {
		p.due = p.due[:len(p.due)-1]
	}
	if n := len(p.due); n > 0 && p.due[n-1].step > d.record.batch.ackStep {
		top := &p.due[n-1]
		return fmt.Errorf("%w: %s, due %d at %s, was armed in step %d and comes after %s, due %d at %s,"+
			" which was appended in step %d", ErrDueOrder, d.record, d.due, d.position,
			d.record.batch.ackStep, top.record, top.due, top.position, top.step)
	}
	p.due = append(p.due, d)
	return nil
}

// parsePosition reads "<epoch>.<offset>.<occurrence>".
func parsePosition(text string) (parts [3]int64, err error) {
	fields := strings.Split(text, ".")
	if len(fields) != len(parts) {
		return parts, fmt.Errorf("%w: %q", ErrPosition, text)
	}
	for i, f := range fields {
		parts[i], err = strconv.ParseInt(f, 10, 64)
		if err != nil || parts[i] < 0 {
			return parts, fmt.Errorf("%w: %q", ErrPosition, text)
		}
	}
	return parts, nil
}
