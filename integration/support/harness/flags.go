package harness

import (
	"slices"
	"strings"
)

// withLastFlags keeps only the last occurrence of each flag of chronos serve, which refuses a
// second value. It has no arguments, so a word without dashes belongs to the flag before it.
func withLastFlags(args []string) []string {
	start := slices.Index(args, "serve") + 1
	if start == 0 {
		return args
	}
	var kept []string
	seen, end := map[string]bool{}, len(args)
	for i := end - 1; i >= start; i-- {
		if name, _, _ := strings.Cut(args[i], "="); strings.HasPrefix(name, "--") {
			if !seen[name] {
				kept = slices.Concat(args[i:end], kept)
			}
			seen[name], end = true, i
		}
	}
	return slices.Concat(args[:end], kept)
}
