package batch

import "github.com/chronosdb/chronosdb/log/batch/timetext"

// The control headers that a producer sets, in canonical spelling. Matching ignores case and allows
// '_' or '.' for '-', because intermediaries rewrite header names; see classify.
const (
	HeaderScheduleTs       = "chronos-schedule-ts"
	HeaderScheduleDelay    = "chronos-schedule-delay"
	HeaderScheduleID       = "chronos-schedule-id"
	HeaderScheduleCancel   = "chronos-schedule-cancel"
	HeaderScheduleExpireTs = "chronos-schedule-expire-ts"
	HeaderScheduleCron     = "chronos-schedule-cron"
	HeaderScheduleEvery    = "chronos-schedule-every"
	HeaderScheduleTz       = "chronos-schedule-tz"
	HeaderScheduleCount    = "chronos-schedule-count"
	HeaderScheduleUntil    = "chronos-schedule-until"
	HeaderScheduleOverlap  = "chronos-schedule-overlap"
	HeaderScheduleJitter   = "chronos-schedule-jitter"
	HeaderMessageID        = "chronos-message-id"

	HeaderScheduleStart       = "chronos-schedule-start"
	HeaderScheduleMaxLateness = "chronos-schedule-max-lateness"
	HeaderScheduleParent      = "chronos-schedule-parent"
)

// The headers with which a record starts, signals or cancels a run of a workflow queue.
const (
	HeaderRunStart  = runPrefix + "start"
	HeaderRunSignal = runPrefix + "signal"
	HeaderRunCancel = runPrefix + "cancel"

	runPrefix = "chronos-run-"
)

// RunHeader returns which of those headers a name is, in any spelling, or "" if it is none.
func RunHeader(name []byte) string {
	if !hasNamespace(name) || len(name) < len(HeaderRunStart) || len(name) > len(HeaderRunSignal) {
		return ""
	}
	var buf [maxNameBytes]byte
	folded := foldInto(&buf, name)
	for _, header := range [...]string{HeaderRunStart, HeaderRunSignal, HeaderRunCancel} {
		if string(folded) == header {
			return header
		}
	}
	return ""
}

// The headers that the server adds at delivery. From a client they are plain headers.
const (
	HeaderScheduledFor = "chronos-scheduled-for"
	HeaderCreatedAt    = "chronos-created-at"
	HeaderPosition     = "chronos-position"
)

const (
	controlPrefix    = "chronos-schedule-"
	controlFirstByte = 'c' // in lower case
	caseBit          = 'a' - 'A'
)

// IsControlHeader reports whether name, in any spelling, is a control header: any known or unknown
// chronos-schedule- header, one of the two aliases, or chronos-message-id. All but the message ID
// are removed at delivery, so that a copy of the record is not scheduled again.
func IsControlHeader(name []byte) bool {
	_, isControl := classify(name)
	return isControl
}

// IsServerHeader reports whether the server adds a header of this name, at delivery or when it
// accepts a message ID.
func IsServerHeader(name []byte) bool {
	switch string(name) {
	case HeaderScheduledFor, HeaderCreatedAt, HeaderPosition:
		return true
	default:
		return IsAcceptedHeader(name)
	}
}

// ControlNames is a topic's configuration of control headers. The zero value enables the standard
// headers and has no custom name.
type ControlNames struct {
	// Ts is a custom alias for chronos-schedule-ts (topic config chronos.schedule.header.ts), or
	// empty.
	Ts string
	// NoSchedules treats Ts and all chronos-schedule- headers as plain headers. NoMessageIDs does the
	// same for chronos-message-id.
	NoSchedules, NoMessageIDs bool
}

// Match is IsControlHeader for this topic.
func (names ControlNames) Match(name []byte) bool {
	kind, isControl := classify(name)
	if kind == kindMessageID {
		return !names.NoMessageIDs
	}
	return isControl && !names.NoSchedules || names.isTs(name)
}

// isTs reports whether name is the topic's custom due-time header. The match is exact.
func (names ControlNames) isTs(name []byte) bool {
	return names.Ts != "" && !names.NoSchedules && string(name) == names.Ts
}

func isMessageID(name []byte) bool {
	kind, _ := classify(name)
	return kind == kindMessageID
}

// firstByte returns the first byte of the custom header, or controlFirstByte if there is none.
// Callers skip Match unless a name starts with this byte, 'c' or 'C'.
func (names ControlNames) firstByte() byte {
	if names.Ts == "" {
		return controlFirstByte
	}
	return names.Ts[0]
}

// reject returns a *ControlError for the header with the given untrusted name.
func reject(name []byte, reason string) error {
	return &ControlError{Header: timetext.Printable(name), Reason: reason}
}

// WithoutQuotes returns an ID without JSON quoting, which is the form in which IDs are compared.
func WithoutQuotes(id []byte) []byte { return timetext.Unquote(id) }
