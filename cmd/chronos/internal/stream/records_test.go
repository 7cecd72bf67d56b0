package stream

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// readAll describes each record of the input as "line:key=value", followed by the error if there is one.
func readAll(in string, input Input) (records, remarks string) {
	input.Notify = func(remark string) { remarks += remark }
	var all []string
	for r := NewRecords(strings.NewReader(in), input); ; {
		line, err := r.Next()
		switch {
		case errors.Is(err, io.EOF):
			return strings.Join(all, " "), remarks
		case err != nil:
			return strings.Join(append(all, fmt.Sprintf("%d: %v", line.Number, err)), " "), remarks
		}
		all = append(all, fmt.Sprintf("%d:%s=%s", line.Number, line.Record.Key, line.Record.Value))
	}
}

func TestLinesBecomeRecords(t *testing.T) {
	text, raw := Input{Format: InputText}, Input{Format: InputRaw}
	keyed := func(delimiter string) Input { return Input{Format: InputText, Delimiter: ParseDelimiter(delimiter)} }
	for _, c := range []struct {
		input            Input
		in, want, remark string
	}{
		{text, "a\r\n\n\nb", "1:=a 2:= 3:= 4:=b", ""},
		{text, "a\r\n\r\n\r\n", "1:=a", "from line 2"},
		{Input{Format: InputText, Clock: clock.NewManual(time.Unix(0, 0))}, "a\n\nb\n\n", "1:=a 2:= 3:=b", "from line 4"},
		{text, "\n", "1:=", ""},
		{text, "a\rb\r", "1:=a\rb", "a carriage return alone"},
		{text, "\x00\xff\r\x01\n\ufeff\n", "1:=\x00\xff\r\x01 2:=\ufeff", ""},
		{text, "a\x00b\x00\n\x00", "1:=a\x00b\x00 2:=\x00", ""},
		{text, "\xff\xfea\x00\n\x00b", "1:=a 2:=\ufffd", ""},
		{Input{Format: InputText, KeepEmpty: true}, "a\n\n", "1:=a 2:=", ""},
		{raw, "\ufeffa\r\n\n", "1:=\ufeffa\r 2:=", ""},
		{raw, "\xff\xfea\x00\n\x00", "1:=\xff\xfea\x00 2:=\x00", ""},
		{keyed(":"), "\ufeffk:v\r\n \r\nl:w:x\r\n\r\n", "1:k=v 3:l=w:x", ""},
		{keyed(":"), "k:v\n\nw\n", `1:k=v 3: there is no ":" between key and value`, ""},
		{keyed(`\t`), "k\tv\n\t\n", "1:k=v 2:=", ""},
		{keyed(`\x1f|`), "k\x1f|v", "1:k=v", ""},
		{keyed(`\x\`), `k\x\v`, "1:k=v", ""},
	} {
		got, remarks := readAll(c.in, c.input)
		if got != c.want || !strings.Contains(remarks, c.remark) || c.remark == "" && remarks != "" {
			t.Errorf("%q gives %q and the remark %q, want %q and %q", c.in, got, remarks, c.want, c.remark)
		}
	}
}

func TestEmptyLinesOfAnOpenPipeBecomeRecords(t *testing.T) {
	in, out := io.Pipe()
	defer out.Close()
	write := func(text string) { _, _ = io.WriteString(out, text) }
	go write("a\n\n\nb")
	r := NewRecords(in, Input{Format: InputText, Clock: clock.Real()})
	for i, want := range []string{"a", "", "", "bc", ""} {
		if want == "bc" {
			go write("c\n\n")
		}
		if line, err := r.Next(); err != nil || line.Number != i+1 || string(line.Record.Value) != want {
			t.Fatalf("got %+v and %v, want %q in line %d", line, err, want, i+1)
		}
	}
}

func TestJSONLines(t *testing.T) {
	for in, want := range map[string]string{
		"\ufeff{\"value\":\"a\"}\r\n\r\n{\"value\":null}": "1:=a 3:=",
		"\ufeff{\"value\":\"a\"}\n\ufeff{\"value\":null}": "1:=a 2: the line begins with a byte order mark",
		"{\x00}\x00": "1: the JSON text is not valid UTF-8",

		`{"key":"k"}`:                       "1: the record has no value",
		`null`:                              "1: the record has no value",
		`{"order":7}`:                       `1: unknown field "order"; remove it; the fields are topic, `,
		`{"value":{"order":7}}`:             "1: value must be a string, not an object",
		`{"value":"a","value_base64":""}`:   "1: give value or value_base64, not both",
		`{"value":"a","key_base64":"?"}`:    "1: key_base64 is not standard base64",
		`{"headers":[{"name":1}]}`:          "1: headers[0].name must be a string, not the number 1",
		`{"headers":[{},{"anme":"a"}]}`:     `1: unknown field "headers[1].anme"; did you mean "name"?`,
		`{"value":"a","headers":[{}]}`:      "1: headers[0]: the header has no name",
		"{\n  \"value\": \"a\"\n}":          "1: the JSON object is incomplete; write each record on one line",
		"{\"value\":\"\xfc\"}":              "1: the JSON text is not valid UTF-8 in value;",
		`{"key":"\ud83d","value":"a"}`:      "1: key is not valid Unicode",
		`{"value":"a","value":"b"}`:         "1: value is given twice",
		"{\"value\":\"a\"}\n{'value':'b'}":  "1:=a 2: invalid JSON at column 2",
		`{"value":"a"}{"value":"dropped?"}`: "1: there is trailing data",
	} {
		if got, _ := readAll(in, Input{Format: InputJSON}); !strings.HasPrefix(got, want) {
			t.Errorf("%q gives %q, want %q", in, got, want)
		}
	}
}
