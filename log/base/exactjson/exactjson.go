package exactjson

import (
	"bytes"
	"crypto/rand"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// While a value passes through encoding/json, an invalid byte is the placeholder and two
// hexadecimal digits. The placeholder is random, so that no input contains it.
var (
	placeholder  = rand.Text()
	placeholders = regexp.MustCompile(placeholder + `..`)
	// escapes also matches what only looks like an escaped byte: the text after an escaped backslash,
	// and the second half of a surrogate pair.
	escapes = regexp.MustCompile(`\\\\|\\u[dD][89abAB]..\\u[dD][c-fC-F]..|\\udc[89a-f][0-9a-f]`)
)

const escape = `\udc`

// Marshal is json.Marshal.
func Marshal(v any) ([]byte, error) { return marshalWith(json.Marshal, v) }

// MarshalUnescaped is Marshal with the output of Unescaped.
func MarshalUnescaped(v any) ([]byte, error) { return marshalWith(Unescaped, v) }

var noEscapes = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.EscapeForHTML(false),
	jsontext.EscapeForJS(false))

// Unescaped is json.Marshal without the escapes for web pages, so that no json.RawMessage grows.
func Unescaped(v any) ([]byte, error) { return jsonv2.Marshal(v, noEscapes) }

func marshalWith(marshal func(any) ([]byte, error), v any) ([]byte, error) {
	text, err := marshal(v)
	if err != nil || !bytes.Contains(text, []byte("\ufffd")) { // Each invalid byte leaves one.
		return text, err
	}
	hidden := reflect.New(reflect.TypeOf(v)).Elem()
	hidden.Set(reflect.ValueOf(v))
	replaceStrings(hidden, hide)
	text, err = marshal(hidden.Interface())
	return bytes.ReplaceAll(text, []byte(placeholder), []byte(escape)), err
}

// Unmarshal is json.Unmarshal.
func Unmarshal(text []byte, v any) error { return unmarshalWith(json.Unmarshal, text, v) }

// UnmarshalStrict is like Unmarshal, but fails if the text has a field that v lacks.
func UnmarshalStrict(text []byte, v any) error { return unmarshalWith(decodeStrict, text, v) }

func decodeStrict(text []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return err
	}
	if rest := bytes.TrimSpace(text[d.InputOffset():]); len(rest) > 0 {
		return fmt.Errorf("json: %d bytes follow the value", len(rest))
	}
	return nil
}

func unmarshalWith(decode func([]byte, any) error, text []byte, v any) error {
	if !bytes.Contains(text, []byte(escape)) {
		return decode(text, v)
	}
	text = escapes.ReplaceAllFunc(text, func(match []byte) []byte {
		if digits, ok := bytes.CutPrefix(match, []byte(escape)); ok {
			return append([]byte(placeholder), digits...)
		}
		return match
	})
	err := decode(text, v)
	if err == nil {
		replaceStrings(reflect.ValueOf(v).Elem(), restore)
	}
	return err
}

func hide(s string) string {
	var out strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && size == 1 {
			fmt.Fprintf(&out, "%s%02x", placeholder, s[0])
		} else {
			out.WriteString(s[:size])
		}
		s = s[size:]
	}
	return out.String()
}

func restore(s string) string {
	return placeholders.ReplaceAllStringFunc(s, func(match string) string {
		b, _ := strconv.ParseUint(match[len(placeholder):], 16, 8) // escapes has checked the digits.
		return string([]byte{byte(b)})
	})
}

// replaceStrings replaces the strings that encoding/json sees in v. It copies whatever v refers to
// before it changes it, because others may be reading that.
func replaceStrings(v reflect.Value, replace func(string) string) {
	replaced := func(old reflect.Value) reflect.Value {
		fresh := reflect.New(old.Type()).Elem()
		fresh.Set(old)
		replaceStrings(fresh, replace)
		return fresh
	}
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Tag.Get("json") != "-" {
				replaceStrings(v.Field(i), replace)
			}
		}
	case !v.CanSet() || v.IsZero():
	case kind == reflect.String:
		v.SetString(replace(v.String()))
	case kind == reflect.Pointer:
		v.Set(replaced(v.Elem()).Addr())
	case kind == reflect.Interface:
		v.Set(replaced(v.Elem()))
	case kind == reflect.Map:
		fresh := reflect.MakeMapWithSize(v.Type(), v.Len())
		for key, value := range v.Seq2() {
			fresh.SetMapIndex(replaced(key), replaced(value))
		}
		v.Set(fresh)
	case kind != reflect.Slice && kind != reflect.Array, v.Type().Elem().Kind() == reflect.Uint8:
	case v.Type().Implements(textMarshaler): // It has an encoding of its own.
	default:
		if kind == reflect.Slice {
			v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		}
		for i := range v.Len() {
			replaceStrings(v.Index(i), replace)
		}
	}
}

var textMarshaler = reflect.TypeFor[encoding.TextMarshaler]()
