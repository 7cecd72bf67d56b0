package main

import (
	"cmp"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// checkout reads the repository, and makes its root the test's directory.
func checkout(t *testing.T) tree {
	t.Helper()
	t.Chdir("../..")
	if _, err := output("git", "rev-parse"); err != nil {
		t.Skipf("the inputs of steps are the files that Git lists: %v", err)
	}
	found, err := readTree(table)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// selector returns a function that reports whether a command runs a test of one of its packages.
func selector(c command) func(name string) bool {
	flags := map[string]string{"-skip": measured}
	for _, flag := range c.flags {
		key, value, _ := strings.Cut(flag, "=")
		flags[key] = value
	}
	run, skip := regexp.MustCompile(flags["-run"]), regexp.MustCompile(cmp.Or(flags["-skip"], "^$"))
	return func(name string) bool { return c.script == "" && run.MatchString(name) && !skip.MatchString(name) }
}

var pathLiteral = regexp.MustCompile(`"([\w./@-]+\.\w+)"`)

// namedFiles returns the files of the repository that the strings in a package's code name.
func namedFiles(all tree, dir, code string) (files []string) {
	for _, match := range pathLiteral.FindAllStringSubmatch(code, -1) {
		// harness.Snippet takes a path from docs.
		files = append(files, path.Join(dir, match[1]), path.Join("docs", match[1]))
	}
	return slices.DeleteFunc(files, func(file string) bool { return all.sums[file] == "" })
}

func TestTableRunsEveryTestAndKnowsTheFilesThatItNames(t *testing.T) {
	all := checkout(t)
	type use struct {
		step    string
		selects func(name string) bool
	}
	inputs, uses := all.inputs(table), map[string][]use{}
	for _, s := range table {
		for _, c := range s.commands {
			u := use{s.name, selector(c)}
			for _, dir := range all.tested(c) {
				uses[dir] = append(uses[dir], u)
			}
		}
	}
	for file := range all.sums {
		dir := path.Dir(file)
		if !strings.HasSuffix(file, "_test.go") || strings.Contains(file, "/testdata/") || dir == driver {
			continue
		}
		for code := range strings.SplitSeq(read(t, file), "\nfunc ") {
			// Any test of the package may use the code outside the tests.
			test, running := testFunction.FindStringSubmatch("func "+code), slices.Clone(uses[dir])
			running = slices.DeleteFunc(running, func(u use) bool { return test != nil && !u.selects(test[1]) })
			if len(running) == 0 {
				t.Errorf("no step runs %.60q in %s; add it to %s/table.go", code, file, driver)
				continue
			}
			for _, named := range namedFiles(all, dir, code) {
				if !slices.ContainsFunc(running, func(u use) bool { return inputs[u.step][named] && u.step != "tidy" }) {
					t.Errorf("%s names %s; add that to the inputs of the step %s", file, named, running[0].step)
				}
			}
		}
	}
}

func TestTableClaimsEveryFile(t *testing.T) {
	all := checkout(t)
	idle := step{name: "idle"}
	for file := range all.inputs(append(slices.Clone(table), idle))[idle.name] {
		if path.Dir(file) != driver && len(common.filter([]string{file})) == 0 {
			t.Errorf("no step claims %s, so each change of it repeats all steps; add it to the steps that read it", file)
		}
	}
}

func TestTableHasThePackagesOfMakeTest(t *testing.T) {
	patterns := "./" + strings.ReplaceAll(table[0].commands[0].packages, " ", " ./")
	if !strings.Contains(read(t, "../../Makefile"), patterns+"\n") {
		t.Errorf("the Makefile's target test should end with %s", patterns)
	}
}

func TestTheGateChoosesTheStepsThatAChangeCanFail(t *testing.T) {
	all := checkout(t)
	const realServers = "few_faults shareclients access simulated_queues upgrades python typescript manual library_manual"
	before := all.hashes(table)
	for file, want := range map[string]string{
		"docs/operate/upgrade.md":                            "manual tidy",
		"docs/schedules/delay.md":                            "manual library_manual tidy",
		"log/DESIGN.md":                                      "tidy",
		"cmd/chronos/server/httpapi/openapi.yaml":            "test servers " + realServers + " tools tidy lint_scripts",
		"cmd/chronos/command/schedule/testdata/queries.txt":  "test tidy",
		"packaging/clients/python/src/chronosdb/__init__.py": "shareclients python library_manual tidy lint_scripts appclients",
		"log/append.go":                                      "test servers simulations " + realServers + " tools tidy lint",
		"log/arena_test.go":                                  "test tools tidy lint",
		"packaging/helm/chronosdb/values.yaml":               "tidy kubernetes",
	} {
		old, exists := all.sums[file]
		if !exists {
			t.Errorf("the sample %s does not exist", file)
			continue
		}
		all.sums[file] = "changed"
		after, started := all.hashes(table), startedSteps(table, []string{file})
		all.sums[file] = old
		var got []string
		for _, s := range table {
			if after[s.name] != before[s.name] && (s.tier == gate || slices.Contains(started, s.name)) {
				got = append(got, s.name)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("after a change of %s, the gate runs\n%s\nwant\n%s", file, strings.Join(got, " "), want)
		}
	}
}
