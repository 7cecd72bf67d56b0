package main

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

const (
	modulePath    = "github.com/chronosdb/chronosdb/"
	serverPackage = "cmd/chronos"
	driver        = "integration/steps"
)

// common matches the inputs of all steps, besides the driver. The table is not among them, because
// the hash of a step has its own row.
const common pattern = `go\.(mod|sum)$|Makefile$|\.ci/(goenv|install|run|test)$`

// A tree is the state of a checkout, with its uncommitted changes.
type tree struct {
	sums     map[string]string    // the hash of each file's mode and content, by path
	packages map[string]goPackage // by directory
	tools    string               // the versions of the languages
}

// goPackage has the fields of go list that decide on inputs.
type goPackage struct {
	ImportPath                                  string
	Imports, TestImports, XTestImports          []string
	EmbedFiles, TestEmbedFiles, XTestEmbedFiles []string
	TestGoFiles, XTestGoFiles                   []string
}

type fileSet map[string]bool

func (s fileSet) add(files ...string) {
	for _, file := range files {
		s[file] = true
	}
}

// tested returns the directories of the packages that a command names, in its order.
func (t tree) tested(c command) (dirs []string) {
	matches := func(name, dir string) bool {
		root, isTree := strings.CutSuffix(name, "/...")
		return dir == root || isTree && strings.HasPrefix(dir, root+"/")
	}
	all := slices.Sorted(maps.Keys(t.packages))
	for name := range strings.FieldsSeq(c.packages) {
		for _, dir := range all {
			p := t.packages[dir]
			hasTests := len(p.TestGoFiles)+len(p.XTestGoFiles) > 0
			isOmitted := slices.Contains(strings.Fields(c.without), dir)
			if matches(name, dir) && hasTests && !isOmitted && !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// packageFiles sorts the files into the source and the tests of each directory. The source has all
// files beside the code, because a package of test tools may read them. A page is neither.
func (t tree) packageFiles() (source, tests map[string][]string) {
	source, tests = map[string][]string{}, map[string][]string{}
	for file := range t.sums {
		dir := path.Dir(file)
		switch owner, _, isData := strings.Cut(file, "/testdata/"); {
		case isData:
			tests[owner] = append(tests[owner], file)
		case strings.HasSuffix(file, "_test.go"):
			tests[dir] = append(tests[dir], file)
		case path.Ext(file) != ".md":
			source[dir] = append(source[dir], file)
		}
	}
	for dir, p := range t.packages {
		for _, file := range p.EmbedFiles {
			source[dir] = append(source[dir], dir+"/"+file)
		}
		for _, file := range slices.Concat(p.TestEmbedFiles, p.XTestEmbedFiles) {
			tests[dir] = append(tests[dir], dir+"/"+file)
		}
	}
	return source, tests
}

// withImports returns the directories, and those of all our packages that they depend on.
func (t tree) withImports(dirs []string) []string {
	seen := map[string]bool{}
	for len(dirs) > 0 {
		dir := strings.TrimPrefix(dirs[0], modulePath)
		dirs = dirs[1:]
		if p, isOurs := t.packages[dir]; isOurs && !seen[dir] {
			seen[dir] = true
			dirs = append(dirs, p.Imports...)
		}
	}
	return slices.Collect(maps.Keys(seen))
}

// inputs returns the files that can change each step's result, by the step's name. A file that no
// step claims is an input of all, so that a forgotten claim costs time and hides no failure.
func (t tree) inputs(table []step) map[string]fileSet {
	files := slices.Collect(maps.Keys(t.sums))
	source, tests := t.packageFiles()
	isTable := func(file string) bool { return file == driver+"/table.go" }
	shared := append(common.filter(files), slices.DeleteFunc(slices.Clone(source[driver]), isTable)...)

	inputs, claimed := map[string]fileSet{}, fileSet{}
	for _, s := range table {
		own := fileSet{}
		own.add(slices.Concat(shared, s.programs, s.reads.filter(files))...)
		var built []string
		if s.server {
			built = append(built, serverPackage)
		}
		for _, c := range s.commands {
			for _, dir := range t.tested(c) {
				own.add(tests[dir]...)
				p := t.packages[dir]
				built = slices.Concat(built, []string{dir}, p.TestImports, p.XTestImports)
			}
		}
		for _, dir := range t.withImports(built) {
			own.add(source[dir]...)
		}
		inputs[s.name] = own
		maps.Copy(claimed, own)
	}
	for _, s := range table {
		for _, file := range files {
			if s.readsAll || !claimed[file] {
				inputs[s.name].add(file)
			}
		}
	}
	return inputs
}

// hashes returns the hash of each step's row and inputs, by the step's name.
func (t tree) hashes(table []step) map[string]string {
	inputs, hashes := t.inputs(table), map[string]string{}
	for _, s := range table {
		h := sha256.New()
		fmt.Fprintf(h, "%q %q %q %t %q\n", t.tools, s.tier, s.commands, s.server, s.programs)
		for _, file := range slices.Sorted(maps.Keys(inputs[s.name])) {
			fmt.Fprintf(h, "%q %s\n", file, t.sums[file])
		}
		hashes[s.name] = fmt.Sprintf("%.8x", h.Sum(nil))
	}
	return hashes
}
