package exactjson

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
	"unicode/utf8"
)

type inner struct{ Name string }

type sample struct {
	inner
	List  []string
	Pair  [2]string
	ByKey map[string]*string
	Bytes []byte
	Next  *sample
}

func sampleOf(s string) *sample {
	return &sample{
		inner{s},
		[]string{s, "x"},
		[2]string{s},
		map[string]*string{s: new(s)},
		[]byte(s + "."),
		&sample{List: []string{}, inner: inner{s + s}},
	}
}

func FuzzStringsKeepTheirBytes(f *testing.F) {
	for _, s := range []string{
		"", "g\xff", "\ufffd", `\udcff`, `\ufffd`, "\\\xfe\\udc80", "\xed\xb2\x80", "é\xc3", "😀\x80",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		in, out := sampleOf(s), &sample{}
		text, err := Marshal(in)
		if err != nil || Unmarshal(text, out) != nil || !reflect.DeepEqual(out, sampleOf(s)) {
			t.Fatalf("%s comes back as %+v: %v", text, out, err)
		}
		if !reflect.DeepEqual(in, sampleOf(s)) {
			t.Errorf("Marshal has changed its argument: %+v", in)
		}
		plain, _ := json.Marshal(in)
		var got, want sample
		if json.Unmarshal(text, &got) != nil || json.Unmarshal(plain, &want) != nil || !reflect.DeepEqual(got, want) ||
			utf8.ValidString(s) && !bytes.Equal(text, plain) {
			t.Errorf("encoding/json reads %s differently from %s", text, plain)
		}
	})
}

func TestASurrogatePairIsNoEscapedByte(t *testing.T) {
	var s string
	if err := Unmarshal([]byte(`"\ud83d\udc80\udc80"`), &s); err != nil || s != "💀\x80" {
		t.Errorf("%q, %v", s, err)
	}
}

func TestTagsNameTheKeys(t *testing.T) {
	type tagged struct {
		Value string `json:"Key"`
		Empty string `json:"Other,omitempty"`
	}
	in, out := tagged{Value: "\xff"}, tagged{}
	text, err := Marshal(in)
	if err != nil || string(text) != `{"Key":"\udcff"}` || Unmarshal(text, &out) != nil || out != in {
		t.Errorf("%s decodes to %+v: %v", text, out, err)
	}
}

func TestUnescapedKeepsTheSizeOfRawJSON(t *testing.T) {
	const raw = "\"<a&b>\u2028\""
	text, err := MarshalUnescaped(struct {
		Raw  json.RawMessage
		Text string
	}{json.RawMessage(raw), "\xff"})
	if want := `{"Raw":` + raw + `,"Text":"\udcff"}`; err != nil || string(text) != want {
		t.Errorf("got %s, %v; want %s", text, err, want)
	}
}
