package main

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

var sampleTable = []step{
	{name: "low", commands: []command{test("low")}},
	{name: "high", commands: []command{test("high/...")}, reads: `docs/a\.md`},
	{name: "real", server: true, programs: []string{".ci/s3"}, commands: []command{{script: "true"}}},
	{name: "rules", readsAll: true, reads: `.*\.md$`},
}

func sampleTree() tree {
	t := tree{sums: map[string]string{}, packages: map[string]goPackage{
		"low":  {TestGoFiles: []string{"a_test.go"}, EmbedFiles: []string{"static/a.js"}},
		"fake": {},
		"high/api": {
			XTestGoFiles: []string{"a_test.go"},
			Imports:      []string{"fmt", modulePath + "low"}, XTestImports: []string{modulePath + "fake"},
		},
		serverPackage: {Imports: []string{modulePath + "high/api"}},
	}}
	for file := range strings.FieldsSeq(`low/a.go low/a_darwin.go low/a_test.go low/static/a.js low/testdata/a.md
		low/DESIGN.md fake/a.go high/api/a.go high/api/a_test.go cmd/chronos/a.go docs/a.md go.sum .ci/s3
		integration/steps/main.go`) {
		t.sums[file] = "1"
	}
	return t
}

func voided(before, after map[string]string) string {
	return strings.Join(slices.DeleteFunc(slices.Sorted(maps.Keys(before)), func(name string) bool {
		return before[name] == after[name]
	}), " ")
}

func TestAChangeVoidsTheStepsThatHaveItAsAnInput(t *testing.T) {
	const all = "high low real rules"
	before := sampleTree().hashes(sampleTable)
	for file, want := range map[string]string{
		"low/a.go": all, "low/a_darwin.go": all, "low/static/a.js": all, "low/new.go": all,
		"low/a_test.go": "low rules", "low/testdata/a.md": "low rules", "low/DESIGN.md": "rules",
		"fake/a.go": "high rules", "high/api/a.go": "high real rules", "cmd/chronos/a.go": "real rules",
		"docs/a.md": "high rules", ".ci/s3": "real rules", "go.sum": all, "integration/steps/main.go": all,
		"nobody/claims.it": all, "low/unknown/a.txt": all,
	} {
		changed, deleted := sampleTree(), sampleTree()
		changed.sums[file] = "2"
		if got := voided(before, changed.hashes(sampleTable)); got != want {
			t.Errorf("a change of %s voids %q, want %q", file, got, want)
		}
		_, exists := deleted.sums[file]
		delete(deleted.sums, file)
		if got := voided(before, deleted.hashes(sampleTable)); exists && got != want {
			t.Errorf("the deletion of %s voids %q, want %q", file, got, want)
		}
	}

	newer, edited := sampleTree(), slices.Clone(sampleTable)
	newer.tools, edited[0].commands = "go2", []command{test("low", run("TestA"))}
	if got := voided(before, newer.hashes(sampleTable)); got != all {
		t.Errorf("a new version of Go voids %q, want all", got)
	}
	if got := voided(before, sampleTree().hashes(edited)); got != "low" {
		t.Errorf("a changed row voids %q, want only its own step", got)
	}
}

