package integration

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"unicode/utf8"
)

// tolerated maps the location of each accepted rule violation to the reason. An entry that no
// longer matches a violation fails TestTidy, so that stale entries are removed.
var tolerated = map[string]string{}

// Size limits for files, functions and lines.
const (
	fileLinesMax     = 600
	functionLinesMax = 70
	lineColumnsMax   = 100
	testColumnsMax   = 120 // a table reads better with one case on one line
	tabColumns       = 1   // as linters count by default
)

const modulePath = "github.com/chronosdb/chronosdb"

// topLevel lists the names allowed in the repository root besides dot files. It includes the
// directories that the Makefile and a locally started server create.
var topLevel = []string{
	"cmd", "kafkaproto", "log", "timer", "groups", "replication", "integration", "docs",
	"packaging", "Dockerfile", "go.mod", "go.sum", "Makefile", "README.md", "LICENSE", "SECURITY.md", "CONTRIBUTING.md",
	"bin", "data", "dist",
}

// vagueNames are file names that say nothing about what is inside.
var vagueNames = []string{"util", "utils", "common", "helper", "helpers", "misc", "shared"}

// ban is one call that product code must not make, and what to do instead.
type ban struct {
	pkg     string
	name    *regexp.Regexp
	instead string
	allowed []string // directories in which the call is allowed
	tests   bool     // whether the ban also applies to test files
}

var bans = []ban{
	{
		pkg: "testing", name: regexp.MustCompile(`^Short$`),
		instead: "use testenv.Short, which also holds for a plain go test",
		allowed: []string{"log/base/testenv"},
		tests:   true,
	},
	{
		pkg:     "time",
		name:    regexp.MustCompile(`^(Now|Since|Until|After|AfterFunc|NewTimer|NewTicker|Tick)$`),
		instead: "take a clock.Clock, so that tests control the time",
		allowed: []string{"log/clock", "integration"},
	},
	{
		pkg:     "time",
		name:    regexp.MustCompile(`^Sleep$`),
		instead: "wait for the event itself: a channel, a manual clock or testing/synctest",
		allowed: []string{"log/vfs", "integration"}, // log/vfs makes a real disk slow
		tests:   true,
	},
	{
		pkg: "os",
		name: regexp.MustCompile(`^(Open|OpenFile|Create|CreateTemp|MkdirTemp|ReadFile|WriteFile|` +
			`Remove|RemoveAll|Rename|Mkdir|MkdirAll|Stat|Lstat|ReadDir|Truncate|Link|Symlink|Chmod|` +
			`Chtimes|NewFile|CopyFS|DirFS)$`),
		instead: "go through vfs.FS, so that the crash file system sees it",
		allowed: []string{"log/vfs", "cmd", "integration", "kafkaproto/audit", "packaging"},
	},
	{
		pkg: "sync", name: regexp.MustCompile(`^(RW)?Mutex$`),
		instead: "use a lockorder.Mutex, whose rank gives its position in the global lock order",
		allowed: []string{ // Most of these packages contain test doubles.
			"log/base/lockorder", "integration", "log/clock", "log/vfs", "groups/coordinatortest",
			"kafkaproto/apitest", "cmd/chronos/server/httpapi/apitest",
		},
	},
	{
		pkg: "os", name: regexp.MustCompile(`^Exit$`),
		instead: "return an error",
		allowed: []string{"cmd", "integration", "docs/examples", "packaging"},
	},
	{
		pkg: "fmt", name: regexp.MustCompile(`^Print(|f|ln)$`),
		instead: "log with zap, or write to a writer that the caller gave",
		allowed: []string{"cmd", "integration", "docs/examples"},
	},
}

// bannedImports maps each import that no file may use to its replacement.
var bannedImports = map[string]string{
	"log":       "zap",
	"math/rand": "math/rand/v2",
	"io/ioutil": "os and io",
}

// goroutineEnd matches a comment that says how a goroutine ends or which code waits for it.
var goroutineEnd = regexp.MustCompile(`(?i)\b(stop|close|end|exit|wait|return|until|cancel|done|drain)`)

// doubledPause matches the arithmetic of a backoff.
var doubledPause = regexp.MustCompile(
	`(?i)\b2\*[\w.]*(pause|backoff|retry|delay)|(pause|backoff|retry|delay)(min)? ?(<<|\*= 2)`)

// source is one Go file of the repository.
type source struct {
	name  string // slash path from the root
	dir   string
	test  bool
	bytes []byte
	set   *token.FileSet
	file  *ast.File
}

