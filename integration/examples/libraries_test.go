package examples

import (
	"regexp"
	"strings"
	"testing"
)

// The libraries' own tests run the examples.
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
