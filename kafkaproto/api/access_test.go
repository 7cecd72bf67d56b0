package api

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestEveryAPIDeclaresItsAccess(t *testing.T) {
	manual, err := os.ReadFile("../APIS.md")
	if err != nil {
		t.Fatal(err)
	}
	_, permissions, _ := strings.Cut(string(manual), "\n## Permissions\n")
	words := strings.Fields(strings.ReplaceAll(permissions, ",", " "))
	for _, r := range table() {
		if r.access.check == nil {
			t.Errorf("%s declares no access; see access.go", r.name)
		}
		if !slices.Contains(words, r.name) {
			t.Errorf("%s is missing from the permissions in kafkaproto/APIS.md", r.name)
		}
	}
}
