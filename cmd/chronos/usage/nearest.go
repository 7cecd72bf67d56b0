package usage

import (
	"fmt"
	"strings"

	"github.com/agnivade/levenshtein"
)

const (
	// oneTypoLength and twoTyposLength are the lengths from which a name may have one or two typos
	// and still be recognizable.
	oneTypoLength, twoTyposLength = 3, 7
	// completionsMax is the number of names that may share a word or a prefix before it is too vague
	// for a suggestion.
	completionsMax = 3
)

// Suggest returns the question "did you mean NAME?" if got is a near miss of one of names, and
// otherwise the advice. The parameter format spells the name, as in "--%s".
func Suggest(got string, names []string, format, advice string) string {
	if name := Nearest(got, names); name != "" {
		return "did you mean " + fmt.Sprintf(format, name) + "?"
	}
	return advice
}

// Nearest returns the name of which got is a near miss, or "" if there is none. A near miss has one
// typo, or two in a long name, or is an abbreviation, as --fsync is of --fsync-mode. Letter case
// and the kind of word separator do not matter. On a tie, the earlier name wins.
func Nearest(got string, names []string) string {
	got = FoldName(got)
	allowed := 0
	switch {
	case len(got) >= twoTyposLength:
		allowed = 2
	case len(got) >= oneTypoLength:
		allowed = 1
	}
	best, fewest := "", allowed+1
	var completions []string
	for _, name := range names {
		if n := typos(got, FoldName(name)); n < fewest {
			best, fewest = name, n
		}
		if len(got) >= oneTypoLength && abbreviates(got, FoldName(name)) {
			completions = append(completions, name)
		}
	}
	if best == "" && len(completions) > 0 && len(completions) <= completionsMax {
		return completions[0]
	}
	return best
}

// abbreviates reports whether short is the start of name, or consists of whole words of name.
func abbreviates(short, name string) bool {
	return strings.HasPrefix(name, short) || strings.Contains(name+"-", "-"+short+"-")
}

// typos returns the edit distance of two names. A single swap of adjacent letters is one typo.
func typos(a, b string) int {
	n := levenshtein.ComputeDistance(a, b)
	if n == 2 && len(a) == len(b) {
		for i := range len(a) - 1 {
			if a[i] == b[i+1] && a[i+1] == b[i] && a[:i] == b[:i] && a[i+2:] == b[i+2:] {
				return 1
			}
		}
	}
	return n
}

// FoldName normalizes the case and the word separators of a name for comparison.
func FoldName(name string) string {
	return strings.NewReplacer("_", "-", ".", "-").Replace(strings.ToLower(name))
}
