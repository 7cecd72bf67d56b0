package integration

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// This file defines the architecture that TestTidy enforces. CONTRIBUTING.md has the diagram.

// layers gives the layer of each directory. An unlisted directory is in the layer of its parent. A
// package may import from a lower layer, or from its own layer within the same top-level directory.
var layers = map[string]int{
	"log/base/seeds": -1, "log/base/garble": -1, "log/base/testenv": -1,

	"log/clock": 0, "log/vfs": 0, "log/base/invariant": 0, "log/base/lockorder": 0,
	"log/compression": 0, "log/base/bufpool": 0, "log/base/exactjson": 0, "log/background": 0,
	"log/space": 0, "log/inventory": 0, "log/base/varint": 0, "log/base/task": 0,

	"log/batch": 1, "log/batch/timetext": 1, "log/journal": 1, "log/shared": 1,
	"timer/wheel": 1, "timer/recur": 1, "timer/alarm": 1,
	"log": 2, "timer/entry": 2,

	"timer/dues":    3,
	"timer/staging": 4, "timer/index": 4, "timer/window": 4, "timer/dedup": 4, "timer/idfilter": 4,
	"timer/timertest": 4, "timer/sorted": 4, "timer/budget": 4, "timer/history": 4, "timer/jobfloor": 4,
	"timer": 5, "timer/run": 5,

	"replication/progress": 6, "replication/metadata": 6, "replication/bounds": 6, "replication/dueids": 6,
	"replication/placement": 6, "replication/scrub": 6, "replication/throttle": 6, "replication/objectstore": 6,
	"replication/input":     6,
	"replication/producers": 7, "replication/validator": 7, "replication/recordid": 7, "replication/datadir": 7,
	"replication/raftgroup": 7, "replication/batchorder": 7, "replication/backup/cut": 7, "replication/backup": 8,
	"replication/partition": 8, "replication/inspect": 8, "replication/tier": 8, "replication/cluster/topology": 8,
	"replication/cluster": 9, "replication/pending": 9, "replication/reassign": 9, "replication/backup/cutter": 9,
	"replication/backup/intake": 9, "replication/upkeep": 9,
	"replication": 10, "replication/backup/restore": 10, "groups": 10,

	"groups/coordinators": 11, "groups/queues": 11, "groups/queues/jobs": 11,

	"kafkaproto":  12,
	"cmd":         13,
	"integration": 14,
}

// forbiddenDeps lists the packages that a package must not depend on, directly or through other
// packages of this module, even though the layers allow it. Test files are exempt.
var forbiddenDeps = map[string][]string{
	"timer/entry":   {"log", "log/vfs", pebble},
	"timer/staging": {"log", "log/vfs", "timer/index", "timer/window", pebble},
	"timer/window":  {"log", "log/vfs", "timer/index", "timer/staging", pebble},
	"timer/index":   {"log", "timer/staging", "timer/window"},

	"timer/jobfloor": {"log", "log/vfs", "timer/index", pebble},
	"timer/run":      {"log", "log/vfs", "timer", "timer/index", pebble},

	"replication/progress":  {"log", "log/vfs", "timer/entry", "replication/metadata"},
	"replication/producers": {"log", "log/vfs", "timer", "timer/index", "replication/metadata"},
	"replication/validator": {"timer", "replication/producers", "replication/progress"},
	"replication/recordid":  {"timer", "replication/producers", "replication/progress"},
	"replication/metadata":  {"timer", "replication/progress"},
	"replication/raftgroup": {"timer", "timer/entry", "replication/producers", "replication/bounds"},
	"replication/partition": {"replication/inspect"},
	"replication/inspect":   {"replication/partition", "timer"},
	"replication":           {"replication/inspect"},

	"groups":     {"log", "log/vfs", "timer", "replication/metadata"},
	"groups/txn": {"log", "log/vfs", "timer", "replication/metadata"},

	"groups/ledger":   {"log", "log/vfs", "timer", "replication/progress"},
	"groups/dispatch": {"log", "log/vfs", "timer", "replication/metadata", "groups"},

	"integration/support/runoracle": {"timer/run"},
}

const pebble = "github.com/cockroachdb/pebble"

