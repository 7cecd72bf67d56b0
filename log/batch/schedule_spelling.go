package batch

import "encoding/binary"

const (
	// namespace is the first word of every control header name.
	namespace = "chronos"
	// namespaceBytes is namespace in the low bytes of a little-endian word, which namespaceMask
	// selects.
	namespaceBytes = 'c' | 'h'<<8 | 'r'<<16 | 'o'<<24 | 'n'<<32 | 'o'<<40 | 's'<<48
	namespaceMask  = 1<<(8*len(namespace)) - 1
	// caseBits is caseBit in each byte of a word.
	caseBits = 0x2020202020202020

	scheduleWord = "schedule"
)

// Aliases that users tend to try before reading the manual, and that have no other plausible
// meaning. A name that could mean a time or a duration (chronos-deliver-after), or that an
// application may use itself, is not an alias; see NameGuess.
const (
	aliasDeliverAt = "chronos-deliver-at"
	aliasDelay     = "chronos-delay"
)

// hasNamespace reports whether name is "chronos", in any case, followed by at least one byte. It is
// the hot path's filter for all other headers.
func hasNamespace(name []byte) bool {
	return len(name) > len(namespace) &&
		(binary.LittleEndian.Uint64(name)|caseBits)&namespaceMask == namespaceBytes
}

// classify reports whether name is a control header, and returns its kind. kind is 0 for an unknown
// or misspelled scheduling header. Canonical spellings are tried first, because they are cheaper to
// match.
func classify(name []byte) (kind controlKind, isControl bool) {
	if !hasNamespace(name) {
		return 0, false
	}
	if kind = canonicalKind(name); kind != 0 {
		return kind, true
	}
	if !mayBeControl(name) || IsServerHeader(name) {
		return 0, false
	}
	var buf [maxNameBytes]byte
	folded := foldInto(&buf, name)
	if kind = canonicalKind(folded); kind != 0 && len(name) <= maxNameBytes {
		return kind, true
	}
	return 0, !IsServerHeader(folded) && meansSchedule(folded[len(namespace):])
}

// spellingCost estimates the time that classify needs to fold name and check it for typos, in units
// of one plain header. name must satisfy hasNamespace.
func spellingCost(name []byte) int {
	if !mayBeControl(name) || canonicalKind(name) != 0 || IsServerHeader(name) {
		return 0
	}
	return min(len(name), maxNameBytes) / 2
}

// mayBeControl reports whether the word after the namespace starts with s, d or m (schedule, delay,
// message) or another separator. This test keeps an application's own chronos-* headers cheap.
func mayBeControl(name []byte) bool {
	c := name[len(namespace)]
	if isSeparator(c) && len(name) > len(namespace)+1 {
		c = name[len(namespace)+1]
	}
	switch c | caseBit {
	case 's', 'd', 'm':
		return true
	default:
		return isSeparator(c)
	}
}

func isSeparator(c byte) bool { return c == '-' || c == '_' || c == '.' }

// canonicalKind returns the kind of a canonically spelled control header, or 0.
func canonicalKind(name []byte) controlKind {
	if len(name) > len(controlPrefix) && string(name[:len(controlPrefix)]) == controlPrefix {
		return tailKind(name[len(controlPrefix):])
	}
	switch string(name) {
	case aliasDeliverAt:
		return kindTs
	case aliasDelay:
		return kindDelay
	case HeaderMessageID:
		return kindMessageID
	default:
		return 0
	}
}

// tailKind returns the kind for the part of a name after controlPrefix. Strings this short are
// compared as integers, which saves time on every scheduled record.
func tailKind(tail []byte) controlKind {
	switch string(tail) {
	case "ts":
		return kindTs
	case "delay":
		return kindDelay
	case "id":
		return kindID
	case "cancel":
		return kindCancel
	case "expire-ts":
		return kindExpire
	case "cron":
		return kindCron
	case "every":
		return kindEvery
	case "tz":
		return kindTz
	case "count":
		return kindCount
	case "until":
		return kindUntil
	case "overlap":
		return kindOverlap
	case "jitter":
		return kindJitter
	case "start":
		return kindStart
	case "max-lateness":
		return kindLateness
	case "parent":
		return kindParent
	default:
		return 0
	}
}

// foldInto normalizes the first maxNameBytes bytes of name into buf: lower case, with '-' between
// words.
func foldInto(buf *[maxNameBytes]byte, name []byte) []byte {
	n := copy(buf[:], name)
	for i, c := range buf[:n] {
		switch {
		case c >= 'A' && c <= 'Z':
			buf[i] = c | caseBit
		case c == '_', c == '.':
			buf[i] = '-'
		}
	}
	return buf[:n]
}

// meansSchedule reports whether a folded name, without the namespace, can only be intended as a
// scheduling header: its first word is "schedule", with at most one typo. A typo must not cause
// immediate delivery. Real words (scheduled, scheduler, schedules) are exempt, because an
// application may use them in its own headers.
func meansSchedule(rest []byte) bool {
	for len(rest) > 0 && rest[0] == '-' {
		rest = rest[1:]
	}
	word := rest
	for i, c := range rest {
		if c == '-' {
			word = rest[:i]
			break
		}
	}
	switch string(word) {
	case scheduleWord:
		return true
	case "scheduled", "scheduler", "schedules":
		return false
	}
	if len(word) > len(scheduleWord)+1 && string(word[:len(scheduleWord)]) == scheduleWord {
		return tailKind(word[len(scheduleWord):]) != 0 // Such as chronosScheduleDelay.
	}
	return isTypoOf(word, scheduleWord)
}

// isTypoOf reports whether got differs from word by at most one inserted, deleted or replaced
// letter, or one swap of adjacent letters.
func isTypoOf(got []byte, word string) bool {
	same := 0
	for same < min(len(got), len(word)) && got[same] == word[same] {
		same++
	}
	// The text after the typo must match.
	rest, want := string(got[same:]), word[same:]
	switch len(got) - len(word) {
	case 1:
		return rest[1:] == want
	case -1:
		return rest == want[1:]
	case 0:
		return rest == "" || rest[1:] == want[1:] ||
			len(rest) > 1 && rest[0] == want[1] && rest[1] == want[0] && rest[2:] == want[2:]
	default:
		return false
	}
}
