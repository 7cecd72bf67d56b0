package yamlfile

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
)

func inUTF16(text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		data = binary.LittleEndian.AppendUint16(data, unit)
	}
	return string(data)
}

// savedForms returns text as different editors save it.
func savedForms(text string) []string {
	windows := strings.ReplaceAll(text, "\n", "\r\n")
	return []string{text, "\ufeff" + windows, inUTF16(windows), strings.ReplaceAll(text, "\n", "\r")}
}

func wantMistake(t *testing.T, text string, line int, message string) {
	t.Helper()
	if _, m := Parse([]byte(text)); m == nil || m.Line != line || !strings.Contains(m.Message, message) {
		t.Errorf("%q gives %+v, want %q on line %d", text, m, message, line)
	}
}

func TestMistakesHaveALineAndACause(t *testing.T) {
	for _, c := range []struct {
		text    string
		line    int
		message string
	}{
		{"a:\n\t- b: 1\n\t\tc: 2\n", 2, "indented with a tab"},
		{"a:\n  -\tb: 1\n", 2, "indented with a tab"},
		{"a: 1\n\tb: 2\nc: 3\n", 2, "indented with a tab"},
		{"a: |\n  \tb\n", 2, "as in |2"},
		{"a:\u00a01\nb: 2\n", 1, "no-break space"},
		{"a: 1\nb:\u00a02\n", 2, "no-break space"},
		{"a: |\n\u00a0\u00a0b\nc: 1\n", 2, "no-break space"},
		{"a:\n  - id: b\n    cron: */5 * * * *\n    c: d\n", 3, "needs quotes"},
		{"a:\n  - cron: * * * * *\n", 2, "needs quotes"},
		{"a: [{cron: @daily}]\n", 1, "needs quotes"},
		{"a: 1\nb: \"c\\/d\"\n", 2, `write / for \/`},
		{"```yaml\na: 1\n```\n", 1, "code fence"},
		{"a: 1\n<<<<<<< HEAD\nb: 2\n=======\nb: 3\n", 2, "merge conflict"},
		{"a: |\n  ```\n  \u00a0\nb: c: d\n", 4, "invalid YAML"},
		// The parser accepts these, with another meaning.
		{"a:\n\u00a0\u00a0b: 1\n", 2, "no-break space"},
		{"a:\n  -\u00a0b\n", 2, "no-break space"},
		{"a:\n  - b:\u00a01\n", 2, "no-break space"},
		{"a: b\n  \u00a0\n", 2, "no-break space"},
		{"a: 'b'\n\ufeffc: d\n", 2, "byte order mark"},
	} {
		for _, text := range savedForms(c.text) {
			wantMistake(t, text, c.line, c.message)
		}
	}
}

func TestOtherEncodingsAreNamed(t *testing.T) {
	for _, text := range []string{
		"a: 1\n# gr\xfc\xdfe\nb: 2\n", "\nb\x00:\x00", inUTF16("a: 1\nb: ") + "c",
		inUTF16("a: 1\nb: ") + "\x00\xd8c\x00\n\x00",
	} {
		wantMistake(t, text, 2, "save the file as UTF-8")
	}
}

func TestValuesKeepTheirCharacters(t *testing.T) {
	for value, want := range map[string]string{
		"Total:\u00a05\u00a0€":               "Total:\u00a05\u00a0€",
		"|\n  \u00a0b\n  c:\u00a0d\n  \te\n": "\u00a0b\nc:\u00a0d\n\te\n",
		"'b\n  \u00a0c'":                     "b \u00a0c",
		"|2\n  \tb\n":                        "\tb\n",
		`'b\/c'`:                             `b\/c`,
	} {
		for _, text := range savedForms("a: " + value) {
			if roots, m := Parse([]byte(text)); m != nil {
				t.Errorf("%q gives %+v", text, m)
			} else if got := roots[0].Content[1].Value; got != want {
				t.Errorf("%q is read as %q, want %q", text, got, want)
			}
		}
	}
}
