package wireformat

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"testing"
)

// isMethod reports whether t is the cluster package's RPC method type. The type is recognized by its
// shape, so that it can be renamed: it has two type parameters, for the request and the response.
// Its first field is the method's name, and its second field lists the errors.
func isMethod(t types.Type) bool {
	named, ok := t.(*types.Named)
	return ok && named.TypeArgs().Len() == 2 && named.Obj().Pkg().Path() == module+"replication/cluster"
}

// methodType returns t if it is an RPC method, or the RPC method that the wrapper t builds, or nil.
func methodType(t *types.Named) *types.Named {
	if isMethod(t) {
		return t
	}
	for m := range t.Methods() {
		if results := m.Signature().Results(); results.Len() == 1 && isMethod(results.At(0).Type()) {
			return results.At(0).Type().(*types.Named)
		}
	}
	return nil
}

// field returns the value that a struct literal gives to the field at index, or nil.
func (p *program) field(literal *ast.CompositeLit, index int) ast.Expr {
	name := p.TypeOf(literal).Underlying().(*types.Struct).Field(index).Name()
	for _, element := range literal.Elts {
		if pair, ok := element.(*ast.KeyValueExpr); !ok {
			return literal.Elts[index]
		} else if pair.Key.(*ast.Ident).Name == name {
			return pair.Value
		}
	}
	return nil
}

// wireName returns the first field of a method's or an error's literal, which must be a constant.
func (p *program) wireName(t *testing.T, e ast.Expr) string {
	t.Helper()
	if literal, ok := e.(*ast.CompositeLit); ok {
		if value := p.Types[p.field(literal, 0)].Value; value != nil {
			return constant.StringVal(value)
		}
	}
	t.Fatalf("%s: want a literal with a constant wire name", p.fset.Position(e.Pos()))
	return ""
}

// describeErrors lists the wire names in a slice literal, or in the variable that it initializes.
func (p *program) describeErrors(t *testing.T, list ast.Expr) (text string) {
	t.Helper()
	if list == nil {
		return ""
	}
	if variable, ok := list.(*ast.Ident); ok {
		each(p, func(spec *ast.ValueSpec, _ []ast.Node) {
			if p.Defs[spec.Names[0]] == p.Uses[variable] {
				list = spec.Values[0]
			}
		})
	}
	literal, ok := list.(*ast.CompositeLit)
	if !ok {
		t.Fatalf("%s: want a literal list of errors", p.fset.Position(list.Pos()))
	}
	for _, element := range literal.Elts {
		text += fmt.Sprintf("\nerror %q", p.wireName(t, element))
	}
	return text
}

// describeMethods returns one entry for each RPC method that the program declares.
func (p *program) describeMethods(t *testing.T, s *schemas) (entries []string) {
	t.Helper()
	var declarations []*ast.CompositeLit
	wrapperErrors := map[*types.TypeName]string{}
	each(p, func(literal *ast.CompositeLit, stack []ast.Node) {
		if named, ok := p.TypeOf(literal).(*types.Named); !ok || methodType(named) == nil {
			return
		}
		if f := p.enclosingFunc(stack); f != nil && f.RecvTypeParams().Len() > 0 {
			wrapper := indirect(f.Recv().Type()).(*types.Named)
			wrapperErrors[wrapper.Obj()] = p.describeErrors(t, p.field(literal, 1))
		} else {
			declarations = append(declarations, literal)
		}
	})
	for _, literal := range declarations {
		declared := p.TypeOf(literal).(*types.Named)
		errors, isWrapper := wrapperErrors[declared.Obj()]
		if !isWrapper {
			errors = p.describeErrors(t, p.field(literal, 1))
		}
		bodies := methodType(declared).TypeArgs()
		entries = append(entries, fmt.Sprintf("method %q\nrequest %s\nresponse %s%s", p.wireName(t, literal),
			s.describe(bodies.At(0), declared), s.describe(bodies.At(1), declared), errors))
	}
	return entries
}
