package output

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/chronosdb/chronosdb/log/clock"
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

func TestTimeUntilShowsDaysAndHours(t *testing.T) {
	const day = 24 * time.Hour
	for d, want := range map[time.Duration]string{
		day - time.Second: "23h59m59s", day: "1d", 14*day - time.Second: "13d23h", 14*day + time.Minute: "14d",
	} {
		if got := new(Printer).TimeUntil(clock.UnixMs(d.Milliseconds())); got != want {
			t.Errorf("%v is shown as %s, want %s", d, got, want)
		}
	}
}
