package ledger

import (
	"strings"
	"unicode/utf8"
)

const (
	// reasonStartBytes is how much of its start a reason keeps when it is cut.
	reasonStartBytes = FailureBytesMax / 4
	reasonGap        = "\n…\n"
)

// CutReason returns a copy of a reason that has at most FailureBytesMax bytes. A longer reason
// loses its middle, because Java and JavaScript put an error's cause first, and Python puts it
// last. The cut splits no character.
func CutReason[T string | []byte](reason T) string {
	if len(reason) <= FailureBytesMax {
		return strings.Clone(string(reason))
	}
	from, to := reasonStartBytes, len(reason)-(FailureBytesMax-reasonStartBytes-len(reasonGap))
	for range utf8.UTFMax - 1 {
		if !utf8.RuneStart(reason[from]) {
			from--
		}
		if !utf8.RuneStart(reason[to]) {
			to++
		}
	}
	return string(reason[:from]) + reasonGap + string(reason[to:])
}
