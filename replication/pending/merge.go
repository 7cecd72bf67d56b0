package pending

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// mergePages merges the pages that different leaders have returned for one filter. The result ends
// at the earliest of their cursors, because one leader's records beyond that point are missing.
func mergePages(f *Filter, pages []wirePage) (records []Record, next string, err error) {
	var end *cursor
	for _, page := range pages {
		for i := range page.Records {
			records = append(records, page.Records[i].record())
		}
		c, err := parseCursor(page.Next)
		if err != nil {
			return nil, "", err
		}
		if page.Next != "" && (end == nil || compareCursors(c, *end) < 0) {
			end, next = &c, page.Next
		}
	}
	slices.SortFunc(records, func(a, b Record) int {
		return compareCursors(f.cursorAt(&a), f.cursorAt(&b))
	})
	keyBytes := 0
	for i := range records {
		if end != nil && compareCursors(f.cursorAt(&records[i]), *end) >= 0 {
			return records[:i], next, nil
		}
		if i == f.Limit || keyBytes >= pageKeyBytesMax {
			after := f.cursorAt(&records[i-1])
			after.key, after.id = after.key.After(), after.id+"\x00"
			return records[:i], after.text(), nil
		}
		keyBytes += len(records[i].Key)
	}
	return records, next, nil
}

// cursorAt returns the cursor of a page that would begin with r.
func (f *Filter) cursorAt(r *Record) cursor {
	return cursor{
		topic: r.Topic, partition: r.Partition, key: entry.Key{Due: r.Due, Position: r.Position},
		byID: f.isByID(), byDue: f.ByDue, id: r.ID,
	}
}

// compareCursors defines the sort order of a list.
func compareCursors(a, b cursor) int {
	if a.byDue && a.key.Due != b.key.Due {
		return cmp.Compare(a.key.Due, b.key.Due)
	}
	within := a.key.Compare(b.key)
	if a.byID {
		within = strings.Compare(a.id, b.id)
	}
	return cmp.Or(strings.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition), within)
}
