package output

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// cellRunesMax limits the length of a key or ID in a table cell.
	cellRunesMax = 32
	// nameRunesMax limits the length of the name that identifies a row. It is larger because users
	// copy these names. JSON output is never truncated.
	nameRunesMax = 120
)

// Printer prints results as text or, if JSON is set, as one JSON object per line.
type Printer struct {
	Out     io.Writer
	Notices io.Writer // for warnings
	JSON    bool
	Now     clock.UnixMs
}

// Object prints one JSON object.
func (p *Printer) Object(value any) error {
	encoder := json.NewEncoder(p.Out)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(value)
}

// Result prints value if the output format is JSON, and the formatted line otherwise.
func (p *Printer) Result(value any, format string, args ...any) error {
	if p.JSON {
		return p.Object(value)
	}
	_, err := fmt.Fprintf(p.Out, format+"\n", args...)
	return err
}

// Warn prints each warning on a line of its own.
func (p *Printer) Warn(warnings ...string) {
	for _, text := range warnings {
		fmt.Fprintf(p.Notices, "chronos: warning: %s\n", Graphic(text))
	}
}

// Table prints rows with aligned columns.
func (p *Printer) Table(rows [][]string) error {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintln(w, strings.Join(row, "\t")+"\t")
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for line := range strings.Lines(text.String()) {
		if _, err := fmt.Fprintln(p.Out, strings.TrimRight(line, " \n")); err != nil {
			return err
		}
	}
	return nil
}

// Section prints an empty line before each table, and leaves out those that have only a heading.
func (p *Printer) Section(tables ...[][]string) error {
	for _, rows := range tables {
		if len(rows) <= 1 {
			continue
		}
		if err := p.Result(nil, ""); err != nil {
			return err
		}
		if err := p.Table(rows); err != nil {
			return err
		}
	}
	return nil
}

// CountOf formats a number with its noun, such as "1 record" or "2 records".
func CountOf[N int | int64 | string](n N, noun string) string {
	if fmt.Sprint(n) == "1" {
		return "1 " + noun
	}
	return fmt.Sprintf("%v %ss", n, noun)
}

// Value prints a record's value below its other fields. The value is given as in Visible.
func (p *Printer) Value(text, base64 *string) error {
	switch {
	case base64 != nil:
		return p.Result(nil, "value, in base64:\n%s", *base64)
	case text != nil:
		return p.Result(nil, "value:\n%s", safeLines(*text))
	default:
		return p.Result(nil, "value: null")
	}
}

// safeLines replaces unprintable characters other than newlines and tabs, so that text cannot
// control the terminal.
func safeLines(text string) string {
	return strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' || unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}, text)
}

// Overdue is shown instead of the remaining time when a due time has passed.
const Overdue = "overdue"

// TimeUntil formats the time from p.Now until at. Longer durations are less precise.
func (p *Printer) TimeUntil(at clock.UnixMs) string {
	d := at.Sub(p.Now)
	switch {
	case d < 0:
		return Overdue
	case d < time.Second:
		return d.String()
	case d < 24*time.Hour:
		return flagvalue.ShortDuration(d.Truncate(time.Second))
	default:
		return Distance(d.Truncate(time.Hour).Milliseconds())
	}
}

// Cell formats client data like Visible, and truncates it for a table cell.
func Cell(text, base64 *string) string { return shortened(Visible(text, base64), cellRunesMax) }

// NameCell formats the name of a topic, group or transaction for a table cell.
func NameCell(name string) string { return shortened(Visible(&name, nil), nameRunesMax) }

// NodeCell formats a node ID. A negative ID means none and is shown as "-".
func NodeCell(node int32) string {
	if node < 0 {
		return "-"
	}
	return strconv.Itoa(int(node))
}

// NodeList formats node IDs as "1, 2".
func NodeList(nodes []int32) string {
	cells := make([]string, len(nodes))
	for i, node := range nodes {
		cells[i] = NodeCell(node)
	}
	return strings.Join(cells, ", ")
}

// Visible formats client data so that it cannot control the terminal, quoting it if necessary. The
// data is given either as text or in base64. The result is empty if both are nil.
func Visible(text, base64 *string) string {
	switch {
	case base64 != nil:
		return "base64:" + *base64
	case text == nil:
		return ""
	case *text == "" || !utf8.ValidString(*text) || strings.ContainsFunc(*text, needsQuoting):
		return strconv.Quote(*text)
	default:
		return *text
	}
}

// Graphic removes the non-graphic characters from text, so that it cannot control the terminal.
func Graphic(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsGraphic(r) {
			return r
		}
		return -1
	}, text)
}

// needsQuoting reports whether a table cell that contains r must be quoted.
func needsQuoting(r rune) bool { return !unicode.IsGraphic(r) || r == '"' }

func shortened(text string, runesMax int) string {
	runes := []rune(text)
	if len(runes) <= runesMax {
		return text
	}
	return string(runes[:runesMax-1]) + "…"
}

// Timestamp formats Unix milliseconds as an RFC 3339 time in UTC. A negative value means unset and
// is shown as "-".
func Timestamp(ms clock.UnixMs) string {
	if ms < 0 {
		return "-"
	}
	return time.UnixMilli(int64(ms)).UTC().Format("2006-01-02T15:04:05.000Z")
}

// DueWindow formats the first and the last time of a jitter window that ends after now.
func DueWindow(first, last, now clock.UnixMs) string {
	if first <= now {
		return fmt.Sprintf("between now and %s (within %s)", Timestamp(last), Distance(int64(last+1-now)))
	}
	return fmt.Sprintf("between %s and %s (in %s to %s)", Timestamp(first), Timestamp(last),
		Distance(int64(first-now)), Distance(int64(last+1-now)))
}

// Distance formats a positive number of milliseconds. It is rounded to seconds from one minute on,
// and to hours from one day on.
func Distance(ms int64) string {
	const minute, hour, day = 60_000, 3_600_000, 86_400_000
	switch hours := (ms + hour/2) / hour; {
	case ms < minute:
		return (time.Duration(ms) * time.Millisecond).String()
	case ms < day:
		return flagvalue.ShortDuration((time.Duration(ms) * time.Millisecond).Round(time.Second))
	case hours%24 == 0:
		return fmt.Sprintf("%dd", hours/24)
	default:
		return fmt.Sprintf("%dd%dh", hours/24, hours%24)
	}
}
