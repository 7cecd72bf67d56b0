package integration

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This file reads the commands of a page of the manual. DESIGN.md describes the conventions.

// manualStep is one command of a console block, or a whole sh block.
type manualStep struct {
	line    int
	command string
	// output is what the page shows below the command. It is compared only if isShown is set.
	output  []string
	isShown bool
	// numbersVary is set for output such as a plan, whose numbers depend on random IDs.
	numbersVary bool
}

// mayFail reports whether the page shows the command ending in an error message.
func (s manualStep) mayFail() bool {
	return len(s.output) > 0 && strings.HasPrefix(s.output[len(s.output)-1], "chronos: ")
}

// manualSteps returns the commands of a page, except for the blocks that are marked as not run.
func manualSteps(page string) (steps []manualStep) {
	var language, indent string
	var isInside, isSkipped, numbersVary bool
	for i, raw := range strings.Split(page, "\n") {
		text, line := strings.TrimSpace(raw), strings.TrimPrefix(raw, indent)
		last := len(steps) - 1
		switch {
		case !isInside && strings.HasPrefix(text, "```"):
			isInside, language, indent = true, text[3:], raw[:strings.Index(raw, "`")]
			if language == "sh" && !isSkipped {
				steps = append(steps, manualStep{line: i + 1})
			}
		case !isInside:
			isSkipped = strings.HasPrefix(text, "<!-- not run: ")
			numbersVary = text == "<!-- numbers vary -->"
		case text == "```":
			isInside, isSkipped, numbersVary = false, false, false
		case isSkipped:
		case language == "sh":
			steps[last].command += line + "\n"
		case language != "console":
		case strings.HasPrefix(line, "$ "):
			steps = append(steps, manualStep{line: i + 1, command: line[2:] + "\n", isShown: true, numbersVary: numbersVary})
		case strings.HasSuffix(steps[last].command, "\\\n"):
			steps[last].command += line + "\n"
		default:
			steps[last].output = append(steps[last].output, line)
		}
	}
	return steps
}

// varying matches the parts of an output that differ between runs: times, Unix milliseconds, durations and the
// cluster ID.
var varying = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d\d:\d\d:\d\d\b|\b\d{13}\b|` +
	`[+-]?\b(\d+(\.\d+)?(ms|[dhms]))+\b|\S{22}, at feature`)

// withoutVarying replaces the varying parts of a line, and the padding that depends on them.
func withoutVarying(line string) string {
	return strings.Join(strings.Fields(varying.ReplaceAllString(line, "*")), " ")
}

// quantity matches a number or a size, or the change from one to another.
var quantity = regexp.MustCompile(`\b\d+(\.\d+)?( ([KMGT]i)?B)?\b( -> [\d.]+( ([KMGT]i)?B)?)?`)

// matches reports whether the output of a step is what the page shows.
func (s manualStep) matches(got []string) bool {
	if !s.numbersVary {
		return isOutputAsShown(got, s.output)
	}
	lines := func(all []string) []string {
		text := varying.ReplaceAllString(strings.Join(all, "\n"), "*")
		return strings.Split(quantity.ReplaceAllString(text, "#"), "\n")
	}
	return isOutputAsShown(lines(got), lines(s.output))
}

// isOutputAsShown compares lines of output. In shown, the line "..." stands for any number of lines.
func isOutputAsShown(got, shown []string) bool {
	switch {
	case len(shown) == 0:
		return len(got) == 0
	case strings.TrimSpace(shown[0]) == "...":
		return isOutputAsShown(got, shown[1:]) || len(got) > 0 && isOutputAsShown(got[1:], shown)
	}
	return len(got) > 0 && withoutVarying(got[0]) == withoutVarying(shown[0]) && isOutputAsShown(got[1:], shown[1:])
}

func TestManualSteps(t *testing.T) {
	page := strings.ReplaceAll(`text
   '''console
   $ one \
     two
   first

   second
   $ three
   '''
<!-- not run: a reason -->
'''sh
skipped
'''
'''go
code
'''
'''sh
four
five
'''`, "'''", "```")
	want := []manualStep{
		{3, "one \\\n  two\n", []string{"first", "", "second"}, true, false},
		{8, "three\n", nil, true, false},
		{17, "four\nfive\n", nil, false, false},
	}
	if got := manualSteps(page); !slices.EqualFunc(got, want, func(a, b manualStep) bool {
		return a.line == b.line && a.command == b.command && slices.Equal(a.output, b.output) && a.isShown == b.isShown
	}) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestManualOutputComparison(t *testing.T) {
	for _, c := range []struct {
		got, shown string
		want       bool
	}{
		{"due 2030-01-02T03:04:05.678Z,  in 9m59s", "due 2026-12-29T00:34:55.900Z, in 10m", true},
		{"a|b|c|d", "a|...|d", true},
		{"a|d", "a|...|d", true},
		{"a|b", "a|...|d", false},
		{"sent: 2 records", "sent: 3 records", false},
		{"a|a warning", "a", false},
		{"a", "a|b", false},
	} {
		if got := isOutputAsShown(strings.Split(c.got, "|"), strings.Split(c.shown, "|")); got != c.want {
			t.Errorf("%q against %q: %t", c.got, c.shown, got)
		}
	}
}

func TestManualNumbersVaryInOneBlock(t *testing.T) {
	const block = "```console\n$ plan\n4  0 -> 7  0 B -> 14 MiB\n```\n"
	steps, got := manualSteps("<!-- numbers vary -->\n"+block+block), []string{"5  3  1.5 KiB"}
	if !steps[0].matches(got) || steps[1].matches(got) || steps[0].matches([]string{"5  3"}) {
		t.Errorf("wrong matches of %+v", steps)
	}
}
