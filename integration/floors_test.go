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

// The plan of the house, as TestTidy holds the code against it. docs/development.md draws it.

// floors says how high each folder stands. A folder that is not named stands where its parent
// does. Imports go down, or sideways within one top-level folder.
var floors = map[string]int{
	"log/seeds": -1,

	"log/clock": 0, "log/vfs": 0, "log/invariant": 0, "log/lockorder": 0, "log/mutant": 0,
	"log/compression": 0, "log/lent": 0, "log/exactjson": 0,

	"log/batch": 1, "log/journal": 1, "timer/wheel": 1, "timer/recur": 1, "timer/varint": 1,
	"log": 2,

	"timer/entry":   3,
	"timer/staging": 4, "timer/index": 4, "timer/window": 4, "timer/dedup": 4, "timer/idfilter": 4,
	"timer/timertest": 4,
	"timer":           5,

	"replication/progress": 6, "replication/metadata": 6, "replication/bounds": 6,
	"replication/placement": 6, "replication/scrub": 6,
	"replication/producers": 7, "replication/validator": 7, "replication/names": 7, "replication/datadir": 7,
	"replication/group":     7,
	"replication/partition": 8, "replication/inspect": 8,
	"replication/cluster": 9, "replication/pending": 9,
	"replication": 10, "groups": 10,

	"kafkaproto":  11,
	"cmd":         12,
	"integration": 13,
}

// never says what a package must not import although the floors would let it, neither itself nor
// through others of ours. Tests may.
var never = map[string][]string{
	"timer/entry":   {"log", "log/vfs", pebble},
	"timer/staging": {"log", "log/vfs", "timer/index", "timer/window", pebble},
	"timer/window":  {"log", "log/vfs", "timer/index", "timer/staging", pebble},
	"timer/index":   {"log", "timer/staging", "timer/window"},

	"replication/progress":  {"log", "log/vfs", "timer/entry", "replication/metadata"},
	"replication/producers": {"log", "log/vfs", "timer", "timer/index", "replication/metadata"},
	"replication/validator": {"timer", "replication/producers", "replication/progress"},
	"replication/names":     {"timer", "replication/producers", "replication/progress"},
	"replication/metadata":  {"timer", "replication/progress"},
	"replication/group":     {"timer", "timer/entry", "replication/producers", "replication/bounds"},
	"replication/partition": {"replication/inspect"},
	"replication/inspect":   {"replication/partition", "timer"},
	"replication":           {"replication/inspect"},

	"groups":     {"log", "log/vfs", "timer", "replication/metadata"},
	"groups/txn": {"log", "log/vfs", "timer", "replication/metadata"},

	"groups/ledger":   {"log", "log/vfs", "timer", "replication/progress"},
	"groups/dispatch": {"log", "log/vfs", "timer", "replication/metadata", "groups"},
}

const pebble = "github.com/cockroachdb/pebble"

// pure packages decide, and do nothing else: they start no goroutine, and are told the time. What
// keeps them from files is in never and bans.
var pure = []string{
	"timer/entry", "timer/staging", "timer/window", "timer/wheel", "timer/recur", "timer/varint",
	"replication/progress", "replication/producers", "replication/bounds", "replication/group",
	"replication/placement", "groups/share", "groups/ledger", "groups/deadletter",
}

// packageFilesMax is how many files a package may have, tests not counted: more cannot be held in
// mind.
const packageFilesMax = 30

// flatPackages have more, each for its reason.
var flatPackages = map[string]string{
	"log":                   "its parts share the locks and reference counts of one Log",
	"kafkaproto/api":        "one file for each API",
	"integration/bench":     "one file for each kind of load",
	"replication/group":     "its parts share the state of one Raft member, which has one owner",
	"replication/cluster":   "its parts share the view and the RPCs of one Broker",
	"replication/partition": "its parts share the mutex of one Partition",
}

