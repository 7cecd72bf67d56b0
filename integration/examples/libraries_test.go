package examples

import (
	"regexp"
	"strings"
	"testing"
)

// The libraries' own tests run these files.
func TestLibrariesPageQuotesTheExamples(t *testing.T) {
	files := []string{"python/reminders.py", "python/test_reminders.py", "node/reminders.js", "node/reminders.test.js"}
	blocks := regexp.MustCompile("(?s)```(?:python|js)\n(.+?)```").FindAllStringSubmatch(read(t, "docs/queues/libraries.md"), -1)
	if len(blocks) != len(files) {
		t.Fatalf("the page has %d blocks of code, want one for each of %v", len(blocks), files)
	}
	for i, file := range files {
		if !strings.Contains(read(t, "docs/examples/"+file), blocks[i][1]) {
			t.Errorf("this block is not a part of docs/examples/%s:\n%s", file, blocks[i][1])
		}
	}
}

func TestReadmeQuotesTheExamples(t *testing.T) {
	source := read(t, "docs/examples/python/reminders.py") + read(t, "docs/examples/python/test_reminders.py")
	blocks := regexp.MustCompile("(?s)```python\n(.+?)```").FindAllStringSubmatch(read(t, "README.md"), -1)
	if len(blocks) == 0 {
		t.Fatal("the README has no Python")
	}
	for _, block := range blocks {
		for line := range strings.Lines(block[1]) {
			if !strings.Contains(source, line) {
				t.Errorf("this line is not in docs/examples/python: %s", line)
			}
		}
	}
}
