package stream

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
	"github.com/chronosdb/chronosdb/log/clock"
)

// The formats of input lines.
const (
	// InputText honors a byte order mark, and accepts CRLF and empty lines at the end.
	InputText = "text"
	// InputRaw splits the input at line feeds and changes no other byte.
	InputRaw = "raw"
	// InputJSON is text whose lines AppendJSON wrote.
	InputJSON = "json"
)

// holdMax limits how long empty lines wait for more input to show whether they are the last ones.
const holdMax = 250 * time.Millisecond

// Input describes how lines become records.
type Input struct {
	Format    string // InputText, InputRaw or InputJSON
	Delimiter []byte // separates the key from the value; empty if the lines have no key
	KeepEmpty bool   // empty lines at the end of text are records too
	// KeepTimestamp reads timestamp_ms. Otherwise the client sets the current time.
	KeepTimestamp bool
	// Clock times holdMax. It is nil if the input never pauses, as with a regular file.
	Clock clock.Clock
	// Notify receives a remark for the user if the input may not be read as the user intended.
	Notify func(remark string)
}

// Line is a record and its place in the input.
type Line struct {
	Record *kgo.Record
	Number int // counted from 1
	Bytes  int // size after the conversion to UTF-8
}

// Records reads one record from each line of its input.
type Records struct {
	input   Input
	lines   *Lines
	number  int  // the number of lines read
	hasText bool // whether a line that is not empty was read
	held    int  // the number of empty lines that may be the last ones
	empty   int  // the number of empty lines that are records and are still to be returned
	ahead   Line // the line after the empty ones, if it was read

	hold    clock.Timer  // runs from the first wait for input after the held lines; otherwise nil
	pending chan rawLine // the result of a read in progress; otherwise nil
}

// rawLine is a result of Lines.Next.
type rawLine struct {
	text []byte
	err  error
}

// NewRecords returns a Records that reads from in.
func NewRecords(in io.Reader, input Input) *Records {
	if input.Format != InputRaw {
		in = bom.NewReader(bufio.NewReaderSize(in, linesBytes)) // The decoder's own reads are small.
	}
	return &Records{input: input, lines: NewLines(in)}
}

// Next returns the next record, or io.EOF after the last one. With any other error, the result has
// the number of the line that caused it.
func (r *Records) Next() (Line, error) {
	for r.empty == 0 && r.ahead.Record == nil {
		raw, ok := r.await()
		if !ok {
			r.release()
			break
		}
		line, err := r.decode(raw)
		if errors.Is(err, io.EOF) && r.held > 0 {
			r.input.Notify(fmt.Sprintf("skipped the empty end of the input, from line %d; "+
				"--input raw sends empty lines", r.number-r.held+1))
		}
		switch {
		case err != nil:
			return line, err
		case line.Record == nil:
		case r.mayBeTrailing(line.Record):
			r.held++
		default:
			r.ahead = line
			r.release()
		}
	}
	line := r.ahead
	if r.empty > 0 {
		after := cmp.Or(r.ahead.Number, r.number+1)
		line = Line{Record: &kgo.Record{Value: []byte{}}, Number: after - r.empty, Bytes: 1}
		r.empty--
	} else {
		r.ahead = Line{}
	}
	return line, nil
}

// release turns the held lines into records.
func (r *Records) release() {
	if r.hold != nil {
		r.hold.Stop()
	}
	r.empty, r.held, r.hold = r.held, 0, nil
}

// await returns the next line of the input, or false if the held lines have waited for holdMax. In
// that case the read continues, and the next call returns its result.
func (r *Records) await() (rawLine, bool) {
	if r.pending == nil {
		if r.held == 0 || r.input.Clock == nil || r.lines.isReady() {
			text, err := r.lines.Next()
			return rawLine{text, err}, true
		}
		if r.hold == nil {
			r.hold = r.input.Clock.NewTimer(holdMax)
		}
		result := make(chan rawLine, 1)
		r.pending = result
		// The goroutine ends when the input has a line, ends or fails.
		go func() {
			text, err := r.lines.Next()
			result <- rawLine{text, err}
		}()
	}
	var expired <-chan time.Time
	if r.hold != nil {
		expired = r.hold.C()
	}
	select {
	case raw := <-r.pending:
		r.pending = nil
		return raw, true
	case <-expired:
		return rawLine{}, false
	}
}

// mayBeTrailing reports whether record is an empty line that counts only if more text follows.
// Input that has nothing but empty lines is taken literally.
func (r *Records) mayBeTrailing(record *kgo.Record) bool {
	if r.input.Format != InputText || r.input.KeepEmpty || len(r.input.Delimiter) > 0 {
		return false
	}
	r.hasText = r.hasText || len(record.Value) > 0
	return r.hasText && len(record.Value) == 0
}

// decode parses a line. The result has no record if the line is to be skipped.
func (r *Records) decode(raw rawLine) (Line, error) {
	text, err := raw.text, raw.err
	line := Line{Number: r.number + 1, Bytes: len(text)}
	if err != nil {
		return line, err
	}
	r.number++
	text, terminated := bytes.CutSuffix(text, []byte("\n"))
	if r.input.Format != InputRaw {
		text = bytes.TrimSuffix(text, []byte("\r"))
		if r.number == 1 && !terminated && bytes.IndexByte(text, '\r') >= 0 && utf8.Valid(text) {
			r.input.Notify("line 1 is the whole input, because a carriage return alone does not end a " +
				"line; save the input with LF or CRLF")
		}
	}
	line.Record, err = r.parse(text)
	return line, err
}

// parse returns the record in a line, or nil for a blank line where a record needs more than that.
func (r *Records) parse(text []byte) (*kgo.Record, error) {
	isJSON, delimiter := r.input.Format == InputJSON, r.input.Delimiter
	if !isJSON {
		if len(delimiter) == 0 {
			return &kgo.Record{Value: text}, nil
		}
		if key, value, ok := bytes.Cut(text, delimiter); ok {
			return &kgo.Record{Key: key, Value: value}, nil
		}
	}
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		return nil, nil //nolint:nilnil // A blank line is no error.
	case isJSON:
		return parseJSON(text, r.input.KeepTimestamp)
	default:
		return nil, fmt.Errorf("there is no %q between key and value", delimiter)
	}
}

// ParseDelimiter decodes \t and \xNN in a key delimiter. Any other backslash is literal.
func ParseDelimiter(text string) (delimiter []byte) {
	for i := 0; i < len(text); i++ {
		c := text[i]
		if rest := text[i+1:]; c == '\\' && rest != "" && (rest[0] == 't' || rest[0] == 'x') {
			if decoded, n, err := unescape(rest); err == nil {
				c, i = decoded, i+n
			}
		}
		delimiter = append(delimiter, c)
	}
	return delimiter
}