func (s *source) line(p token.Pos) int { return s.set.Position(p).Line }

// linesOf counts the lines of n that are not comments.
func (s *source) linesOf(n ast.Node) int {
	return countWithoutComments(s.bytes[n.Pos()-s.file.FileStart : n.End()-s.file.FileStart])
}

// countWithoutComments counts the lines of text that are not comments. The size limits ignore
// comments, so that they never force an author to shorten an explanation.
func countWithoutComments(text []byte) (n int) {
	for line := range bytes.Lines(text) {
		if !bytes.HasPrefix(bytes.TrimSpace(line), []byte("//")) {
			n++
		}
	}
	return n
}

// report records a rule violation with its location and the advice for fixing it.
type report func(where, format string, args ...any)

// TestTidy enforces the project rules on every Go file, so that they do not depend on a reviewer's
// attention. Each finding says how to fix it.
func TestTidy(t *testing.T) {
	sources := readSources(t)
	if len(sources) < 50 {
		t.Fatalf("only %d Go files found; the walk is broken", len(sources))
	}
	found := make(map[string]bool)
	report := func(where, format string, args ...any) {
		found[where] = true
		if _, ok := tolerated[where]; !ok {
			t.Errorf("%s: "+format, append([]any{where}, args...)...)
		}
	}
	checkTopLevel(t, report)
	checkPackageDocs(sources, report)
	checkArchitecture(sources, report)
	for _, s := range sources {
		checkName(s, report)
		checkLines(s, report)
		checkFunctions(s, report)
		checkImports(s, report)
		checkCalls(s, report)
		checkConditions(s, report)
		if !s.test {
			checkExportedDocs(s, report)
			checkGoroutines(s, report)
			if text := doubledPause.Find(s.bytes); text != nil {
				report(s.name, "doubles a pause in %q; use a task.Backoff", text)
			}
		}
	}
	for where, reason := range tolerated {
		if !found[where] {
			t.Errorf("tolerated[%q] (%s) matches nothing any more; remove it", where, reason)
		}
	}
}

// readSources returns every Go file of both modules. Callers must not change them.
func readSources(t *testing.T) []*source {
	t.Helper()
	sources, err := parseSources()
	if err != nil {
		t.Fatal(err)
	}
	return sources
}

var parseSources = sync.OnceValues(func() ([]*source, error) {
	root := os.DirFS("..")
	var sources []*source
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := name != "." && strings.HasPrefix(d.Name(), ".")
		if d.IsDir() && (hidden || d.Name() == "testdata" || d.Name() == "node_modules") {
			return fs.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(name, ".go") {
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		s := &source{name: name, dir: path.Dir(name), bytes: text, set: token.NewFileSet()}
		s.test = strings.HasSuffix(name, "_test.go")
		s.file, err = parser.ParseFile(s.set, name, text, parser.ParseComments)
		sources = append(sources, s)
		return err
	})
	return sources, err
})

func checkTopLevel(t *testing.T, report report) {
	t.Helper()
	entries, err := os.ReadDir("..")
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		name := entry.Name()
		if !strings.HasPrefix(name, ".") && !slices.Contains(topLevel, name) {
			report(name, "is not allowed in the repository root; the allowed names are %s", strings.Join(topLevel, " "))
		}
	}
}

// checkPackageDocs requires exactly one package comment in each directory, in doc.go.
func checkPackageDocs(sources []*source, report report) {
	docs := make(map[string]int)
	for _, s := range sources {
		if s.test {
			continue
		}
		docs[s.dir] += 0
		if s.file.Doc == nil {
			continue
		}
		docs[s.dir]++
		want := "Package " + s.file.Name.Name + " "
		if s.file.Name.Name == "main" {
			want = "Command " + path.Base(s.dir) + " "
		}
		if !strings.HasPrefix(s.file.Doc.Text(), want) {
			report(s.name, "the package comment should begin with %q", want)
		}
		if path.Base(s.name) != "doc.go" {
			report(s.name, "the package comment belongs in doc.go")
		}
	}
	for dir, count := range docs {
		if count != 1 {
			report(dir, "has %d attached package comments; want one, in doc.go, without a blank "+
				"line before the package clause", count)
		}
	}
}

func checkName(s *source, report report) {
	base := strings.TrimSuffix(strings.TrimSuffix(path.Base(s.name), ".go"), "_test")
	if slices.Contains(vagueNames, base) {
		report(s.name, "name the file after its subject")
	}
}

