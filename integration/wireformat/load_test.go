package wireformat

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const module = "github.com/chronosdb/chronosdb/"

// program is the type-checked source code of the chronos binary.
type program struct {
	types.Info
	fset     *token.FileSet
	files    []*ast.File
	packages map[string]*types.Package
	external types.Importer
}

// Import implements types.Importer.
func (p *program) Import(path string) (*types.Package, error) {
	if pkg := p.packages[path]; pkg != nil {
		return pkg, nil
	}
	return p.external.Import(path)
}

// goList runs go list and splits each line of its output at tabs.
func goList(t *testing.T, args ...string) (rows [][]string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"list", "-buildvcs=false"}, args...)...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for line := range strings.Lines(string(out)) {
		rows = append(rows, strings.Split(strings.TrimSuffix(line, "\n"), "\t"))
	}
	return rows
}

// load reads this module's packages from source, and their dependencies from the build cache.
func load(t *testing.T) *program {
	t.Helper()
	p := &program{
		fset: token.NewFileSet(), packages: map[string]*types.Package{},
		Types: map[ast.Expr]types.TypeAndValue{},
		Defs:  map[*ast.Ident]types.Object{},
		Uses:  map[*ast.Ident]types.Object{},
	}
	// With this call, go test discards its cached result when a dependency changes.
	if _, err := os.Stat("../../go.mod"); err != nil {
		t.Fatal(err)
	}
	var own [][]string // in dependency order
	exportArgs := []string{"-export", "-f", "{{.ImportPath}}\t{{.Export}}"}
	const format = "{{.ImportPath}}\t{{.Dir}}{{range .GoFiles}}\t{{.}}{{end}}"
	for _, row := range goList(t, "-deps", "-f", format, module+"cmd/chronos") {
		if strings.HasPrefix(row[0], module) {
			own = append(own, row)
		} else {
			exportArgs = append(exportArgs, row[0])
		}
	}
	exports := map[string]string{}
	for _, row := range goList(t, exportArgs...) {
		exports[row[0]] = row[1]
	}
	p.external = importer.ForCompiler(p.fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	for _, row := range own {
		p.check(t, row[0], row[1], row[2:])
	}
	return p
}

// check parses and type-checks one package.
func (p *program) check(t *testing.T, path, dir string, names []string) {
	t.Helper()
	// Listing the directory makes go test discard its cached result when a file is added.
	if _, err := os.ReadDir(dir); err != nil {
		t.Fatal(err)
	}
	var files []*ast.File
	for _, name := range names {
		file, err := parser.ParseFile(p.fset, filepath.Join(dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	pkg, err := (&types.Config{Importer: p}).Check(path, p.fset, files, &p.Info)
	if err != nil {
		t.Fatal(err)
	}
	p.packages[path], p.files = pkg, append(p.files, files...)
}

// each visits every syntax node of type N, with the nodes that enclose it, outermost first.
func each[N ast.Node](p *program, visit func(n N, stack []ast.Node)) {
	for _, file := range p.files {
		ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
			if n, ok := n.(N); ok {
				visit(n, stack)
			}
			return true
		})
	}
}

// enclosingFunc returns the signature of the innermost function in stack, or nil.
func (p *program) enclosingFunc(stack []ast.Node) (signature *types.Signature) {
	for _, n := range stack {
		switch n := n.(type) {
		case *ast.FuncDecl:
			signature = p.TypeOf(n.Name).(*types.Signature)
		case *ast.FuncLit:
			signature = p.TypeOf(n).(*types.Signature)
		}
	}
	return signature
}
