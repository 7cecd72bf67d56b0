package acl

import (
	"iter"
	"maps"
	"net/netip"
	"slices"
)

// Set is an immutable set of rules. The zero value is empty.
type Set struct {
	byPrincipal map[string]entries
	count, size int
}

// entries holds the rules of one principal, in the order of Compare.
type entries []*entry

type entry struct {
	Rule
	hosts netip.Prefix // Host in parsed form
}

// NewSet returns a set of the given rules.
func NewSet(rules ...Rule) Set { return Set{}.With(rules...) }

// Len returns the number of rules.
func (s Set) Len() int { return s.count }

// Size returns the sum of the rules' sizes.
func (s Set) Size() int { return s.size }

// All yields the rules in arbitrary order.
func (s Set) All() iter.Seq[Rule] {
	return func(yield func(Rule) bool) {
		for _, list := range s.byPrincipal {
			for _, e := range list {
				if !yield(e.Rule) {
					return
				}
			}
		}
	}
}

// Find returns the rules that a filter selects, in the order of Compare.
func (s Set) Find(f Filter) []Rule {
	if f.Principal != nil {
		s = Set{byPrincipal: map[string]entries{*f.Principal: s.byPrincipal[*f.Principal]}}
	}
	var found []Rule
	for r := range s.All() {
		if f.Matches(r) {
			found = append(found, r)
		}
	}
	slices.SortFunc(found, Compare)
	return found
}

// With returns a set that also has the given rules.
func (s Set) With(rules ...Rule) Set { return s.changed(rules, true) }

// Without returns a set that lacks the given rules.
func (s Set) Without(rules ...Rule) Set { return s.changed(rules, false) }

// changed adds or removes rules. The new set shares the lists of unchanged principals with s.
func (s Set) changed(rules []Rule, add bool) Set {
	if len(rules) == 0 {
		return s
	}
	changes := map[string][]Rule{}
	for _, r := range slices.Compact(slices.SortedFunc(slices.Values(rules), Compare)) {
		changes[r.Principal] = append(changes[r.Principal], r)
	}
	s.byPrincipal = maps.Clone(s.byPrincipal)
	if s.byPrincipal == nil {
		s.byPrincipal = map[string]entries{}
	}
	for principal, sorted := range changes {
		rest := s.byPrincipal[principal]
		merged := make(entries, 0, len(rest)+len(sorted))
		for _, r := range sorted {
			i, exists := slices.BinarySearchFunc(rest, r, func(e *entry, r Rule) int {
				return Compare(e.Rule, r)
			})
			merged, rest = append(merged, rest[:i]...), rest[i:]
			switch {
			case add && !exists:
				merged = append(merged, &entry{r, parseHost(r.Host)})
				s.count, s.size = s.count+1, s.size+r.Size()
			case !add && exists:
				rest = rest[1:]
				s.count, s.size = s.count-1, s.size-r.Size()
			}
		}
		s.byPrincipal[principal] = append(merged, rest...)
		if len(merged)+len(rest) == 0 {
			delete(s.byPrincipal, principal)
		}
	}
	return s
}