func TestTheGateRunsTheFullCountsOfChangedTests(t *testing.T) {
	files := goPackage{TestGoFiles: []string{"a_test.go", "helpers_test.go"}}
	all := tree{packages: map[string]goPackage{"log": files, "timer": files, "integration": files}}
	read := func(file string) string {
		if strings.HasSuffix(file, "helpers_test.go") {
			return "func TestMain(m *testing.M) {}\nfunc TestMeasuredB(t *testing.T) {}\n"
		}
		return "func TestA(t *testing.T) {}\n"
	}
	others := []string{"log/a.go", "log/other_tag_test.go", "timer/helpers_test.go", "integration/a_test.go"}
	if got := changedTests(all, others, read).commands; len(got) > 0 {
		t.Errorf("files without such tests give %+v", got)
	}
	got := changedTests(all, append(others, "log/a_test.go"), read).commands
	if want := []command{test("log", run("^(TestA)$"))}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOnlyAPassWithUnchangedInputsIsKept(t *testing.T) {
	s := step{name: "a"}
	p := passes{filepath.Join(t.TempDir(), "passed"), map[string]string{"a": "1"}}
	for i, c := range []struct {
		err       error
		hashAtEnd string
		want      bool
	}{{nil, "2", false}, {nil, "1", true}, {errNoTest, "2", true}, {errNoTest, "1", false}} {
		if err := p.record(result{step: s, took: time.Minute, err: c.err}, c.hashAtEnd); err != nil {
			t.Fatal(err)
		}
		if took, got := p.duration(s); got != c.want || got && took != time.Minute {
			t.Errorf("after result %d, the step has passed: %t, in %s; want %t", i, got, took, c.want)
		}
	}
}

func TestAStepThatRunsNoTestFails(t *testing.T) {
	// This go prints what the real one does if -run selects a test, and if it selects none.
	dir := t.TempDir()
	script := "#!/bin/sh\ncase $* in *TestA*) printf 'ok  \\tlow\\t0.1s\\n' ;; *) printf 'ok  \\tlow\\t0.1s [no tests to run]\\n' ;; esac\n"
	if err := os.WriteFile(filepath.Join(dir, "go"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	some, none := test("low", run("TestA")), test("low", run("TestGone"))
	for name, c := range map[string]struct {
		commands []command
		flags    []string
		want     error
	}{
		"a test":                      {[]command{some}, nil, nil},
		"no test":                     {[]command{none}, nil, errNoTest},
		"no package":                  {[]command{test("gone")}, nil, errNoTest},
		"one idle command":            {[]command{some, none}, nil, errNoTest},
		"the user selects one":        {[]command{some, none}, []string{"-v"}, nil},
		"the user selects no command": {[]command{none, none}, []string{"-v"}, errNoTest},
	} {
		w := workshop{tree: sampleTree(), flags: c.flags}
		if err := w.run(t.Context(), step{commands: c.commands}, io.Discard); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	failing := step{commands: []command{{script: "exit 3"}, some}}
	if err := (&workshop{tree: sampleTree()}).run(t.Context(), failing, io.Discard); err == nil {
		t.Error("a step passes although its first command has failed")
	}
}

func TestStepsRunSideBySideExceptThoseThatMeasure(t *testing.T) {
	var running atomic.Int32
	var order []string
	meeting := make(chan struct{})
	schedule{
		atOnce: 2, lockFile: filepath.Join(t.TempDir(), "lock"),
		finished: func(r result) { order = append(order, r.step.name) },
		run: func(_ context.Context, s step, _ io.Writer) error {
			defer running.Add(-1)
			if n := running.Add(1); n > 2 || s.isAlone && n > 1 {
				t.Errorf("%d steps run, with %s", n, s.name)
			}
			switch s.name {
			case "a":
				meeting <- struct{}{}
			case "b":
				<-meeting
			}
			return nil
		},
	}.runAll(t.Context(), []step{{name: "alone", isAlone: true}, {name: "a"}, {name: "b"}, {name: "c"}})
	if len(order) != 4 || order[3] != "alone" {
		t.Errorf("the steps have ended in the order %v", order)
	}
}

func TestAnUnknownStepIsRefused(t *testing.T) {
	if _, err := choose(table, []string{"gate", "lnt"}); err == nil || !strings.Contains(err.Error(), `"lnt"`) {
		t.Errorf("got %v, want an error that names the word", err)
	}
}

func TestTheTailHasTheFailureAndNotTheLogs(t *testing.T) {
	got := tail("ok  \ta\t1s\n--- FAIL: TestA\n    a_test.go:1: wrong\n    server.go:2: server :1, run 1 of 1:\n" +
		strings.Repeat("        a line of the log\n\n", 100) + "    --- PASS: TestA/b\nFAIL\n")
	if want := "--- FAIL: TestA\n    a_test.go:1: wrong\nFAIL"; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
