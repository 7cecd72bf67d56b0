package logtool

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/chronosdb/chronosdb/log"
)

// dumpField is one name and value in an output line.
type dumpField struct {
	name  string
	value any // a number, a string, a bool, json.RawMessage or dumpPairs
}

// dumpPairs holds a record's headers. Clients choose the names, so a name may contain any bytes and
// may be repeated.
type dumpPairs []dumpField

// dumpLine is one line of output. The text format is the kind followed by name=value pairs. The
// JSON format is an object with the kind under "kind".
type dumpLine struct {
	kind   string
	depth  int // indentation level in the text format
	fields []dumpField
}

// kv returns a field with the given name and value.
func kv(name string, value any) dumpField { return dumpField{name, value} }

// dumpWriter prints lines as text or JSON.
type dumpWriter struct {
	out  io.Writer
	json bool
}

func (w *dumpWriter) line(l dumpLine) error {
	var text []byte
	if w.json {
		text = appendObject(nil, append([]dumpField{kv("kind", l.kind)}, l.fields...))
	} else {
		text = append(text, strings.Repeat("  ", l.depth)+l.kind...)
		for _, field := range l.fields {
			text = appendText(text, field)
		}
	}
	if _, err := w.out.Write(append(text, '\n')); err != nil {
		return fmt.Errorf("%w: %w", errDumpWrite, err)
	}
	return nil
}

// errDumpWrite marks a failure to write the output, so that it is not mistaken for file corruption.
var errDumpWrite = errors.New("cannot write the output")

// finding prints a finding, with its severity as the line kind.
func (w *dumpWriter) finding(found log.Finding) error {
	return w.line(dumpLine{kind: found.Severity.String(), fields: []dumpField{
		kv("file", found.File), kv("byte", found.Position), kv("what", found.Err.Error()),
	}})
}

// appendObject appends the fields as a JSON object in their order.
func appendObject(p []byte, fields []dumpField) []byte {
	p = append(p, '{')
	for i, field := range fields {
		if i > 0 {
			p = append(p, ',')
		}
		p = append(appendJSON(p, field.name), ':')
		if pairs, ok := field.value.(dumpPairs); ok {
			p = appendPairs(p, pairs)
		} else {
			p = appendJSON(p, field.value)
		}
	}
	return append(p, '}')
}

// appendPairs appends the pairs as a JSON array of objects with key and value.
func appendPairs(p []byte, pairs dumpPairs) []byte {
	p = append(p, '[')
	for i, pair := range pairs {
		if i > 0 {
			p = append(p, ',')
		}
		p = appendObject(p, []dumpField{kv("key", pair.name), kv("value", pair.value)})
	}
	return append(p, ']')
}

func appendJSON(p []byte, value any) []byte {
	text, err := json.Marshal(value)
	if err != nil { // Fall back to a string for a value that JSON cannot represent.
		text, _ = json.Marshal(fmt.Sprint(value))
	}
	return append(p, text...)
}

// appendText appends " name=value". A boolean field is printed as its name if true, and omitted if
// false.
func appendText(p []byte, field dumpField) []byte {
	switch value := field.value.(type) {
	case bool:
		if value {
			p = append(append(p, ' '), field.name...)
		}
		return p
	case string:
		return fmt.Appendf(p, " %s=%s", field.name, quoteIfNeeded(value))
	case nil:
		return fmt.Appendf(p, " %s=null", field.name)
	case json.RawMessage:
		return fmt.Appendf(p, " %s=%s", field.name, value)
	case dumpPairs:
		p = fmt.Appendf(p, " %s={", field.name)
		inner := []byte(nil)
		for _, one := range value {
			inner = appendText(inner, kv(quoteIfNeeded(one.name), one.value))
		}
		return append(append(p, strings.TrimPrefix(string(inner), " ")...), '}')
	default:
		return fmt.Appendf(p, " %s=%v", field.name, value)
	}
}

// quoteIfNeeded quotes s if it is empty or could be confused with the surrounding fields.
func quoteIfNeeded(s string) string {
	plain := s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return unicode.IsSpace(r) || !unicode.IsPrint(r) || strings.ContainsRune(`"={}`, r)
	})
	if plain {
		return s
	}
	return fmt.Sprintf("%q", s)
}
