package output

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// reasonStartRunes is how much of its start a long reason keeps in a table cell.
const reasonStartRunes = nameRunesMax / 3

// stackFrame matches a line of a stack trace from Python, Java or JavaScript.
var stackFrame = regexp.MustCompile(`^\s+(File "|at )`)

// ReasonCell formats the reason of a job's failure for a table cell. A long one keeps both ends,
// because Java and JavaScript put the cause first, and Python puts it last.
func ReasonCell(reason string) string {
	runes := []rune(Visible(&reason, nil))
	if len(runes) <= nameRunesMax {
		return string(runes)
	}
	lines := strings.Split(strings.TrimSpace(reason), "\n")
	if len(lines) == 1 {
		return withoutMiddle(string(runes), nameRunesMax)
	}
	const gap = " … "
	first := strings.TrimSpace(lines[0])
	end := lines[lastMessage(lines):]
	if i := slices.IndexFunc(end, stackFrame.MatchString); i >= 0 {
		end = end[:i] // The outermost frames belong to the runtime, and say nothing about the cause.
	}
	last := oneLine(end)
	isRepeated := strings.HasPrefix(oneLine(lines), last+" ") && len(last) >= len(oneLine(lines[:1]))
	if last == "" || isRepeated {
		only := cmp.Or(last, first)
		return withoutMiddle(Visible(&only, nil), nameRunesMax)
	}
	first, last = Visible(&first, nil), Visible(&last, nil)
	left := nameRunesMax - len([]rune(gap))
	first = shortened(first, max(left-len([]rune(last)), reasonStartRunes))
	return first + gap + withoutMiddle(last, left-len([]rune(first)))
}

func oneLine(lines []string) string {
	return strings.Join(strings.Fields(strings.Join(lines, " ")), " ")
}

// lastMessage returns the line at which the last message after a stack trace starts, or else the
// last line. Such a message may have several lines, of which the last says the least.
func lastMessage(lines []string) int {
	found, isInTrace := len(lines)-1, false
	for i, line := range lines {
		switch {
		case stackFrame.MatchString(line):
			isInTrace = true
		case !isInTrace || isGap(line) || isGap(lines[i-1]):
		case line != "" && line[0] != ' ' && line[0] != '\t':
			found, isInTrace = i, false
		}
	}
	return found
}

// isGap reports whether a line stands for the middle of a long reason. The next lacks its start.
func isGap(line string) bool { return line == "…" || line == "..." }

func withoutMiddle(text string, runesMax int) string {
	runes := []rune(text)
	if len(runes) <= runesMax {
		return text
	}
	end := runesMax / 3
	return string(runes[:runesMax-end-1]) + "…" + string(runes[len(runes)-end:])
}

// VisibleLines splits client data into lines that cannot control the terminal. Unlike Visible, it
// does not quote a line for its quotation marks, which most lines of a traceback have.
func VisibleLines(text string) (lines []string) {
	isControl := func(r rune) bool { return !unicode.IsGraphic(r) }
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		rest := strings.TrimLeft(line, "\t") // Java indents its frames with tabs.
		indent := strings.Repeat("    ", len(line)-len(rest))
		if !utf8.ValidString(rest) || strings.ContainsFunc(rest, isControl) {
			rest = strconv.Quote(rest)
		}
		lines = append(lines, indent+rest)
	}
	return lines
}
