package batch

import (
	"strings"

	"github.com/agnivade/levenshtein"
)

const (
	// maxTypos is the maximum edit distance between an unknown name and a suggestion.
	maxTypos = 2
	// bytesPerTypo scales the allowed edit distance with the name's length. Otherwise any two letters
	// would match "ts".
	bytesPerTypo = 2
	// maxNameBytes exceeds the length of any mistyped control header name.
	maxNameBytes = 40
)

// synonyms maps words that users may write after controlPrefix to the intended header.
var synonyms = map[string]string{
	"at": HeaderScheduleTs, "time": HeaderScheduleTs, "timestamp": HeaderScheduleTs,
	"date": HeaderScheduleTs, "due": HeaderScheduleTs, "deliver-at": HeaderScheduleTs,
	"on": HeaderScheduleTs, "when": HeaderScheduleTs,
	"in": HeaderScheduleDelay, "after": HeaderScheduleDelay, "wait": HeaderScheduleDelay,
	"deliver-after": HeaderScheduleDelay, "delay-ms": HeaderScheduleDelay,
	"interval": HeaderScheduleEvery, "period": HeaderScheduleEvery, "repeat": HeaderScheduleEvery,
	"rate": HeaderScheduleEvery,
	"zone": HeaderScheduleTz, "timezone": HeaderScheduleTz, "time-zone": HeaderScheduleTz,
	"name": HeaderScheduleID, "key": HeaderScheduleID,
	"delete": HeaderScheduleCancel, "remove": HeaderScheduleCancel, "cancel-id": HeaderScheduleCancel,
	"ttl": HeaderScheduleExpireTs, "expires": HeaderScheduleExpireTs,
	"deadline": HeaderScheduleExpireTs,
	"times":    HeaderScheduleCount, "max": HeaderScheduleCount, "limit": HeaderScheduleCount,
	"end": HeaderScheduleUntil, "till": HeaderScheduleUntil, "stop": HeaderScheduleUntil,
	"concurrency": HeaderScheduleOverlap, "overlap-policy": HeaderScheduleOverlap,
	"spread": HeaderScheduleJitter, "window": HeaderScheduleJitter, "jitter-ms": HeaderScheduleJitter,
	"from": HeaderScheduleStart, "begin": HeaderScheduleStart, "start-ts": HeaderScheduleStart,
	"lateness": HeaderScheduleMaxLateness, "grace": HeaderScheduleMaxLateness,
}

// nearestHeader returns the control header to suggest for an unknown name that satisfies
// meansSchedule, or "". It compares only the part after the (possibly misspelled) prefix. A
// truncated known name, such as chronos-schedule-expire, counts as one typo.
func nearestHeader(name string) string {
	got := tailOf(foldName(name))
	if got == "" || len(got) > maxNameBytes {
		return ""
	}
	if meant := synonyms[got]; meant != "" {
		return meant
	}
	best, bestTypos := "", maxTypos+1
	for _, header := range controlHeaders {
		known := strings.TrimPrefix(strings.TrimPrefix(header, controlPrefix), namespace+"-")
		typos := levenshtein.ComputeDistance(got, known)
		if len(got) > bytesPerTypo && strings.HasPrefix(known, got) {
			typos = min(typos, 1)
		}
		if typos < bestTypos && typos <= (len(known)+1)/bytesPerTypo {
			best, bestTypos = header, typos
		}
	}
	return best
}

// tailOf returns the part of a folded name after the word "schedule", which may be misspelled.
func tailOf(folded string) string {
	if tail, ok := strings.CutPrefix(folded, controlPrefix); ok {
		return tail
	}
	rest := strings.TrimLeft(strings.TrimPrefix(folded, namespace), "-")
	if tail, ok := strings.CutPrefix(rest, scheduleWord); ok {
		return strings.TrimLeft(tail, "-")
	}
	_, tail, _ := strings.Cut(rest, "-")
	return tail
}

// foldName returns the form of a name in which names are compared.
func foldName(name string) string {
	return strings.NewReplacer("_", "-", ".", "-").Replace(strings.ToLower(name))
}
