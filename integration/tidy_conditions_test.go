package integration

import (
	"fmt"
	"go/ast"
	"go/token"
	"slices"
	"testing"
)

// checkConditions reports each if or switch statement that begins with a side effect. A reader who
// skips the branch would miss it.
func checkConditions(s *source, report report) {
	ast.Inspect(s.file, func(n ast.Node) bool {
		var first ast.Stmt
		switch n := n.(type) {
		case *ast.IfStmt:
			first = n.Init
		case *ast.SwitchStmt:
			first = n.Init
		case *ast.TypeSwitchStmt:
			first = n.Init
		}
		if first != nil && !onlyNamesResults(first) {
			report(fmt.Sprintf("%s:%d", s.name, s.line(first.Pos())),
				"the condition hides a side effect; put that statement on its own line")
		}
		return true
	})
}

// onlyNamesResults reports whether a statement declares or sets plain variables, as err := f() does.
func onlyNamesResults(statement ast.Stmt) bool {
	assignment, ok := statement.(*ast.AssignStmt)
	if !ok || assignment.Tok != token.DEFINE && assignment.Tok != token.ASSIGN {
		return false
	}
	return !slices.ContainsFunc(assignment.Lhs, func(target ast.Expr) bool {
		_, isVariable := target.(*ast.Ident)
		return !isVariable
	})
}

func TestTidyFindsSideEffectsInConditions(t *testing.T) {
	for code, want := range map[string]int{
		"if p.Unlock(); leads {}":                1,
		"if p.leads = leads; leads {}":           1,
		"if m[k], err = f(); err != nil {}":      1,
		"if *p = 1; leads {}":                    1,
		"if n++; n > 1 {}":                       1,
		"if n += 2; n > 1 {}":                    1,
		"if <-done; leads {}":                    1,
		"if leads {} else if f(); follows {}":    1,
		"switch p.Unlock(); {}":                  1,
		"switch p.Unlock(); x.(type) {}":         1,
		"if leads {}":                            0,
		"if err := f(); err != nil {}":           0,
		"if _, err = f(); err != nil {}":         0,
		"switch v := x.(type) {}":                0,
		"for p.n = 0; p.n < 3; p.n++ { g(p.n) }": 0,
	} {
		got := 0
		checkConditions(parseSource(t, "log/a.go", "package log\nfunc f() { "+code+" }"),
			func(string, string, ...any) { got++ })
		if got != want {
			t.Errorf("%s has %d findings, want %d", code, got, want)
		}
	}
}
