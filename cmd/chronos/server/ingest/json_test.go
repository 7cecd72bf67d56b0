package ingest

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"
	"testing"
)

// FuzzEach compares the members of any valid body, and its strings, with those of encoding/json.
func FuzzEach(f *testing.F) {
	for _, body := range []string{
		`{}`, `[ ]`, `[[],{}]`, `[""]`, `"plain"`, "\t[ 1 ,\r\n-2e3 , null,true ]\n",
		`{"a":"\\","b\"":"\\\"],:{","":{"c":[{"d":"}"}]},"a":0}`,
		`{ "\u0076alue" : "\ud83d \ud83d\ude00 \n" , "größe" : [ "a,b" , "c:d" ] }`,
		"[\"\u00a0\u2028 \"]",
	} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if checkJSON(body) == nil {
			checkMembers(t, value{raw: bytes.TrimSpace(body)})
		}
	})
}

func checkMembers(t *testing.T, v value) {
	t.Helper()
	decoder := json.NewDecoder(bytes.NewReader(v.raw))
	first, _ := decoder.Token()
	if text, err := v.text(); v.isString() && (text != first || err != nil) {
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
	isSame := func(a, b value) bool { return a.name == b.name && bytes.Equal(a.raw, b.raw) }
	if err != nil || !slices.EqualFunc(got, want, isSame) {
		t.Fatalf("%s has the members %s, want %s: %v", v.raw, got, want, err)
	}
	for _, member := range got {
		checkMembers(t, member)
	}
}