func checkLines(s *source, report report) {
	lines := bytes.Split(bytes.TrimSuffix(s.bytes, []byte("\n")), []byte("\n"))
	if n := countWithoutComments(s.bytes); n > fileLinesMax && !ast.IsGenerated(s.file) {
		report(s.name, "has %d lines; the limit is %d, so split it by subject", n, fileLinesMax)
	}
	limit := lineColumnsMax
	if s.test {
		limit = testColumnsMax
	}
	literals := s.literalWidths()
	for i, line := range lines {
		width := utf8.RuneCount(line) + (tabColumns-1)*bytes.Count(line, []byte("\t")) - literals[i+1]
		if width > limit {
			report(fmt.Sprintf("%s:%d", s.name, i+1), "is %d columns wide; wrap at %d", width, limit)
		}
	}
}

// literalWidths returns the width of the longest string literal on each line. The column limit
// ignores it, because a search does not find a message that is split over lines.
func (s *source) literalWidths() map[int]int {
	widths := make(map[int]int)
	ast.Inspect(s.file, func(n ast.Node) bool {
		if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			for i, part := range strings.Split(literal.Value, "\n") {
				line := s.line(literal.Pos()) + i
				widths[line] = max(widths[line], utf8.RuneCountInString(part))
			}
		}
		return true
	})
	return widths
}

func checkFunctions(s *source, report report) {
	for _, decl := range s.file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || f.Body == nil {
			continue
		}
		if n := s.linesOf(f) - s.tableLines(f); n > functionLinesMax {
			report(s.name+" "+f.Name.Name, "has %d lines; the limit is %d, so extract smaller functions", n, functionLinesMax)
		}
	}
}

// tableLines counts the lines of the composite literals in a function. They are data and not logic,
// so the function size limit ignores them.
func (s *source) tableLines(f *ast.FuncDecl) (lines int) {
	ast.Inspect(f, func(n ast.Node) bool {
		table, ok := n.(*ast.CompositeLit)
		if ok {
			lines += s.linesOf(table) - 1
		}
		return !ok // Nested literals are already counted.
	})
	return lines
}

func checkImports(s *source, report report) {
	for _, spec := range s.file.Imports {
		name, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			continue // the parser has accepted it
		}
		where := s.name + " imports " + name
		if instead, banned := bannedImports[name]; banned {
			report(where, "use %s", instead)
		}
		dir, ours := strings.CutPrefix(name, modulePath+"/")
		if !ours {
			continue
		}
		from, to := layerOf(s.dir), layerOf(dir)
		sameTopDir := topDir(s.dir) == topDir(dir)
		if to > from || to == from && !sameTopDir {
			report(where, "imports layer %d from layer %d; import downwards only", to, from)
		}
	}
}

func within(dir string, roots []string) bool {
	return slices.ContainsFunc(roots, func(root string) bool {
		return dir == root || strings.HasPrefix(dir, root+"/")
	})
}

// checkCalls reports the calls in bans, and the builtins panic, print and println.
func checkCalls(s *source, report report) {
	packages := importNames(s.file)
	ast.Inspect(s.file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			x, ok := n.X.(*ast.Ident)
			if !ok || packages[x.Name] == "" {
				return true
			}
			for _, b := range bans {
				if packages[x.Name] == b.pkg && b.name.MatchString(n.Sel.Name) &&
					!within(s.dir, b.allowed) && (b.tests || !s.test) {
					report(fmt.Sprintf("%s:%d", s.name, s.line(n.Pos())), "%s.%s: %s",
						b.pkg, n.Sel.Name, b.instead)
				}
			}
		case *ast.CallExpr:
			f, ok := n.Fun.(*ast.Ident)
			if !ok || s.test {
				return true
			}
			where := fmt.Sprintf("%s:%d", s.name, s.line(n.Pos()))
			if f.Name == "panic" && !within(s.dir, []string{"log/base/invariant"}) {
				report(where, "panic: use invariant.Check for bugs, and return an error for external failures")
			}
			if f.Name == "print" || f.Name == "println" {
				report(where, "%s: log with zap", f.Name)
			}
		}
		return true
	})
}

// importNames maps the local name of each import of f to its path.
func importNames(f *ast.File) map[string]string {
	names := make(map[string]string)
	for _, spec := range f.Imports {
		name := strings.Trim(spec.Path.Value, `"`)
		if spec.Name != nil {
			names[spec.Name.Name] = name
		} else {
			names[path.Base(name)] = name
		}
	}
	return names
}

