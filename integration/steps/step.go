package main

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A tier says how often a step runs.
type tier string

const (
	gate    tier = "gate"    // for every change
	nightly tier = "nightly" // every night
	release tier = "release" // every week, and before a release
)

// A step is the unit that passes or fails. It runs its commands in order.
type step struct {
	name     string
	tier     tier
	commands []command
	// server says that the commands start the server's binary, which is then built for them.
	server bool
	// programs names the scripts that each install programs, and print their directory.
	programs []string
	// reads matches the inputs that the commands' packages and the server do not imply.
	reads pattern
	// readsAll makes every file an input, without claiming it.
	readsAll bool
	// startedBy matches the files whose change adds a step of a later tier to the gate.
	startedBy pattern
	// isAlone says that the step asserts times or memory, so nothing may run beside it.
	isAlone bool
}

// A command is a run of go test with the long tests and the tag assertions, or else a script.
type command struct {
	// packages has directories from the repository root, which may end in "/...". For a script,
	// they are the packages that it tests.
	packages string
	without  string   // directories that packages must not match
	module   string   // the directory of the packages' go.mod, if it is not the root
	flags    []string // They override the defaults.
	env      []string
	script   string // a line for sh; "$@" has the user's flags
}

// A pattern is a regular expression for the beginning of a path from the repository root. An empty
// one matches nothing.
type pattern string

func (p pattern) filter(files []string) []string {
	if p == "" {
		return nil
	}
	expression := regexp.MustCompile("^(" + string(p) + ")")
	return slices.DeleteFunc(slices.Clone(files), func(file string) bool {
		return !expression.MatchString(file)
	})
}

// choose returns the steps that the words name, in the table's order. A word is a step or a tier.
func choose(table []step, words []string) ([]step, error) {
	var chosen []step
	known := map[string]bool{}
	for _, s := range table {
		known[s.name], known[string(s.tier)] = true, true
		if slices.Contains(words, s.name) || slices.Contains(words, string(s.tier)) {
			chosen = append(chosen, s)
		}
	}
	for _, word := range words {
		if !known[word] {
			return nil, fmt.Errorf("there is no step or tier %q; .ci/run list prints them", word)
		}
	}
	return chosen, nil
}

// startedSteps returns the names of the later steps that the changed files add to the gate.
func startedSteps(table []step, changed []string) (names []string) {
	for _, s := range table {
		if len(s.startedBy.filter(changed)) > 0 {
			names = append(names, s.name)
		}
	}
	return names
}

var testFunction = regexp.MustCompile(`(?m)^func (Test\w*)\(\w+ \*testing\.T\)`)

// changedTests returns a step of the gate with the full counts of the tests in the changed files
// of the product, because make test skips the long ones. It has no command if there are none.
func changedTests(t tree, changed []string, read func(file string) string) step {
	var dirs, names []string
	unitTested := t.tested(command{packages: product})
	for _, file := range changed {
		dir, p := path.Dir(file), t.packages[path.Dir(file)]
		isBuilt := slices.Contains(slices.Concat(p.TestGoFiles, p.XTestGoFiles), path.Base(file))
		if !isBuilt || !slices.Contains(unitTested, dir) {
			continue
		}
		for _, match := range testFunction.FindAllStringSubmatch(read(file), -1) {
			if !strings.HasPrefix(match[1], strings.TrimPrefix(measured, "^")) {
				dirs, names = append(dirs, dir), append(names, match[1])
			}
		}
	}
	s := step{name: "changed_tests", tier: gate, reads: unitFiles}
	if len(names) > 0 {
		s.commands = []command{test(strings.Join(dirs, " "), run("^("+strings.Join(names, "|")+")$"))}
	}
	return s
}

// ranATest reports whether the output of go test has a package in which a test has run.
func ranATest(output string) bool {
	for line := range strings.Lines(output) {
		if strings.HasPrefix(line, "ok  \t") && !strings.Contains(line, "[no tests to run]") {
			return true
		}
	}
	return false
}
