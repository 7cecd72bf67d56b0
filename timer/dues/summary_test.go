package dues

import (
	"reflect"
	"testing"

	"github.com/chronosdb/chronosdb/timer/entry"
)

func recurring(n int) (entries []entry.Entry, keys []entry.Key) {
	for i := range n {
		k := entry.Key{Due: UnixMs(10 * i), Offset: entry.Offset(i)}
		entries, keys = append(entries, entry.Entry{Key: k, Flags: entry.Recurs}), append(keys, k)
	}
	return entries, keys
}

func TestManyRecurringRecordsAreNotKept(t *testing.T) {
	s := New(1, 0, entry.MinKey)
	entries, keys := recurring(recurringMax + 1)
	s.Add(entries)
	if s.Next(99_999, true) != 99_999 || len(s.recurring.all()) != 0 {
		t.Fatalf("the next is at %d, and %d are kept", s.Next(99_999, true), len(s.recurring.all()))
	}
	s.Remove(keys[3:])
	s.RemoveRecurring(keys[3:])
	if _, ok := s.Unread(); !ok {
		t.Fatal("the summary does not ask for the remaining records")
	}
	s.Read(entries[:3], true)
	if s.Next(1, true) != 10 || s.Next(21, true) != entry.Never {
		t.Errorf("the next are at %d and %d", s.Next(1, true), s.Next(21, true))
	}
}

func TestWindowsWithoutReadersShrinkToTheHead(t *testing.T) {
	s := New(1, 0, entry.MinKey)
	later := Query{Edges: []UnixMs{5, 1 << 40}, From: 5, Limit: 1 << 20}
	s.EndScan(s.BeginScan(&later, true))
	entries, _ := recurring(10 * HeadMax)
	s.Add(entries)
	if s.Window(&later) != nil {
		t.Fatal("a window was kept")
	}
	soon := Query{Edges: []UnixMs{entries[HeadMax].Due}, From: Earliest, Limit: 1 << 20}
	if w := s.Window(&soon); w == nil || len(w.dues.all()) != HeadMax {
		t.Fatalf("the head is %+v", w)
	}
}

func TestRestoreRefusesDamagedBytes(t *testing.T) {
	s := New(1, 0, entry.MinKey)
	entries, _ := recurring(200)
	s.Add(entries)
	s.DropWindows()
	stored := s.Append(nil)
	for n := range len(stored) + 1 {
		got := New(1, 200, entry.MinKey)
		got.Restore(stored[:n])
		if got.IsComplete() != (n == len(stored)) || got.IsComplete() && !reflect.DeepEqual(got, s) {
			t.Fatalf("%d of %d bytes give %+v", n, len(stored), got)
		}
	}
}
