package record

import (
	"bytes"
	"regexp"
	"strings"
)

// traceStateBytesMax is the length of tracestate that W3C Trace Context asks vendors to pass on.
const traceStateBytesMax = 512

var (
	// traceParent matches the fields that all versions have: the version, the trace ID, the parent ID
	// and the flags.
	traceParent = regexp.MustCompile(`^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}(-|$)`)
	// traceMember matches one key and value of tracestate.
	traceMember = regexp.MustCompile(`^[a-z0-9][a-z0-9_*/@-]*=[ -<>-~]+$`)
)

// TraceContext returns the values of traceparent and tracestate that pass a trace on. An invalid
// value becomes empty, and so does the state of an invalid parent.
func TraceContext(givenParent, givenState []byte) (parent, state string) {
	if !traceParent.Match(givenParent) {
		return "", ""
	}
	fields := strings.SplitN(string(givenParent), "-", 5)
	isZero := func(id string) bool { return strings.Trim(id, "0") == "" }
	if fields[0] == "ff" || fields[0] == "00" && len(fields) > 4 || isZero(fields[1]) ||
		isZero(fields[2]) {
		return "", ""
	}
	return "00-" + strings.Join(fields[1:4], "-"), traceState(givenState)
}

// traceState returns the first members of a list that fit the limit, or "" if one is invalid.
func traceState(list []byte) string {
	var kept []byte
	for member := range bytes.SplitSeq(list, []byte(",")) {
		switch member = bytes.Trim(member, " \t"); {
		case len(member) == 0:
		case len(kept)+len(member) > traceStateBytesMax:
			return strings.TrimSuffix(string(kept), ",")
		case !traceMember.Match(member):
			return ""
		default:
			kept = append(append(kept, member...), ',')
		}
	}
	return strings.TrimSuffix(string(kept), ",")
}
