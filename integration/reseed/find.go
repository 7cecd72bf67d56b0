package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// seeded is a test that takes a seed.
type seeded struct {
	dir  string // relative to the module root
	name string
	flag string
}

func (s seeded) String() string { return s.dir + " " + s.name }

// sharedFlag is the flag that package log/base/seeds defines.
const sharedFlag = "random.seed"

// suite indexes the test files of one package.
type suite struct {
	flags    map[string]string   // seed flag names, by variable name
	calls    map[string][]string // identifiers used, by function or method name
	tests    []string            // in source order
	unseeded map[string]bool     // functions that use the global random generator
}

// find returns the seeded tests under root, and the tests that are random without a seed.
func find(root string) (found []seeded, unseeded []string, err error) {
	suites := map[string]*suite{}
	err = fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			hidden := strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata"
			if name != "." && (hidden || hasModule(root, name)) {
				return fs.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		at := path.Join(root, name)
		file, err := parser.ParseFile(token.NewFileSet(), at, nil, parser.SkipObjectResolution)
		if err != nil {
			return fmt.Errorf("read the tests of %s: %w", name, err)
		}
		dir := path.Dir(name)
		if suites[dir] == nil {
			suites[dir] = &suite{
				flags: map[string]string{}, calls: map[string][]string{}, unseeded: map[string]bool{},
			}
		}
		suites[dir].add(file)
		return nil
	})
	for dir, s := range suites {
		for _, test := range s.tests {
			flag, isUnseeded := s.seedOf(test)
			switch {
			case flag != "":
				found = append(found, seeded{dir: dir, name: test, flag: flag})
			case isUnseeded:
				unseeded = append(unseeded, dir+" "+test)
			}
		}
	}
	slices.SortFunc(found, func(a, b seeded) int { return strings.Compare(a.String(), b.String()) })
	slices.Sort(unseeded)
	return found, unseeded, err
}

// hasModule reports whether a directory is a separate module, whose tests may need more than Go.
func hasModule(root, name string) bool {
	_, err := os.Stat(path.Join(root, name, "go.mod"))
	return err == nil
}

// add indexes one file.
func (s *suite) add(file *ast.File) {
	for _, decl := range file.Decls {
		switch d := decl.(type) {
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				if v, ok := spec.(*ast.ValueSpec); ok {
					s.addFlags(v)
				}
			}
		case *ast.FuncDecl:
			if d.Body != nil {
				s.addFunction(d)
			}
		}
	}
}

// addFlags records the variables that define seed flags.
func (s *suite) addFlags(v *ast.ValueSpec) {
	for i, value := range v.Values {
		call, ok := value.(*ast.CallExpr)
		if !ok || len(call.Args) == 0 || i >= len(v.Names) {
			continue
		}
		name, ok := call.Args[0].(*ast.BasicLit)
		if !ok || selected(call.Fun, "flag") == "" {
			continue
		}
		if text, err := strconv.Unquote(name.Value); err == nil && strings.HasSuffix(text, "seed") {
			s.flags[v.Names[i].Name] = text
		}
	}
}

// selected returns Name if e has the form pkg.Name, and "" otherwise.
func selected(e ast.Expr, pkg string) string {
	if s, ok := e.(*ast.SelectorExpr); ok {
		if x, ok := s.X.(*ast.Ident); ok && x.Name == pkg {
			return s.Sel.Name
		}
	}
	return ""
}

func (s *suite) addFunction(d *ast.FuncDecl) {
	name := d.Name.Name
	if d.Recv == nil && strings.HasPrefix(name, "Test") && name != "TestMain" {
		s.tests = append(s.tests, name)
	}
	ast.Inspect(d.Body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncLit:
			if hasSeedParam(n) {
				s.calls[name] = append(s.calls[name], sharedFlag)
			}
		case *ast.Ident:
			s.calls[name] = append(s.calls[name], n.Name)
		case *ast.SelectorExpr:
			if slices.Contains([]string{"New", "Many", "First"}, selected(n, "seeds")) {
				s.calls[name] = append(s.calls[name], sharedFlag)
			}
			if f := selected(n, "rand"); f != "" && !strings.HasPrefix(f, "New") && ast.IsExported(f) {
				s.unseeded[name] = s.unseeded[name] || !isType(f)
			}
		}
		return true
	})
}

// hasSeedParam reports whether a function literal has a parameter named seed. Helpers such as
// coordinatortest call such functions with seeds from log/base/seeds.
func hasSeedParam(f *ast.FuncLit) bool {
	return slices.ContainsFunc(f.Type.Params.List, func(p *ast.Field) bool {
		return slices.ContainsFunc(p.Names, func(n *ast.Ident) bool { return n.Name == "seed" })
	})
}

// isType reports whether name is a type in math/rand/v2.
func isType(name string) bool {
	return slices.Contains([]string{"Rand", "Source", "PCG", "ChaCha8", "Zipf"}, name)
}

// seedOf searches the functions reachable from a test. It returns the test's seed flag, or whether
// the test is random without one. Calls are resolved by name only, so methods with the same name
// are merged.
func (s *suite) seedOf(test string) (flag string, isUnseeded bool) {
	seen := map[string]bool{test: true}
	for next := []string{test}; len(next) > 0; next = next[1:] {
		isUnseeded = isUnseeded || s.unseeded[next[0]]
		for _, name := range s.calls[next[0]] {
			if name == sharedFlag {
				return sharedFlag, false
			}
			if s.flags[name] != "" {
				return s.flags[name], false
			}
			if !seen[name] && s.calls[name] != nil && !strings.HasPrefix(name, "Test") {
				seen[name] = true
				next = append(next, name)
			}
		}
	}
	return "", isUnseeded
}
