package strictjson

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
)

// ErrIncomplete reports text that ends before its JSON value does.
var ErrIncomplete = errors.New("the JSON object is incomplete")

// shownRunesMax limits how much of a name or value an error repeats.
const shownRunesMax = 40

// scanner checks only the syntax, because a record's value is the user's data, and may have any
// escape or repeated name. It reads its text in place.
type scanner struct {
	jsontext.Decoder
	source bytes.Buffer
}

var scanners = sync.Pool{New: func() any { return new(scanner) }}

// scan returns a scanner, which the caller puts back into scanners.
func scan(text []byte) *scanner {
	s, _ := scanners.Get().(*scanner)
	s.source = *bytes.NewBuffer(text)
	s.Reset(&s.source, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return s
}

// Body returns the JSON text in the body of a request. As in RFC 8259, it must be UTF-8, and may
// have a byte order mark. A conversion would turn invalid bytes into U+FFFD, and so merge two IDs.
func Body(body []byte) ([]byte, error) {
	text := bytes.TrimPrefix(body, []byte(bom.Mark))
	if !bom.IsUTF8(text) {
		return nil, fmt.Errorf("the body is not UTF-8%s; send UTF-8, not UTF-16 or Latin-1, and put "+
			"binary data into a field that ends in _base64", WhereNotUTF8(text))
	}
	return text, nil
}

// WhereNotUTF8 returns " in FIELD" for the first string with invalid bytes, or "" if it finds none.
func WhereNotUTF8(text []byte) string {
	s := scan(text)
	defer scanners.Put(s)
	for {
		start := s.InputOffset()
		if _, err := s.ReadToken(); err != nil {
			return ""
		}
		if !utf8.Valid(text[start:s.InputOffset()]) {
			return " in " + pathOf(s.StackPointer())
		}
	}
}

// pathOf spells a pointer as errors do.
func pathOf(pointer jsontext.Pointer) string {
	const shownBytesMax = 4 * shownRunesMax
	path := ""
	for token := range pointer.Tokens() {
		switch {
		case len(path) > shownBytesMax:
			return path + "..."
		case token != "" && strings.Trim(token, "0123456789") == "":
			path += fmt.Sprintf("[%.*s]", shownRunesMax, token)
		default:
			path = fmt.Sprintf("%s.%.*s", path, shownRunesMax, token)
		}
	}
	if path == "" {
		return "the object"
	}
	return strings.TrimPrefix(path, ".")
}

// Check returns an error unless text has the syntax of a single JSON value.
func Check(text []byte) error {
	s := scan(text)
	defer scanners.Put(s)
	_, err := s.ReadValue()
	if err == nil && len(bytes.TrimLeft(text[s.InputOffset():], " \t\r\n")) > 0 {
		return errors.New("there is trailing data after the JSON object")
	}
	switch syntax, isSyntax := errors.AsType[*jsontext.SyntacticError](err); {
	case err == nil:
		return nil
	case !isSyntax || errors.Is(err, io.ErrUnexpectedEOF):
		return ErrIncomplete
	default:
		return fmt.Errorf("invalid JSON at %s: %w", position(text, int(syntax.ByteOffset)), syntax.Err)
	}
}

// position describes where the byte at an offset is. It omits the line if text has only one.
func position(text []byte, offset int) string {
	before := text[:min(max(offset, 0), len(text))]
	column := utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:]) + 1
	if !bytes.Contains(text, []byte("\n")) {
		return fmt.Sprintf("column %d", column)
	}
	return fmt.Sprintf("line %d, column %d", bytes.Count(before, []byte("\n"))+1, column)
}

// Each calls fn for the members of an object, or the elements of an array, that has passed Check.
// A name is still in quotes, and is nil for an element. Both are parts of the text.
func Each(text []byte, fn func(name, value []byte) error) error {
	s := scan(text)
	defer scanners.Put(s)
	next := func() ([]byte, error) {
		value, err := s.ReadValue() // It is valid only until the next read.
		return text[int(s.InputOffset())-len(value) : s.InputOffset()], err
	}
	first, err := s.ReadToken()
	isObject := first.Kind() == '{'
	for err == nil && s.PeekKind() != '}' && s.PeekKind() != ']' {
		var name, value []byte
		if isObject {
			name, err = next()
		}
		if err == nil {
			value, err = next()
		}
		if err == nil {
			err = fn(name, value)
		}
	}
	return err
}

// Unquote returns the text of a string in UTF-8 that has passed Check. The result is false if the
// string has half of a surrogate pair; see NotUnicode.
func Unquote(quoted []byte) (string, bool) {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return string(quoted[1 : len(quoted)-1]), true
	}
	text, err := jsontext.AppendUnquote(make([]byte, 0, len(quoted)), quoted)
	return string(text), err == nil
}

// NotUnicode returns the error for a field with half of a surrogate pair.
func NotUnicode(field string) error {
	return fmt.Errorf(`%s is not valid Unicode, because it has an escape from \ud800 to \udfff `+
		"without its other half; cut text only between characters, and put binary data into a field "+
		"that ends in _base64", field)
}

// Repeated returns the error for a field that an object has twice.
func Repeated(field string) error { return fmt.Errorf("%s is given twice; give it once", field) }

// Compact returns a copy of a value that has passed Check, without its white space.
func Compact(value []byte) []byte {
	compact := jsontext.Value(bytes.Clone(value))
	_ = compact.Compact() // It keeps escapes and repeated names.
	return compact
}

// TextOrBase64 encodes p for a pair of fields such as key and key_base64, because a JSON string
// holds only Unicode. Both are nil if p is nil.
func TextOrBase64(p []byte) (text, encoded *string) {
	switch {
	case p == nil:
		return nil, nil
	case utf8.Valid(p):
		return new(string(p)), nil
	default:
		return nil, new(base64.StdEncoding.EncodeToString(p))
	}
}
