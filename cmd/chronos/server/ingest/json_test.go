package ingest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// FuzzEach compares the members of any valid body, and its strings, with those of encoding/json.
func FuzzEach(f *testing.F) {
	for _, body := range []string{
		`{}`, `[ ]`, `[[],{}]`, `[""]`, `"plain"`, "\t[ 1 ,\r\n-2e3 , null,true ]\n",
		`{"a":"\\","b\"":"\\\"],:{","":{"c":[{"d":"}"}]},"a":0}`,
		`{ "\u0076alue" : "\ud83d \ud83d\ude00 \n" , "größe" : [ "a,b" , "c:d" ] }`,
		`{"\ud83d":1}`, `["\ud83d\ude00 \ufffd"]`,
		"[\"\u00a0\u2028 \"]",
	} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		isValid := checkJSON(body) == nil
		if isValid != json.Valid(body) {
			t.Fatalf("%q is valid: %v", body, isValid)
		}
		if isValid && utf8.Valid(body) {
			checkMembers(t, value{raw: bytes.TrimSpace(body)})
		}
	})
}

// isReplaced reports whether err refuses a string that encoding/json has changed.
func isReplaced(err error, text string) bool {
	return err != nil && strings.ContainsRune(text, utf8.RuneError)
}

func checkMembers(t *testing.T, v value) {
	t.Helper()
	decoder := json.NewDecoder(bytes.NewReader(v.raw))
	first, _ := decoder.Token()
	if text, err := v.text(); v.isString() && text != first && !isReplaced(err, fmt.Sprint(first)) {
		t.Errorf("%s has the text %q, want %q: %v", v.raw, text, first, err)
	}
	if !v.isObject() && !v.isArray() {
		return
	}
	var got, want []value
	for decoder.More() {
		var member value
		if v.isObject() {
			name, _ := decoder.Token()
			member.name, _ = name.(string)
		}
		if err := decoder.Decode(&member.raw); err != nil {
			t.Fatal(err)
		}
		want = append(want, member)
	}
	err := v.each(math.MaxInt, func(name string, raw json.RawMessage) error {
		got = append(got, value{name, raw})
		return nil
	})
	if len(got) < len(want) && isReplaced(err, want[len(got)].name) {
		return
	}
	isSame := func(a, b value) bool { return a.name == b.name && bytes.Equal(a.raw, b.raw) }
	if err != nil || !slices.EqualFunc(got, want, isSame) {
		t.Fatalf("%s has the members %v, want %v: %v", v.raw, got, want, err)
	}
	for _, member := range got {
		checkMembers(t, member)
	}
}
