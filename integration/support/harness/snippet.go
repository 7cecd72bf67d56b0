package harness

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Snippet returns the code block of a page in docs that starts with firstLine, without that line.
// replacements are pairs of old and new text, as for strings.NewReplacer.
func Snippet(tb testing.TB, page, firstLine string, replacements ...string) string {
	tb.Helper()
	root, err := ModuleRoot()
	if err != nil {
		tb.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(root, "docs", page))
	if err != nil {
		tb.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), "\n"+firstLine+"\n")
	block, _, found := strings.Cut(rest, "```")
	if !found {
		tb.Fatalf("docs/%s has no code block that starts with %q", page, firstLine)
	}
	return strings.NewReplacer(replacements...).Replace(block)
}