// purePackages contain only decision logic: they start no goroutines and take the time as an
// argument. forbiddenDeps and bans restrict their file access.
var purePackages = []string{
	"cmd/chronos/internal/service/record", "integration/support/runoracle",
	"log/batch/timetext", "log/batch/offsetset", "timer/jobfloor", "replication/input", "timer/run",
	"timer/entry", "timer/staging", "timer/window", "timer/wheel", "timer/recur", "log/base/varint", "timer/dues",
	"replication/progress", "replication/producers", "replication/bounds", "replication/raftgroup",
	"replication/placement", "groups/share", "groups/ledger", "groups/deadletter", "groups/flow",
	"replication/metadata/acl", "replication/throttle", "replication/cluster/topology", "replication/batchorder",
}

// checkArchitecture enforces forbiddenDeps and purePackages.
func checkArchitecture(sources []*source, report report) {
	imports := map[string][]string{}
	for _, s := range sources {
		if s.test {
			continue
		}
		for _, name := range importNames(s.file) {
			imports[s.dir] = append(imports[s.dir], strings.TrimPrefix(name, modulePath+"/"))
		}
		if slices.Contains(purePackages, s.dir) {
			checkPure(s, report)
		}
	}
	for dir := range imports {
		for _, banned := range forbiddenDeps[dir] {
			if chain := importChain(imports, dir, banned, map[string]bool{}); chain != nil {
				report(dir+" depends on "+banned, "through %s; this dependency is forbidden", strings.Join(chain, " -> "))
			}
		}
	}
}

// importChain returns a chain of imports from one package to another, or nil if there is none.
func importChain(imports map[string][]string, from, to string, seen map[string]bool) []string {
	if from == to || to == pebble && strings.HasPrefix(from, pebble) {
		return []string{from}
	}
	if seen[from] {
		return nil
	}
	seen[from] = true
	for _, next := range imports[from] {
		if chain := importChain(imports, next, to, seen); chain != nil {
			return append([]string{from}, chain...)
		}
	}
	return nil
}

// checkPure reports go statements and uses of a clock.
func checkPure(s *source, report report) {
	ast.Inspect(s.file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			report(s.name, "starts a goroutine in a pure package; leave that to the caller")
		case *ast.SelectorExpr:
			x, ok := n.X.(*ast.Ident)
			if ok && x.Name == "clock" && slices.Contains([]string{"Clock", "Guard", "Real"}, n.Sel.Name) {
				report(s.name, "has a clock.%s in a pure package; take the time as a value", n.Sel.Name)
			}
		}
		return true
	})
}

// TestArchitectureNamesExistingPackages checks that every package in the rules exists. A rule about
// a renamed package would silently check nothing.
func TestArchitectureNamesExistingPackages(t *testing.T) {
	exists := map[string]bool{pebble: true}
	for _, s := range readSources(t) {
		exists[s.dir], exists[path.Dir(s.dir)] = true, true
	}
	named := slices.Concat(purePackages, slices.Collect(maps.Keys(layers)))
	for dir, banned := range forbiddenDeps {
		named = append(append(named, dir), banned...)
	}
	for _, dir := range named {
		if !exists[dir] {
			t.Errorf("a rule names %s, which does not exist", dir)
		}
	}
}

// TestArchitectureFindsViolations gives checkArchitecture sources that break each of its rules.
func TestArchitectureFindsViolations(t *testing.T) {
	sources := []*source{
		parseSource(t, "timer/staging/a.go", `package staging; import "`+modulePath+`/log/base/varint"; var c clock.Clock`),
		parseSource(t, "log/base/varint/a.go", `package varint; import "`+pebble+`/v2"; func f() { go f() }`),
	}
	var found string
	checkArchitecture(sources, func(where, format string, args ...any) {
		found += where + ": " + fmt.Sprintf(format, args...) + "\n"
	})
	for _, want := range []string{
		"timer/staging -> log/base/varint -> " + pebble, "has a clock.Clock", "starts a goroutine",
	} {
		if !strings.Contains(found, want) {
			t.Errorf("sources that break the rule did not yield %q; found:\n%s", want, found)
		}
	}
}

// parseSource parses text as a Go file with the given name.
func parseSource(t *testing.T, name, text string) *source {
	t.Helper()
	s := &source{name: name, dir: path.Dir(name), bytes: []byte(text), set: token.NewFileSet()}
	var err error
	s.file, err = parser.ParseFile(s.set, name, text, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// layerOf returns the layer of dir or of its nearest listed ancestor, or -1 if there is none.
func layerOf(dir string) int {
	for ; dir != "."; dir = path.Dir(dir) {
		if layer, ok := layers[dir]; ok {
			return layer
		}
	}
	return -1
}

func topDir(dir string) string {
	top, _, _ := strings.Cut(dir, "/")
	return top
}
