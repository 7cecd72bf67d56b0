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

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// cellRunesMax bounds what a table shows of one key or id.
	cellRunesMax = 32
	// nameRunesMax bounds it for what a row is about, which people copy. One that is longer is whole
	// with -o json.
	nameRunesMax = 120
)

// Printer prints answers: tables for a person, or one JSON object a line.
type Printer struct {
	Out  io.Writer
	JSON bool
	Now  clock.UnixMs
}

// Object prints one JSON object.
func (p *Printer) Object(value any) error {
	encoder := json.NewEncoder(p.Out)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(value)
}

// Sentence prints an answer as JSON, or as a sentence for a person.
func (p *Printer) Sentence(value any, format string, args ...any) error {
	if p.JSON {
		return p.Object(value)
	}
	_, err := fmt.Fprintf(p.Out, format+"\n", args...)
	return err
}

// Table prints rows in columns of equal width.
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

// Overdue is what stands for how far away a time is when that has passed.
const Overdue = "overdue"

// Distance says how far away a time is, coarser the farther.
func (p *Printer) Distance(at clock.UnixMs) string {
	d := at.Sub(p.Now)
	switch {
	case d < 0:
		return Overdue
	case d < time.Second:
		return d.String()
	case d < 24*time.Hour:
		return flagvalue.ShortDuration(d.Truncate(time.Second))
	default:
		return strconv.FormatInt(int64(d/(24*time.Hour)), 10) + "d"
	}
}

// Cell shows bytes of a client in a table: briefly.
func Cell(text, base64 *string) string { return shortened(Visible(text, base64), cellRunesMax) }

// NameCell shows the name of a group or transaction in a table.
func NameCell(name string) string { return shortened(Visible(&name, nil), nameRunesMax) }

// Visible shows bytes of a client so that they do nothing to a terminal.
func Visible(text, base64 *string) string {
	switch {
	case base64 != nil:
		return "base64:" + *base64
	case text == nil:
		return ""
	case *text == "" || !utf8.ValidString(*text) || strings.ContainsFunc(*text, oddRune):
		return strconv.Quote(*text)
	default:
		return *text
	}
}

// Graphic leaves out of a sentence what would do something to a terminal.
func Graphic(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsGraphic(r) {
			return r
		}
		return -1
	}, text)
}

// oddRune tells what cannot stand in a table as it is.
func oddRune(r rune) bool { return !unicode.IsGraphic(r) || r == '"' }

func shortened(text string, runesMax int) string {
	runes := []rune(text)
	if len(runes) <= runesMax {
		return text
	}
	return string(runes[:runesMax-1]) + "…"
}

// Moment is a time in milliseconds as text; one that was not set is "-".
func Moment(ms clock.UnixMs) string {
	if ms < 0 {
		return "-"
	}
	return time.UnixMilli(int64(ms)).UTC().Format("2006-01-02T15:04:05.000Z")
}
