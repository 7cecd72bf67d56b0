package strictjson

import (
	"bytes"
	"cmp"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// options read types as encoding/json writes them, and names in any letter case.
var options = json.JoinOptions(jsonv1.DefaultOptionsV1(), json.RejectUnknownMembers(true),
	jsontext.AllowDuplicateNames(false), jsontext.AllowInvalidUTF8(false))

// Decode stores the single JSON object in text, which is UTF-8, in the struct or map that into
// points to.
func Decode(text []byte, into any) error {
	failure := json.Unmarshal(text, into, options)
	if failure == nil {
		return nil
	}
	if err := Check(text); err != nil {
		return err
	}
	value, err := jsontext.NewDecoder(bytes.NewBuffer(text)).ReadValue()
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		if errors.Is(err, jsontext.ErrDuplicateName) {
			return Repeated(pathOf(syntax.JSONPointer))
		}
		return NotUnicode(pathOf(syntax.JSONPointer))
	}
	return cmp.Or(explain("", value, reflect.TypeOf(into)), failure)
}

// explain returns the reason why value, which is valid JSON, cannot be decoded as t, or nil if it
// can. The parameter path names the value, and is empty for the whole object.
func explain(path string, value jsontext.Value, t reflect.Type) error {
	err := json.Unmarshal(value, reflect.New(t).Interface(), options)
	if err == nil {
		return nil
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	var elements []jsontext.Value
	var entries map[string]jsontext.Value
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
func explainFields(path string, object jsontext.Value, t reflect.Type) error {
	prefix := ""
	if path != "" {
		prefix = path + "."
	}
	names, types := fieldsOf(t)
	isGiven := make([]bool, len(names))
	return Each(object, func(quoted, value []byte) error {
		name, _ := Unquote(quoted) // Decode has checked all strings.
		i := slices.IndexFunc(names, func(known string) bool { return strings.EqualFold(known, name) })
		if i < 0 {
			return fmt.Errorf("unknown field %.*q; %s", shownRunesMax, prefix+name,
				usage.Suggest(name, names, "%q", "remove it; the fields are "+strings.Join(names, ", ")))
		}
		if isGiven[i] { // in another letter case
			return Repeated(prefix + names[i])
		}
		isGiven[i] = true
		return explain(prefix+names[i], value, types[i])
	})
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
func expected(t reflect.Type, got jsontext.Value) string {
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

func isNumber(value jsontext.Value) bool {
	return value[0] == '-' || '0' <= value[0] && value[0] <= '9'
}

// describe names the JSON type of value, and repeats the value if it is a scalar.
func describe(value jsontext.Value) string {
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
