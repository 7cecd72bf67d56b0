package api

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestEveryAPIDeclaresItsAccess(t *testing.T) {
	manual, err := os.ReadFile("../../docs/acls.md")
	if err != nil {
		t.Fatal(err)
	}
	words := strings.Fields(strings.ReplaceAll(string(manual), ",", " "))
	for _, r := range table() {
		if r.access.check == nil {
			t.Errorf("%s declares no access; see access.go", r.name)
		}
		if !slices.Contains(words, r.name) {
			t.Errorf("%s is missing from the table in docs/acls.md", r.name)
		}
	}
}
