package batch

import "encoding/binary"

const (
	// ourWord is what the names of all control headers begin with.
	ourWord = "chronos"
	// ourWordBytes is ourWord in the lower bytes of a little-endian word, ourWordMask covers them.
	ourWordBytes = 'c' | 'h'<<8 | 'r'<<16 | 'o'<<24 | 'n'<<32 | 'o'<<40 | 's'<<48
	ourWordMask  = 1<<(8*len(ourWord)) - 1
	// caseBits is caseBit in each byte of a word.
	caseBits = 0x2020202020202020

	scheduleWord = "schedule"
)

// The names that people guess before they have read a manual. Nothing of its own can be meant by
// them. A name that could be a time as well as a duration (chronos-deliver-after), or that a
// program may have for something else, is no order: see NameGuess.
const (
	aliasDeliverAt = "chronos-deliver-at"
	aliasDelay     = "chronos-delay"
)

// beginsAsOurs says whether a name begins as those of control headers do, in either case, and goes
// on. All other headers of the hottest path end here.
func beginsAsOurs(name []byte) bool {
	return len(name) > len(ourWord) &&
		(binary.LittleEndian.Uint64(name)|caseBits)&ourWordMask == ourWordBytes
}

// classify says whether a header's name is an order to the server, and which; kind is 0 for one
// that is meant to be an order and is none. Clean names are looked up first, because the others
// cost more.
func classify(name []byte) (kind controlKind, isControl bool) {
	if !beginsAsOurs(name) {
		return 0, false
	}
	if kind = cleanKind(name); kind != 0 {
		return kind, true
	}
	if !mayBeOrder(name) || IsServerHeader(name) {
		return 0, false
	}
	var buf [maxNameBytes]byte
	folded := foldInto(&buf, name)
	if kind = cleanKind(folded); kind != 0 && len(name) <= maxNameBytes {
		return kind, true
	}
	return 0, !IsServerHeader(folded) && meansSchedule(folded[len(ourWord):])
}

// spellingCost is how many plain headers take as long as classify takes to fold a name that begins
// as ours and to look for a slip in it.
func spellingCost(name []byte) int {
	if !mayBeOrder(name) || cleanKind(name) != 0 || IsServerHeader(name) {
		return 0
	}
	return min(len(name), maxNameBytes) / 2
}

// mayBeOrder says whether the word behind ourWord begins as those of control headers do: with the
// letter of schedule, delay or message. It keeps headers that a program has for itself from costing
// it much.
func mayBeOrder(name []byte) bool {
	c := name[len(ourWord)]
	if isSeparator(c) && len(name) > len(ourWord)+1 {
		c = name[len(ourWord)+1]
	}
	switch c | caseBit {
	case 's', 'd', 'm':
		return true
	default:
		return isSeparator(c)
	}
}

func isSeparator(c byte) bool { return c == '-' || c == '_' || c == '.' }

// cleanKind returns the kind of a control header whose name is spelled as here, or 0.
func cleanKind(name []byte) controlKind {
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

// tailKind returns the kind of a control header by what follows controlPrefix. So short texts are
// compared as numbers, which matters for each scheduled record.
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
	default:
		return 0
	}
}

// foldInto writes the beginning of a name as names are written here: in lower case, and with '-'
// between words.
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

// meansSchedule says whether a folded name, without ourWord, can only be meant as a control header
// that schedules: its next word is scheduleWord, or one slip of the keyboard away from it. A slip
// must not make a record that waits into one that does not. Another word of the language
// (scheduled, scheduler) may stand in a header that a program has for itself.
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
	return isSlipOf(word, scheduleWord)
}

// isSlipOf says whether one slip of the keyboard makes word into got: a letter too much, too few or
// wrong, or two that have changed places.
func isSlipOf(got []byte, word string) bool {
	same := 0
	for same < min(len(got), len(word)) && got[same] == word[same] {
		same++
	}
	// What follows the slip has to be the same again.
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
