package output

import (
	"strings"
	"testing"
)

func TestReasonCellShowsBothEnds(t *testing.T) {
	const start = "Traceback (most recent call last):"
	python := start + "\n" + strings.Repeat("  File \"app.py\", line 7, in send\n    go()\n", 9)
	frames := strings.Repeat("\n    at send (app.js:7:3)", 9)
	for _, c := range []struct{ reason, want string }{
		{"exit 1:\nbusy", `"exit 1:\nbusy"`},
		{python + "KeyError: 'to'\n", start + " … KeyError: 'to'"},
		{python + "DBError: locked\n  in mails\n(See help)", start + " … DBError: locked in mails (See help)"},
		{python + "OSError: \x1b[2J", start + ` … "OSError: \x1b[2J"`},
		{"TypeError: no to" + frames, "TypeError: no to"},
		{"TypeError: no to" + frames + "\n…\njs:7:3)" + frames, "TypeError: no to"},
		{"Failed" + frames + "\nCaused by: full" + frames, "Failed … Caused by: full"},
		{"KeyError: 'to'\n" + python + "KeyError: 'to'", "KeyError: 'to'"},
		{"DBError: locked\nin mails\n" + python + "DBError: locked\nin mails", "DBError: locked in mails"},
		{"Error: no to\n" + python + "Error: no", "Error: no to … Error: no"},
		{
			"<" + strings.Repeat("é", 500) + ">",
			"<" + strings.Repeat("é", 78) + "…" + strings.Repeat("é", 39) + ">",
		},
		{
			strings.Repeat("a", 200) + "\n" + strings.Repeat("b", 200) + ">",
			strings.Repeat("a", 39) + "… … " + strings.Repeat("b", 51) + "…" + strings.Repeat("b", 24) + ">",
		},
	} {
		if got := ReasonCell(c.reason); got != c.want {
			t.Errorf("%q gives\n%s, want\n%s", c.reason, got, c.want)
		}
	}
}

func TestVisibleLinesEscapeControlCharacters(t *testing.T) {
	got := strings.Join(VisibleLines("  File \"a\"\n\n\tat b\n\x1b[2J\r\nc\td\n\xff\n"), "|")
	if want := `  File "a"||    at b|"\x1b[2J\r"|"c\td"|"\xff"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
