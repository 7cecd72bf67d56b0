package acl

import (
	"iter"
	"slices"
	"strings"
)

const (
	// UserPrefix starts the principal of a user.
	UserPrefix = "User:"
	// GroupPrefix starts the principal of a group of users, which is not a consumer group.
	GroupPrefix = "Group:"

	groupTerminator = "\x00"
)

// Groups is an immutable set of the groups that a user belongs to. The zero value is empty, and
// == compares the members.
type Groups struct {
	principals string // sorted, each followed by groupTerminator
}

// NewGroups returns the groups with the given names, which have no GroupPrefix. It skips a name
// that is empty or contains NUL.
func NewGroups(names ...string) Groups {
	var b strings.Builder
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if name != "" && !strings.Contains(name, groupTerminator) {
			b.WriteString(GroupPrefix + name + groupTerminator)
		}
	}
	return Groups{b.String()}
}

// Names returns the sorted names without GroupPrefix, or nil.
func (g Groups) Names() (names []string) {
	for principal := range g.Principals() {
		names = append(names, principal[len(GroupPrefix):])
	}
	return names
}

// Principals yields the principal of each group, such as "Group:billing".
func (g Groups) Principals() iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := g.principals; rest != ""; {
			end := strings.IndexByte(rest, groupTerminator[0])
			if !yield(rest[:end]) {
				return
			}
			rest = rest[end+1:]
		}
	}
}

// Has reports whether principal is one of the groups.
func (g Groups) Has(principal string) bool {
	if strings.HasPrefix(principal, GroupPrefix) {
		for member := range g.Principals() {
			if member == principal {
				return true
			}
		}
	}
	return false
}
