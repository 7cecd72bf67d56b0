package outbox

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// history is what has happened to one invoice. Each row has a token of its own.
type history struct {
	// committed has the tokens of its plain jobs in the order of their commits, and arrived in the queue's.
	committed, arrived []string
	// reminders has a token for each commit that has left a job with the invoice's ID, or else "".
	// pending has the tokens of such jobs that the queue holds at the end.
	reminders, pending []string
}

// judge returns the violations in a history.
func judge(h history) (found []string) {
	rank, seen, latest := map[string]int{}, map[string]bool{}, -1
	for i, token := range h.committed {
		rank[token] = i
	}
	for _, token := range h.arrived {
		switch at, isCommitted := rank[token]; {
		case !isCommitted:
			found = append(found, "never committed: "+token)
		case seen[token]:
			found = append(found, "doubled: "+token)
		case at < latest:
			found = append(found, "reordered: "+token)
		default:
			latest = at
		}
		seen[token] = true
	}
	for _, token := range h.committed {
		if !seen[token] {
			found = append(found, "lost: "+token)
		}
	}
	var want []string
	if n := len(h.reminders); n > 0 && h.reminders[n-1] != "" {
		want = h.reminders[n-1:]
	}
	if !slices.Equal(h.pending, want) {
		found = append(found, fmt.Sprintf("pending: %v instead of %v", h.pending, want))
	}
	return found
}

func TestOracle(t *testing.T) {
	list := func(text string) (tokens []string) {
		for _, letter := range text {
			tokens = append(tokens, strings.Trim(string(letter), "-"))
		}
		return tokens
	}
	for _, c := range []struct{ committed, arrived, reminders, pending, want string }{
		{"", "", "", "", ""},
		{"abc", "abc", "x-y", "y", ""},
		{"abc", "abc", "xy-", "", ""},
		{"abc", "ac", "", "", "lost: b"},
		{"abc", "ab", "", "", "lost: c"},
		{"abc", "abbc", "", "", "doubled: b"},
		{"abc", "abcab", "", "", "doubled: a; doubled: b"},
		{"abc", "acb", "", "", "reordered: b"},
		{"abc", "cab", "", "", "reordered: a; reordered: b"},
		{"ac", "abc", "", "", "never committed: b"},
		{"ab", "ax", "", "", "never committed: x; lost: b"},
		{"", "", "x-", "x", "pending: [x] instead of []"},
		{"", "", "-x", "", "pending: [] instead of [x]"},
		{"", "", "xy", "x", "pending: [x] instead of [y]"},
		{"", "", "xy", "yy", "pending: [y y] instead of [y]"},
		{"", "", "xyz", "y", "pending: [y] instead of [z]"},
		{"", "", "xy", "xy", "pending: [x y] instead of [y]"},
		{"", "", "x-y", "", "pending: [] instead of [y]"},
		{"", "", "x", "u", "pending: [u] instead of [x]"},
		{"ab", "ba", "x-", "x", "reordered: a; pending: [x] instead of []"},
		{"", "", "", "x", "pending: [x] instead of []"},
	} {
		h := history{list(c.committed), list(c.arrived), list(c.reminders), list(c.pending)}
		if got := strings.Join(judge(h), "; "); got != c.want {
			t.Errorf("%+v gives %q", c, got)
		}
	}
}
