package progressbar

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"
)

// eraseLine moves the cursor to the start of the line, and erases the line.
const eraseLine = "\r\x1b[K"

// statusCells is the width of the bar, and columnsDefault that of a terminal of unknown size.
const statusCells, columnsDefault = 16, 80

// Status is a line on a terminal, for work that happens elsewhere. Unlike a Bar it estimates
// nothing: the caller supplies the share that is done and the text.
type Status struct{ Screen *os.File }

// Show replaces the line. It draws no bar if share is negative.
func (s Status) Show(share float64, text string) {
	columns, _, err := term.GetSize(int(s.Screen.Fd()))
	if err != nil || columns <= 0 {
		columns = columnsDefault
	}
	fmt.Fprint(s.Screen, eraseLine+statusLine(share, text, columns))
}

// Clear erases the line.
func (s Status) Clear() { fmt.Fprint(s.Screen, eraseLine) }

// statusLine returns a line that does not wrap, because only its last row could be erased. The
// text has priority over the bar.
func statusLine(share float64, text string, columns int) string {
	line := []rune(text)
	if share >= 0 && len(line)+statusCells+len("|| ") < columns {
		full := int(min(share, 1) * statusCells)
		return "|" + strings.Repeat("█", full) + strings.Repeat(" ", statusCells-full) + "| " + text
	}
	return string(line[:min(len(line), columns-1)])
}
