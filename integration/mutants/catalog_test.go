package main

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

// TestCatalog finds the mutants that a change of the code has broken, without compiling them.
func TestCatalog(t *testing.T) {
	root := os.DirFS("../..")
	mutants, err := readCatalog()
	if err != nil {
		t.Fatal(err)
	}
	files, err := mutate(root, mutants)
	if err != nil {
		t.Fatal(err)
	}
	switchCall := regexp.MustCompile(`mutant\.On\("(.*?)"\)`)
	switches := make(map[string]bool)
	for _, text := range files {
		for _, match := range switchCall.FindAllSubmatch(text, -1) {
			switches[string(match[1])] = true
		}
	}
	kebabCase := regexp.MustCompile(`^[a-z]+(-[a-z]+)*$`)
	names, sources := make(map[string]bool), make(map[string]string)
	for _, m := range mutants {
		if names[m.name] || !kebabCase.MatchString(m.name) {
			t.Errorf("the name %q is taken or not in kebab case", m.name)
		}
		names[m.name] = true
		if m.description == "" || !switches[m.name] || len(m.detectors) == 0 {
			t.Errorf("%s needs a description, a switch and a test", m.name)
		}
		for _, d := range m.detectors {
			if sources[d.dir] == "" {
				sources[d.dir] = testSources(t, root, d.dir)
			}
			test, _, _ := strings.Cut(d.test, "/")
			if !strings.Contains(sources[d.dir], "\nfunc "+test+"(") {
				t.Errorf("%s names %s, which does not exist in %s", m.name, test, d.dir)
			}
		}
	}
	for name := range switches {
		if !names[name] {
			t.Errorf("the switch %q belongs to no mutant", name)
		}
	}
}

// testSources returns the concatenated test files of a directory.
func testSources(t *testing.T, root fs.FS, dir string) string {
	t.Helper()
	names, err := fs.Glob(root, dir+"/*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	var all []byte
	for _, name := range names {
		text, err := fs.ReadFile(root, name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, text...)
	}
	return string(all)
}

func TestEdits(t *testing.T) {
	root := fstest.MapFS{"p.go": {Data: []byte("package p\n\nfunc f() {\n\ta()\n\t// Why.\n\tb()\n\ta()\n}\n")}}
	for _, c := range []struct{ name, edits, want string }{
		{"context across a comment", "- a()\n+ x()\n= b()", "package p func f() { x() // Why. b() a() }"},
		{"insertion after a replaced line", "= b()\n+ y()\nedit p.go\n- b()\n+ x()", "Why. x() y() a()"},
		{"insertion before a replaced line", "- b()\n+ x()\nedit p.go\n+ y()\n= b()", "Why. y() x() a()"},
		{"insertion at the end", "= }\n+ var v int", "} var v int"},
		{"import", "- b()\n+ b(mutant.On(\"m\"))", "package p " + switchImport},
		{"part of a line", "- b(", "c.txt:2: the - and = lines match 0 times"},
		{"ambiguous", "- a()", "match 2 times"},
		{"same line", "- b()\nedit p.go\n- b()", "c.txt:4: c.txt:2 removes the same line"},
		{"syntax error", "- b()\n+ b(", "does not parse"},
		{"missing file", "- b()\nedit q.go\n- b()", "file does not exist"},
		{"unknown keyword", "-b()", "c.txt:3: unexpected line"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var files map[string][]byte
			mutants, err := parseCatalog("c.txt", "mutant m\nedit p.go\n"+c.edits)
			if err == nil {
				files, err = mutate(root, mutants)
			}
			got := strings.Join(strings.Fields(string(files["p.go"])), " ")
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("got %q, which lacks %q", got, c.want)
			}
		})
	}
}

func TestChoose(t *testing.T) {
	all := []*mutant{{name: "a"}, {name: "b"}, {name: "c"}}
	if got, err := choose(all, "c,a"); err != nil || len(got) != 2 || got[0] != all[2] || got[1] != all[0] {
		t.Errorf("got %v, %v; want c and a", got, err)
	}
	if _, err := choose(all, "a,d"); err == nil {
		t.Error("an unknown name was accepted")
	}
}
