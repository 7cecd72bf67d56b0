package wireformat

import (
	"flag"
	"go/ast"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

var update = flag.Bool("update", false, "rewrite the golden files")

func TestWireFormat(t *testing.T) {
	testenv.Slow(t)
	p := load(t)
	s := &schemas{untagged: map[*types.Var]bool{}, nested: map[*types.Var]bool{}}
	compare(t, "testdata/rpc.golden", p.describeMethods(t, s))
	compare(t, "testdata/documents.golden", p.describeDocuments(s))
	for field := range s.untagged {
		t.Errorf("%s: field %s needs a json tag with an explicit key", p.fset.Position(field.Pos()), field.Name())
	}
}

func isAny(t types.Type) bool { return types.Identical(t, types.Universe.Lookup("any").Type()) }

// encodedTypes returns the types that may reach a JSON encoder or decoder. It does not follow values
// through interfaces. Instead, it assumes that a value is encoded if it is passed as a non-variadic
// any to this module or to encoding/json, or is returned as (any, error), as HTTP handlers do.
func (p *program) encodedTypes() (found []types.Type) {
	each(p, func(call *ast.CallExpr, _ []ast.Node) {
		f, ok := p.TypeOf(call.Fun).(*types.Signature)
		for i := 0; ok && i < min(len(call.Args), f.Params().Len()); i++ {
			if param := f.Params().At(i); isAny(param.Type()) && param.Pkg() != nil {
				if path := param.Pkg().Path(); path == "encoding/json" || strings.HasPrefix(path, module) {
					found = append(found, indirect(p.TypeOf(call.Args[i])))
				}
			} else if list, ok := param.Type().(*types.Slice); ok && param.Pkg() != nil && param.Pkg().Name() == "output" {
				found = append(found, indirect(list.Elem())) // Commands print each item as a document.
			}
		}
	})
	each(p, func(r *ast.ReturnStmt, stack []ast.Node) {
		if results := p.enclosingFunc(stack).Results(); len(r.Results) == 2 && isAny(results.At(0).Type()) {
			found = append(found, indirect(p.TypeOf(r.Results[0])))
		}
	})
	return found
}

// describeDocuments returns one entry for each encoded type that has keys, and one for each struct
// with a json tag that no other entry includes.
func (p *program) describeDocuments(s *schemas) (entries []string) {
	for _, t := range p.encodedTypes() {
		if schema := s.describe(t); strings.Contains(schema, `"`) {
			entries = append(entries, schema)
		}
	}
	tagged := map[*types.Var]string{} // by the struct's first field
	each(p, func(n *ast.StructType, _ []ast.Node) {
		hasTag := func(f *ast.Field) bool { return f.Tag != nil && strings.Contains(f.Tag.Value, `json:"`) }
		if slices.ContainsFunc(n.Fields.List, hasTag) {
			t := p.TypeOf(n).(*types.Struct)
			tagged[t.Field(0)] = s.describe(t)
		}
	})
	for first, schema := range tagged {
		if !s.nested[first] {
			entries = append(entries, schema)
		}
	}
	return entries
}

// compare checks that a golden file has exactly the given entries, separated by blank lines.
func compare(t *testing.T, path string, entries []string) {
	t.Helper()
	slices.Sort(entries)
	entries = slices.Compact(entries)
	if *update {
		if err := os.WriteFile(path, []byte(strings.Join(entries, "\n\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	golden := strings.Split(strings.TrimSpace(string(data)), "\n\n")
	for _, entry := range golden {
		if !slices.Contains(entries, entry) {
			t.Errorf("the code has changed or removed this entry of %s:\n%s", path, entry)
		}
	}
	for _, entry := range entries {
		if !slices.Contains(golden, entry) {
			t.Errorf("%s lacks this entry; if the change is compatible, run with -update:\n%s", path, entry)
		}
	}
}
