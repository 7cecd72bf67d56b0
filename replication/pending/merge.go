package pending

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// mergePages makes one page of those that leaders of different partitions have made for a filter.
// It ends where the first of them ends: of what is behind that, one leader has not told.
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
		if page.Next != "" && (end == nil || comparePlaces(c, *end) < 0) {
			end, next = &c, page.Next
		}
	}
	slices.SortFunc(records, func(a, b Record) int {
		return comparePlaces(f.placeOf(&a), f.placeOf(&b))
	})
	keyBytes := 0
	for i := range records {
		if end != nil && comparePlaces(f.placeOf(&records[i]), *end) >= 0 {
			return records[:i], next, nil
		}
		if i == f.Limit || keyBytes >= pageKeyBytesMax {
			behind := f.placeOf(&records[i-1])
			behind.key, behind.id = behind.key.After(), behind.id+"\x00"
			return records[:i], behind.text(), nil
		}
		keyBytes += len(records[i].Key)
	}
	return records, next, nil
}

// placeOf returns the cursor from which a list begins with a record.
func (f *Filter) placeOf(r *Record) cursor {
	return cursor{
		topic: r.Topic, partition: r.Partition, key: entry.Key{Due: r.Due, Position: r.Position},
		byID: f.IDPrefix != "", id: r.ID,
	}
}

// comparePlaces is the order of a list.
func comparePlaces(a, b cursor) int {
	within := a.key.Compare(b.key)
	if a.byID {
		within = strings.Compare(a.id, b.id)
	}
	return cmp.Or(strings.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition), within)
}
