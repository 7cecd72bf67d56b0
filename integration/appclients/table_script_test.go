package appclients

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This file reads the scripts in testdata/workflows, whose README describes them.

// scriptLine is a line with those that are indented below it. An interpreter gets it as JSON.
type scriptLine struct {
	Op      string            `json:"op"`
	Args    []string          `json:"args"`
	Options map[string]string `json:"options"`
	Body    []scriptLine      `json:"body"`
	// Clauses has the lines catch, finally and else that follow.
	Clauses []scriptLine `json:"clauses"`

	text   string // all that follows the operation
	place  string
	indent int
}

var scriptWord = regexp.MustCompile(`(?:"[^"]*"|\S)+`)

func parseLine(place, text string) scriptLine {
	l := scriptLine{Args: []string{}, Options: map[string]string{}, Clauses: []scriptLine{}, place: place}
	trimmed := strings.TrimSpace(text)
	l.indent = strings.Index(text, trimmed)
	l.Op, l.text, _ = strings.Cut(trimmed, " ")
	for _, word := range scriptWord.FindAllString(l.text, -1) {
		name, value, isOption := strings.Cut(word, "=")
		switch {
		case word[0] == '+':
			l.Options[word[1:]] = ""
		case isOption && word[0] != '"':
			l.Options[name] = strings.Trim(value, `"`)
		default:
			l.Args = append(l.Args, strings.Trim(word, `"`))
		}
	}
	return l
}

func (l scriptLine) has(option string) bool {
	_, ok := l.Options[option]
	return ok
}

// uses reports whether one of the operations occurs at any depth.
func (l scriptLine) uses(ops ...string) bool {
	return slices.Contains(ops, l.Op) ||
		slices.ContainsFunc(slices.Concat(l.Body, l.Clauses), func(inner scriptLine) bool { return inner.uses(ops...) })
}

type scriptReader struct {
	t       *testing.T
	rest    []scriptLine
	defined map[string][]scriptLine
}

// block takes the lines that are indented further than their parent.
func (r *scriptReader) block(parentIndent int) []scriptLine {
	lines := []scriptLine{}
	for len(r.rest) > 0 && r.rest[0].indent > parentIndent {
		l := r.rest[0]
		r.rest = r.rest[1:]
		l.Body = r.block(l.indent)
		switch l.Op {
		case "define":
			r.defined[l.text] = l.Body
		case "use":
			if r.defined[l.text] == nil {
				r.t.Fatalf("%s: %s is not defined above", l.place, l.text)
			}
			lines = append(lines, r.defined[l.text]...)
		case "catch", "finally", "else":
			if len(lines) == 0 {
				r.t.Fatalf("%s: %s follows nothing", l.place, l.Op)
			}
			last := &lines[len(lines)-1]
			last.Clauses = append(slices.Clip(last.Clauses), l)
		default:
			lines = append(lines, l)
		}
	}
	return lines
}

// readScenarios returns the scenarios of a script.
func readScenarios(t *testing.T, path string) []scriptLine {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	r := scriptReader{t: t, defined: map[string][]scriptLine{}}
	for i, one := range strings.Split(string(text), "\n") {
		if trimmed := strings.TrimSpace(one); trimmed != "" && trimmed[0] != '#' {
			r.rest = append(r.rest, parseLine(fmt.Sprintf("%s:%d", path, i+1), one))
		}
	}
	all := r.block(-1)
	for _, l := range all {
		if l.Op != "scenario" || !l.uses("want") {
			t.Fatalf("%s: want a definition, or a scenario that has an expectation", l.place)
		}
	}
	return all
}
