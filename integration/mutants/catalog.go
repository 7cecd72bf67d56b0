package main

import (
	"embed"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

//go:embed catalog/*.txt
var catalogFiles embed.FS

// mutant is one entry of the catalog.
type mutant struct {
	name        string
	description string
	detectors   []detector
	edits       []edit
}

// detector names a test that must detect a fault.
type detector struct {
	fault string // the mutant's name
	dir   string // the test's directory, relative to the module root
	test  string // the test, or a subtest as TestA/b
	// asserts is set if the test is built with assertions, and must fail at one.
	asserts bool
}

// edit changes one place in a file.
type edit struct {
	where string // the position in the catalog, for error messages
	file  string // relative to the module root
	lines []editLine
}

type editLine struct {
	op   string // "-", "+" or "="
	text string // without indentation
}

func readCatalog() ([]*mutant, error) {
	names, err := fs.Glob(catalogFiles, "catalog/*.txt")
	if err != nil {
		return nil, err
	}
	var all []*mutant
	for _, name := range names {
		text, err := catalogFiles.ReadFile(name)
		if err != nil {
			return nil, err
		}
		mutants, err := parseCatalog("integration/mutants/"+name, string(text))
		if err != nil {
			return nil, err
		}
		all = append(all, mutants...)
	}
	return all, nil
}

func parseCatalog(name, text string) ([]*mutant, error) {
	var all []*mutant
	var m *mutant
	for i, line := range strings.Split(text, "\n") {
		where, words := fmt.Sprintf("%s:%d", name, i+1), strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		keyword, args := words[0], words[1:]
		_, rest, _ := strings.Cut(line, keyword)
		switch {
		case keyword == "mutant" && len(args) == 1:
			m = &mutant{name: args[0]}
			all = append(all, m)
		case m == nil:
			return nil, fmt.Errorf("%s: an entry must begin with \"mutant NAME\"", where)
		case keyword == ">":
			m.description = strings.TrimSpace(m.description + rest)
		case (keyword == "test" || keyword == "assert") && len(args) == 2:
			m.detectors = append(m.detectors, detector{m.name, args[0], args[1], keyword == "assert"})
		case keyword == "edit" && len(args) == 1:
			m.edits = append(m.edits, edit{where: where, file: args[0]})
		case slices.Contains([]string{"-", "+", "="}, keyword) && len(m.edits) > 0:
			e := &m.edits[len(m.edits)-1]
			e.lines = append(e.lines, editLine{keyword, strings.TrimSpace(rest)})
		default:
			return nil, fmt.Errorf("%s: unexpected line %q; integration/mutants/doc.go has the format",
				where, line)
		}
	}
	return all, nil
}

// choose returns the mutants in a comma-separated list of names, or all if the list is empty.
func choose(all []*mutant, names string) ([]*mutant, error) {
	if names == "" {
		return all, nil
	}
	var chosen []*mutant
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(all, func(m *mutant) bool { return m.name == name })
		if i < 0 {
			return nil, fmt.Errorf("integration/mutants/catalog has no mutant %q", name)
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}
