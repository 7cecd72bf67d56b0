package usage

import (
	"strings"

	"github.com/agnivade/levenshtein"
)

// Nearest returns the name with the smallest edit distance to got. A name that contains got has a
// distance of at most 1, so that --fsync finds --fsync-mode. On a tie, the earlier name wins.
func Nearest(got string, names []string) string {
	best, bestDistance := "", 0
	for _, name := range names {
		d := editDistance(got, name)
		if len(got) > 2 && strings.Contains(name, got) {
			d = min(d, 1)
		}
		if best == "" || d < bestDistance {
			best, bestDistance = name, d
		}
	}
	return best
}

// editDistance is the number of inserts, deletes and replacements of a character that turn one name
// into the other. Letter case and the kind of word separator cost nothing, so that snake_case
// spellings find their flag.
func editDistance(a, b string) int {
	return levenshtein.ComputeDistance(FoldName(a), FoldName(b))
}

// FoldName normalizes the case and the word separators of a name for comparison.
func FoldName(name string) string {
	return strings.NewReplacer("_", "-", ".", "-").Replace(strings.ToLower(name))
}
