package output

import (
	"strings"
	"testing"
	"unicode/utf8"
)

// TestNamesInTables checks that a name chosen by a client cannot control the terminal or break a
// table.
func TestNamesInTables(t *testing.T) {
	long := strings.Repeat("ä", 32_767/2)
	for _, c := range []struct{ name, want string }{
		{"billing", "billing"},
		{"Rechnung für Jürgen", "Rechnung für Jürgen"},
		{"", `""`},
		{"a\x1b[2Jb", `"a\x1b[2Jb"`},
		{"a\x9bb", `"a\x9bb"`}, // 0x9b starts an escape sequence on 8-bit terminals.
		{strings.Repeat("n", nameRunesMax), strings.Repeat("n", nameRunesMax)},
		{long, strings.Repeat("ä", nameRunesMax-1) + "…"},
	} {
		got := NameCell(c.name)
		if got != c.want {
			t.Errorf("%.40q is shown as %.200s", c.name, got)
		}
		if !utf8.ValidString(Cell(&c.name, nil)) || !utf8.ValidString(got) {
			t.Errorf("%.40q is shown raw", c.name)
		}
	}
}