// checkPlan holds the packages against never, pure and packageFilesMax.
func checkPlan(sources []*source, report report) {
	imports, files := map[string][]string{}, map[string]int{}
	for _, s := range sources {
		if s.test {
			continue
		}
		files[s.dir]++
		for _, name := range importNames(s.file) {
			imports[s.dir] = append(imports[s.dir], strings.TrimPrefix(name, modulePath+"/"))
		}
		if slices.Contains(pure, s.dir) {
			checkPure(s, report)
		}
	}
	for dir, n := range files {
		if n > packageFilesMax && flatPackages[dir] == "" {
			report(dir, "has %d files; cut a subject out of it at %d", n, packageFilesMax)
		}
		for _, banned := range never[dir] {
			if way := wayTo(imports, dir, banned, map[string]bool{}); way != nil {
				report(dir+" knows "+banned, "by %s; it must never", strings.Join(way, " -> "))
			}
		}
	}
}

// wayTo returns a chain of imports from one package to another, nil if there is none.
func wayTo(imports map[string][]string, from, to string, seen map[string]bool) []string {
	if from == to || to == pebble && strings.HasPrefix(from, pebble) {
		return []string{from}
	}
	if seen[from] {
		return nil
	}
	seen[from] = true
	for _, next := range imports[from] {
		if way := wayTo(imports, next, to, seen); way != nil {
			return append([]string{from}, way...)
		}
	}
	return nil
}

// checkPure finds goroutines and running clocks.
func checkPure(s *source, report report) {
	ast.Inspect(s.file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			report(s.name, "starts a goroutine in a pure package; leave that to who calls it")
		case *ast.SelectorExpr:
			x, ok := n.X.(*ast.Ident)
			if ok && x.Name == "clock" && slices.Contains([]string{"Clock", "Guard", "Real"}, n.Sel.Name) {
				report(s.name, "has a clock.%s in a pure package; take the time as a value", n.Sel.Name)
			}
		}
		return true
	})
}

// TestPlanNamesWhatIsThere: a rule about a package that was renamed would hold nothing.
func TestPlanNamesWhatIsThere(t *testing.T) {
	there := map[string]bool{pebble: true}
	for _, s := range readSources(t) {
		there[s.dir], there[path.Dir(s.dir)] = true, true
	}
	named := slices.Concat(pure, slices.Collect(maps.Keys(floors)), slices.Collect(maps.Keys(flatPackages)))
	for dir, banned := range never {
		named = append(append(named, dir), banned...)
	}
	for _, dir := range named {
		if !there[dir] {
			t.Errorf("the plan names %s, which is not there", dir)
		}
	}
}

// TestPlanFindsFaults gives the plan a house that breaks each of its rules.
func TestPlanFindsFaults(t *testing.T) {
	house := []*source{
		parsed(t, "timer/staging/a.go", `package staging; import "`+modulePath+`/timer/varint"; var c clock.Clock`),
		parsed(t, "timer/varint/a.go", `package varint; import "`+pebble+`/v2"; func f() { go f() }`),
	}
	for range packageFilesMax + 1 {
		house = append(house, parsed(t, "groups/a.go", "package groups"))
	}
	var found string
	checkPlan(house, func(where, format string, args ...any) {
		found += where + ": " + fmt.Sprintf(format, args...) + "\n"
	})
	for _, want := range []string{
		"timer/staging -> timer/varint -> " + pebble, "has a clock.Clock", "starts a goroutine", "groups: has 31 files",
	} {
		if !strings.Contains(found, want) {
			t.Errorf("a house that breaks the rule did not yield %q; found:\n%s", want, found)
		}
	}
}

// parsed is a source file of a test's own.
func parsed(t *testing.T, name, text string) *source {
	t.Helper()
	s := &source{name: name, dir: path.Dir(name), bytes: []byte(text), set: token.NewFileSet()}
	var err error
	if s.file, err = parser.ParseFile(s.set, name, text, parser.ParseComments); err != nil {
		t.Fatal(err)
	}
	return s
}

// floorOf returns the floor of the nearest named folder.
func floorOf(dir string) int {
	for ; dir != "."; dir = path.Dir(dir) {
		if floor, ok := floors[dir]; ok {
			return floor
		}
	}
	return -1
}

func topFolder(dir string) string {
	top, _, _ := strings.Cut(dir, "/")
	return top
}
