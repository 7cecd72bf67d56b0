package auth

import (
	"cmp"
	"slices"
)

// HasAllClaims reports whether the claims have the first choice for the user's name, and each claim
// that holds groups.
func (i *Issuer) HasAllClaims(claims map[string]any) bool {
	isMissing := func(path string) bool { return claimAt(claims, path) == nil }
	paths := func(list string) []string {
		items := itemsOf(list)
		if len(items) > 1 && isMissing(list) {
			return items[1:] // The first item is the whole list.
		}
		return items[:min(1, len(items))]
	}
	return !isMissing(paths(cmp.Or(i.o.PrincipalClaim, "sub"))[0]) &&
		!slices.ContainsFunc(paths(i.o.GroupsClaim), isMissing)
}
