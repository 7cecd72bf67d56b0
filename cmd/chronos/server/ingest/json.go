package ingest

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/strictjson"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// strictjson.Decode does not fit these requests: it reads null as an absent field, allocates a list
// before its length can be checked, and would judge the JSON in a record's value.

// value is a valid JSON value, with the name that errors use for it. The body has no name.
type value struct {
	name string
	raw  json.RawMessage
}

func (v value) child(name string, raw json.RawMessage) value {
	if v.name == "" {
		return value{name, raw}
	}
	return value{v.name + "." + name, raw}
}

func (v value) isObject() bool { return v.raw[0] == '{' }
func (v value) isArray() bool  { return v.raw[0] == '[' }
func (v value) isString() bool { return v.raw[0] == '"' }
func (v value) isNumber() bool { return v.raw[0] == '-' || '0' <= v.raw[0] && v.raw[0] <= '9' }

// mustBe returns the error for a value of the wrong type.
func (v value) mustBe(want string) error {
	got := string(v.raw) // true, false or null
	switch {
	case v.isObject():
		got = "an object"
	case v.isArray():
		got = "an array"
	case v.isString():
		got = "a string"
	case v.isNumber():
		got = "a number"
	}
	if v.name == "" {
		return invalidf(`the body must be %s, not %s; send {"value": ...} or {"records": [...]}`,
			want, got)
	}
	return invalidf("%s must be %s, not %s", v.name, want, got)
}

// each calls fn for the members of an object or the elements of an array, which have no name. It
// fails if there are more than limit.
func (v value) each(limit int, fn func(name string, raw json.RawMessage) error) error {
	count := 0
	return strictjson.Each(v.raw, func(quoted, raw []byte) error {
		count++
		if count > limit {
			return errorf(ErrTooLarge, "%s has more than %d entries; send fewer", v.name, limit)
		}
		if quoted == nil {
			return fn("", raw)
		}
		name, ok := strictjson.Unquote(quoted)
		if !ok {
			return invalidf("%v", strictjson.NotUnicode("a name in "+cmp.Or(v.name, "the body")))
		}
		return fn(name, raw)
	})
}

// fields holds the members of an object by their lowercase names.
type fields map[string]value

// fields returns the members of an object. It rejects unknown, repeated and null members.
func (v value) fields(known ...string) (fields, error) {
	if !v.isObject() {
		return nil, v.mustBe("an object")
	}
	all := fields{}
	return all, v.each(len(known)+1, func(given string, raw json.RawMessage) error {
		name := strings.ToLower(given)
		field := v.child(name, raw)
		switch _, isRepeated := all[name]; {
		case !slices.Contains(known, name):
			return invalidf("unknown field %.60q; %s", v.child(given, nil).name,
				usage.Suggest(given, known, "%q", "remove it; the fields are "+strings.Join(known, ", ")))
		case isRepeated:
			return invalidf("%v", strictjson.Repeated(field.name))
		case string(raw) == "null" && name == "value" && slices.Contains(known, "tombstone"):
			return invalidf(`%s is null; give it a value, or send "tombstone": true in its place`,
				field.name)
		case string(raw) == "null":
			return invalidf("%s is null; give it a value, or leave it out", field.name)
		}
		all[name] = field
		return nil
	})
}

func (v value) text() (string, error) {
	if !v.isString() {
		return "", v.mustBe("a string")
	}
	text, ok := strictjson.Unquote(v.raw)
	if !ok {
		return "", invalidf("%v", strictjson.NotUnicode(v.name))
	}
	return text, nil
}

// bytes returns the field with the given name, or its alternative in base64. The result is nil only
// if there is neither.
func (f fields) bytes(name string) ([]byte, error) {
	plain, hasPlain := f[name]
	encoded, hasEncoded := f[name+"_base64"]
	switch {
	case hasPlain && hasEncoded:
		return nil, invalidf("%s and %s are mutually exclusive; give one", plain.name, encoded.name)
	case hasPlain:
		text, err := plain.text()
		return append([]byte{}, text...), err
	case !hasEncoded:
		return nil, nil
	}
	text, err := encoded.text()
	if err != nil {
		return nil, err
	}
	p, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, invalidf("%s is not standard base64 with padding", encoded.name)
	}
	return p, nil
}
