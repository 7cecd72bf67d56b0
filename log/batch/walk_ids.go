package batch

import (
	"strings"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// A list holds at most listedIDsMax IDs, and reserves memory for at most reservedIDsMax at once.
const listedIDsMax, reservedIDsMax = 1 << 16, 1 << 10

// idList collects the IDs of one kind during a walk. It gives up on a batch with an unusual record,
// which only ParseControl can interpret or reject.
type idList struct {
	isOn bool
	ids  []string
	text *strings.Builder // holds the latest IDs, which saves an allocation for each
	last int              // the index of the last ID's record
}

// add adds the ID in a header of the record with the given index, in a batch of count records.
func (l *idList) add(value []byte, index, count int) {
	if !l.isOn {
		return
	}
	id, reason := parseID(value)
	if reason != "" || timetext.HasHalfPair(value) ||
		l.ids != nil && l.last == index || len(l.ids) == listedIDsMax {
		l.giveUp()
		return
	}
	expected := min(count-index, reservedIDsMax)
	if l.ids == nil {
		l.ids, l.text = make([]string, 0, expected), new(strings.Builder)
	}
	if l.text.Cap()-l.text.Len() < len(id) {
		l.text.Reset()
		l.text.Grow(expected * len(id))
	}
	l.text.Write(id)
	l.ids, l.last = append(l.ids, l.text.String()[l.text.Len()-len(id):]), index
}

func (l *idList) giveUp() { *l = idList{} }

// WalkIDs is like Walk, but also copies the records' IDs for ListedIDs, which saves another pass.
func (r *Reader) WalkIDs(names ControlNames, headers int) (ControlSummary, error) {
	return r.walk(names, headers, true)
}

// ListedIDs returns the schedule IDs and the own message IDs that WalkIDs has found, in the order
// of their records. They remain valid after Close. Each list is either complete or nil. If it is
// nil, the caller must use ParseControl. The other headers have not been validated.
func (r *Reader) ListedIDs() (scheduleIDs, messageIDs []string) {
	return r.scheduleIDs, r.messageIDs
}
