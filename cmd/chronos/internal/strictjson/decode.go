package strictjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// ErrIncomplete reports text that ends before its JSON value does.
var ErrIncomplete = errors.New("the JSON object is incomplete")

// shownRunesMax limits how much of a name or value an error repeats.
const shownRunesMax = 40

// Body returns the JSON text in the body of a request. As in RFC 8259, it must be UTF-8, and may
// have a byte order mark. A conversion would turn invalid bytes into U+FFFD, and so merge two IDs.
func Body(body []byte) ([]byte, error) {
	if !bom.IsUTF8(body) {
		return nil, errors.New("the body is not UTF-8; send UTF-8, not UTF-16 or Latin-1, and put " +
			"binary data into a field that ends in _base64")
	}
	return bytes.TrimPrefix(body, []byte(bom.Mark)), nil
}

// Decode stores the single JSON object in text in the struct that into points to.
func Decode(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	var value json.RawMessage
	var syntax *json.SyntaxError
	switch err := decoder.Decode(&value); {
	case errors.As(err, &syntax):
		return fmt.Errorf("invalid JSON at %s: %w", position(text, int(syntax.Offset)-1), err)
	case err != nil:
		return ErrIncomplete
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return errors.New("there is trailing data after the JSON object")
	}
	if decodeValue(value, into) != nil {
		return explain("", value, reflect.TypeOf(into))
	}
	return nil
}

func decodeValue(value json.RawMessage, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(value))
	decoder.DisallowUnknownFields()
	return decoder.Decode(into)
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

// explain returns the reason why value, which is valid JSON, cannot be decoded as t, or nil if it
// can. The parameter path names the value, and is empty for the whole object.
func explain(path string, value json.RawMessage, t reflect.Type) error {
	err := decodeValue(value, reflect.New(t).Interface())
	if err == nil {
		return nil
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	var elements []json.RawMessage
	var entries map[string]json.RawMessage
	switch {
	case reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()):
		return fmt.Errorf("%s: %w", path, err)
	case t.Kind() == reflect.Struct && value[0] == '{':
		if err := explainFields(path, value, t); err != nil {
			return err
		}
	case t.Kind() == reflect.Map && json.Unmarshal(value, &entries) == nil:
		for _, name := range slices.Sorted(maps.Keys(entries)) {
			entry := fmt.Sprintf("%s.%.*s", path, shownRunesMax, name)
			if err := explain(entry, entries[name], t.Elem()); err != nil {
				return err
			}
		}
	case t.Kind() == reflect.Slice && json.Unmarshal(value, &elements) == nil:
		for i, element := range elements {
			if err := explain(fmt.Sprintf("%s[%d]", path, i), element, t.Elem()); err != nil {
				return err
			}
		}
	}
	if path == "" {
		return fmt.Errorf("want a JSON object, not %s", describe(value))
	}
	return fmt.Errorf("%s must be %s, not %s", path, expected(t, value), describe(value))
}

// explainFields returns the error of the first field of an object that the struct t cannot hold.
func explainFields(path string, object json.RawMessage, t reflect.Type) error {
	prefix := ""
	if path != "" {
		prefix = path + "."
	}
	names, types := fieldsOf(t)
	decoder := json.NewDecoder(bytes.NewReader(object))
	_, _ = decoder.Token() // The object is valid JSON, so the decoder cannot fail.
	for decoder.More() {
		token, _ := decoder.Token()
		name, _ := token.(string)
		var value json.RawMessage
		_ = decoder.Decode(&value)
		i := slices.IndexFunc(names, func(known string) bool { return strings.EqualFold(known, name) })
		if i < 0 {
			return fmt.Errorf("unknown field %.*q; %s", shownRunesMax, prefix+name,
				usage.Suggest(name, names, "%q", "the fields are "+strings.Join(names, ", ")))
		}
		if err := explain(prefix+names[i], value, types[i]); err != nil {
			return err
		}
	}
	return nil
}

// fieldsOf returns the JSON names and the types of the tagged fields of a struct, including those
// of embedded structs.
func fieldsOf(t reflect.Type) (names []string, types []reflect.Type) {
	for _, field := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" && name != "-" {
			names, types = append(names, name), append(types, field.Type)
		}
	}
	return names, types
}

// expected describes the JSON values that t can hold. For an integer it adds the rule that got
// breaks.
func expected(t reflect.Type, got json.RawMessage) string {
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.String:
		return "a string"
	case t.Kind() == reflect.Bool:
		return "true or false"
	case t.Kind() == reflect.Slice:
		return "an array"
	case zero.CanFloat():
		return "a number"
	case !zero.CanInt() && !zero.CanUint():
		return "an object"
	case !isNumber(got):
		return "an integer"
	case bytes.ContainsAny(got, ".eE"):
		return "an integer without a decimal point or an exponent"
	case zero.CanUint():
		return fmt.Sprintf("an integer from 0 to %d", uint64(math.MaxUint64)>>(64-t.Bits()))
	default:
		largest := int64(math.MaxInt64) >> (64 - t.Bits())
		return fmt.Sprintf("an integer from %d to %d", -largest-1, largest)
	}
}

func isNumber(value json.RawMessage) bool {
	return value[0] == '-' || '0' <= value[0] && value[0] <= '9'
}

// describe names the JSON type of value, and repeats the value if it is a scalar.
func describe(value json.RawMessage) string {
	var text string
	switch {
	case value[0] == '{':
		return "an object"
	case value[0] == '[':
		return "an array"
	case isNumber(value):
		return fmt.Sprintf("the number %.*s", shownRunesMax, value)
	case json.Unmarshal(value, &text) == nil:
		return fmt.Sprintf("the string %.*q", shownRunesMax, text)
	default:
		return string(value) // true or false
	}
}
