package staging

import (
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// String returns the action's name.
// The text is part of the output format of chronos log and must not be reworded.
func (a Action) String() string {
	switch a {
	case ActionDeliver:
		return "deliver"
	case ActionCancel:
		return "cancel"
	case ActionDrop:
		return "drop"
	case ActionKeep:
		return "keep"
	case ActionForget:
		return "forget"
	case ActionRequest:
		return "request"
	default:
		return fmt.Sprintf("Action(%d)", uint8(a))
	}
}

// String returns the flags' names.
// The text is part of the output format of chronos log and must not be reworded.
func (f DecisionFlags) String() string {
	var names []string
	for _, flag := range []struct {
		bit  DecisionFlags
		name string
	}{
		{FlagControl, "control"},
		{FlagDueNow, "due-now"},
		{FlagQuotedIDs, "quoted-ids"},
		{FlagPaused, "paused"},
	} {
		if f&flag.bit != 0 {
			names = append(names, flag.name)
			f &^= flag.bit
		}
	}
	if clockEpoch := f & flagsClockEpoch; clockEpoch != 0 {
		names = append(names, fmt.Sprintf("doubted-%d", clockEpoch>>clockEpochShift))
		f &^= flagsClockEpoch
	}
	if f != 0 {
		names = append(names, fmt.Sprintf("%#x", uint8(f)))
	}
	return strings.Join(names, ",")
}

// String returns the outcome's name.
// The text is part of the output format of chronos log and must not be reworded.
func (f Outcome) String() string {
	switch f {
	case OutcomeDelivered:
		return "delivered"
	default:
		return fmt.Sprintf("Fate(%d)", uint8(f))
	}
}

// Record is a staged record with its position and decoded decision.
type Record struct {
	Position entry.Position
	Decision Decision
	// Record is the stored form, whose last header is the decision.
	Record batch.Record
}

// InspectRecords calls fn for every record of a staged batch whose CRC was checked. It also
// verifies each record's own checksum, on which delivery relies.
func InspectRecords(b batch.Batch, fn func(r Record) error) error {
	w := Walk(b)
	for {
		e, _, ok, err := w.Next()
		if err != nil || !ok {
			return err
		}
		rec := b[e.At : e.At+e.Length]
		d, err := CheckRecord(rec)
		if err != nil {
			return fmt.Errorf("staging offset %d: %w", e.Position.Offset, err)
		}
		r, _, err := batch.ParseRecord(rec)
		if err != nil {
			return fmt.Errorf("staging offset %d: %w", e.Position.Offset, err)
		}
		if err := fn(Record{Position: e.Position, Decision: d, Record: r}); err != nil {
			return err
		}
	}
}

// InspectSettlement returns the SettledTo and Ranges of a settlement batch whose CRC was checked.
func InspectSettlement(b batch.Batch) (settledTo Offset, ranges []SettledRange, err error) {
	s, err := ReadSettlement(b)
	return s.SettledTo, s.Ranges, err
}

// InspectStates returns the record states in a settlement batch whose CRC was checked.
func InspectStates(b batch.Batch) (States, error) {
	s, err := ReadSettlement(b)
	return s.States, err
}
