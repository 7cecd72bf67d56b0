package admin

import (
	"encoding/base64"
	"encoding/binary"
	"slices"
	"sort"
	"strings"
)

// cursorKeyBytesMax limits the part of a sort key that a cursor holds. A group ID can be longer
// than a URL.
const cursorKeyBytesMax = 300

// Query selects a page of a list.
type Query struct {
	Search string // a substring in any letter case
	Limit  int
	Cursor string
}

func (q Query) matches(text string) bool {
	return q.Search == "" || strings.Contains(strings.ToLower(text), strings.ToLower(q.Search))
}

var errBadCursor = errorf(Invalid,
	"the cursor is not valid; pass the next_cursor of the previous response")

// list is a sorted list that is read in pages. A cursor names the key of the next item, so items
// that come and go between two pages do not shift the others.
type list[T any] struct {
	items []T
	keys  []string
}

func listOf[T any](items []T, key func(T) string) list[T] {
	type keyed struct {
		item T
		key  string
	}
	all := make([]keyed, len(items))
	for i, item := range items {
		all[i] = keyed{item, key(item)}
	}
	slices.SortFunc(all, func(a, b keyed) int { return strings.Compare(a.key, b.key) })
	l := list[T]{make([]T, len(all)), make([]string, len(all))}
	for i, one := range all {
		l.items[i], l.keys[i] = one.item, one.key
	}
	return l
}

// cursorAt returns the cursor of the item with index i, or "" after the last item. It holds the
// start of the item's key, and the number of earlier items whose keys start likewise.
func (l list[T]) cursorAt(i int) string {
	if i >= len(l.keys) {
		return ""
	}
	prefix := l.keys[i][:min(len(l.keys[i]), cursorKeyBytesMax)]
	skipped := binary.AppendUvarint(nil, uint64(i-sort.SearchStrings(l.keys, prefix)))
	return base64.RawURLEncoding.EncodeToString(append(skipped, prefix...))
}

// bounds returns the indexes of the page that q selects.
func (l list[T]) bounds(q Query) (from, to int, _ error) {
	if q.Cursor != "" {
		raw, err := base64.RawURLEncoding.DecodeString(q.Cursor)
		skipped, n := binary.Uvarint(raw)
		if err != nil || n <= 0 {
			return 0, 0, errBadCursor
		}
		from = sort.SearchStrings(l.keys, string(raw[n:]))
		from += int(min(skipped, uint64(len(l.keys)-from)))
	}
	return from, min(from+q.Limit, len(l.keys)), nil
}

func (l list[T]) page(q Query) (items []T, next string, _ error) {
	from, to, err := l.bounds(q)
	return l.items[from:to], l.cursorAt(to), err
}