func checkExportedDocs(s *source, report report) {
	missing := func(n *ast.Ident) {
		report(fmt.Sprintf("%s:%d", s.name, s.line(n.Pos())), "%s is exported; say what it is, "+
			"its units, its errors and why", n.Name)
	}
	for _, decl := range s.file.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			if d.Name.IsExported() && d.Doc == nil && exportedReceiver(d) {
				missing(d.Name)
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				checkSpecDoc(spec, d.Doc != nil, missing)
			}
		}
	}
}

// checkSpecDoc requires a comment on an exported type, constant or variable. A doc comment, a
// trailing comment or a comment on the enclosing group counts.
func checkSpecDoc(spec ast.Spec, grouped bool, missing func(*ast.Ident)) {
	switch spec := spec.(type) {
	case *ast.TypeSpec:
		if spec.Name.IsExported() && !grouped && spec.Doc == nil && spec.Comment == nil {
			missing(spec.Name)
		}
	case *ast.ValueSpec:
		for _, name := range spec.Names {
			if name.IsExported() && !grouped && spec.Doc == nil && spec.Comment == nil {
				missing(name)
			}
		}
	}
}

// exportedReceiver reports whether a function can be called from outside: it has no receiver, or
// one of an exported type.
func exportedReceiver(f *ast.FuncDecl) bool {
	if f.Recv == nil || len(f.Recv.List) == 0 {
		return true
	}
	t := f.Recv.List[0].Type
	for {
		switch x := t.(type) {
		case *ast.StarExpr:
			t = x.X
		case *ast.IndexExpr:
			t = x.X
		case *ast.IndexListExpr:
			t = x.X
		case *ast.Ident:
			return x.IsExported()
		default:
			return false
		}
	}
}

// checkGoroutines requires a comment on the line before each go statement that says how the
// goroutine ends. The same rule applies to the Go method of a sync.WaitGroup or an errgroup, but is
// not checked.
func checkGoroutines(s *source, report report) {
	ends := make(map[int]string)
	for _, group := range s.file.Comments {
		ends[s.line(group.End())] = group.Text()
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		statement, ok := n.(*ast.GoStmt)
		if !ok {
			return true
		}
		line := s.line(statement.Pos())
		if !goroutineEnd.MatchString(ends[line-1]) {
			report(fmt.Sprintf("%s:%d", s.name, line),
				"add a comment on the line before the go statement that says how the goroutine ends and which code waits for it")
		}
		return true
	})
}

// TestTidyFindsFaults checks a file that breaks every rule, to detect a check that has stopped
// working.
func TestTidyFindsFaults(t *testing.T) {
	text := `package util

import (
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"` + modulePath + `/replication"
)

func Bare() {
	go time.Sleep(1)
	time.Now()
	os.Remove("x")
	_ = sync.Mutex{}
	fmt.Println("` + strings.Repeat("w", lineColumnsMax) + `")
	panic(` + strings.Repeat("w", lineColumnsMax) + `)
	if os.Exit(1); true {
	}
` + strings.Repeat("\n", fileLinesMax) + "}\n"
	s := parseSource(t, "log/util.go", text)
	var found []string
	report := func(where, format string, args ...any) {
		found = append(found, where+": "+fmt.Sprintf(format, args...))
	}
	checkPackageDocs([]*source{s}, report)
	checkName(s, report)
	checkLines(s, report)
	checkFunctions(s, report)
	checkImports(s, report)
	checkCalls(s, report)
	checkConditions(s, report)
	checkExportedDocs(s, report)
	checkGoroutines(s, report)
	all := strings.Join(found, "\n")
	if n := strings.Count(all, "columns wide"); n != 1 {
		t.Errorf("%d lines are reported as too wide; want the long name, and not the long string", n)
	}
	for _, want := range []string{
		"attached package comments", "name the file after its subject", "split it by subject",
		"columns wide", "extract smaller functions", "imports log: use zap", "import downwards only",
		"time.Sleep", "time.Now", "os.Remove", "fmt.Println", "panic:", "os.Exit", "Bare is exported",
		"how the goroutine ends", "sync.Mutex", "on its own line",
	} {
		if !strings.Contains(all, want) {
			t.Errorf("a file that breaks the rule did not yield %q; found:\n%s", want, all)
		}
	}
}
