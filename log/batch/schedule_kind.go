package batch

import (
	"math/bits"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// controlKind is a set of control headers, each of which is one bit.
type controlKind uint16

const (
	kindTs controlKind = 1 << iota
	kindDelay
	kindID
	kindCancel
	kindExpire
	kindCron
	kindEvery
	kindTz
	kindCount
	kindUntil
	kindOverlap
	kindJitter
	kindMessageID
	kindStart
	kindLateness
	kindParent

	// kindTime is the set of headers that determine the first due time. A record may have only one.
	kindTime = kindTs | kindDelay | kindCron
	// kindRecurring is the set of headers that make a record recur.
	kindRecurring = kindCron | kindEvery
)

// controlHeaders are the names of the kinds, in the order of their bits.
var controlHeaders = [...]string{
	HeaderScheduleTs, HeaderScheduleDelay, HeaderScheduleID, HeaderScheduleCancel,
	HeaderScheduleExpireTs, HeaderScheduleCron, HeaderScheduleEvery, HeaderScheduleTz,
	HeaderScheduleCount, HeaderScheduleUntil, HeaderScheduleOverlap, HeaderScheduleJitter,
	HeaderMessageID, HeaderScheduleStart, HeaderScheduleMaxLateness, HeaderScheduleParent,
}

// header returns the name of the first kind of a set.
func (k controlKind) header() string { return controlHeaders[bits.TrailingZeros16(uint16(k))] }

// kindOf returns the kind of a control header, or 0 if it is not known.
func (names ControlNames) kindOf(name []byte) controlKind {
	if names.Ts != "" && string(name) == names.Ts {
		return kindTs
	}
	kind, _ := classify(name)
	return kind
}

// usualKind returns the kind of an enabled control header in its canonical spelling. For any other
// name it returns 0, and the slower Match and kindOf must decide.
func (names ControlNames) usualKind(name []byte) controlKind {
	kind := canonicalKind(name)
	if kind == kindMessageID && names.NoMessageIDs || kind != kindMessageID && names.NoSchedules ||
		string(name) == names.Ts {
		return 0
	}
	return kind
}

// seenHeaders tracks the control headers parsed so far in one record.
type seenHeaders struct {
	kinds controlKind
	time  []byte // time is the name of the kindTime header, as the producer spelled it.
	// noZone rejects the first local time, unless the record turns out to have a zone.
	noZone error
}

// add records a header. It rejects a duplicate, and a second header for the due time, because
// either would be ambiguous.
func (s *seenHeaders) add(kind controlKind, name []byte) error {
	if s.kinds&kind != 0 {
		return reject(name, "is there twice; write it once")
	}
	if other := s.kinds & kindTime; other != 0 && kind&kindTime != 0 {
		advice := "; write one of the two"
		if other|kind == kindTs|kindCron {
			advice += ", or " + HeaderScheduleStart + " for the time at which a cron starts"
		}
		return reject(name, "comes with "+s.nameOf(other)+advice)
	}
	s.kinds |= kind
	if kind&kindTime != 0 {
		s.time = name
	}
	return nil
}

// nameOf returns the name of one header in kinds for an error message. It prefers the due-time
// header, in the producer's spelling.
func (s *seenHeaders) nameOf(kinds controlKind) string {
	if kinds&kindTime != 0 {
		return timetext.Printable(s.time)
	}
	return kinds.header()
}

// check rejects conflicting headers, and headers that require a missing header.
func (s *seenHeaders) check() error {
	if s.kinds&^(kindTs|kindDelay|kindID|kindMessageID) == 0 {
		return nil // The common case.
	}
	for _, c := range contradictions {
		if with := s.kinds & c.with; with != 0 && s.kinds&c.kind != 0 {
			return reject([]byte(c.kind.header()), "comes with "+s.nameOf(with)+"; "+c.instead)
		}
	}
	for _, d := range dependencies {
		if s.kinds&d.kind != 0 && s.kinds&d.on == 0 {
			return reject([]byte(d.kind.header()), d.reason)
		}
	}
	return nil
}

// contradictions lists the conflicts: kind must not appear with any header in with. instead is the
// advice in the error.
var contradictions = [...]struct {
	kind, with controlKind
	instead    string
}{
	{
		kindCancel, ^(kindCancel | kindMessageID),
		"write the cancel in a record of its own, which schedules nothing",
	},
	{kindEvery, kindCron, "write one of the two"},
	{
		kindExpire, kindRecurring,
		"write " + HeaderScheduleUntil + ", which ends a recurring record",
	},
}

// dependencies lists the requirements: kind needs at least one header in on.
var dependencies = [...]struct {
	kind, on controlKind
	reason   string
}{
	{
		kindTz, kindRecurring, "comes without " + HeaderScheduleCron + " or " + HeaderScheduleEvery +
			", and no time is local; write the time without its offset, or leave the zone out",
	},
	{
		kindStart, kindCron, "comes without " + HeaderScheduleCron + "; write " + HeaderScheduleTs +
			" for the first time of any other record",
	},
	{
		kindLateness, kindRecurring, "comes without a recurrence whose runs it could skip; write " +
			HeaderScheduleExpireTs + " for a single record",
	},
	{kindParent, kindID, "comes without " + HeaderScheduleID + "; write the ID of that job"},
	{kindCount, kindRecurring, "comes without" + wantRecurring},
	{kindUntil, kindRecurring, "comes without" + wantRecurring},
	{
		kindOverlap, kindRecurring, "comes without a recurrence whose runs could overlap; write " +
			HeaderScheduleCron + " or " + HeaderScheduleEvery + " beside it, or leave it out",
	},
}

const wantRecurring = " a recurrence that it could end; write " + HeaderScheduleCron + " or " +
	HeaderScheduleEvery + " beside it, or leave it out"

// unknownReason returns the rejection reason for an unknown scheduling header. Such a header is
// rejected so that a typo cannot cause immediate delivery.
func unknownReason(name string) string {
	if near := nearestHeader(name); near != "" {
		return "is not a known header; write " + near
	}
	return "is not a known header; write " + HeaderScheduleTs + " or " + HeaderScheduleDelay +
		", or leave it out"
}
