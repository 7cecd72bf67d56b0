package pending

import (
	"testing"

	"github.com/chronosdb/chronosdb/timer/entry"
)

func TestCursorsOfAnyBytes(t *testing.T) {
	for _, want := range []cursor{
		{topic: "t", partition: 7, key: entry.Key{Due: -5, Position: entry.Position{Epoch: 3, Offset: 9, Occurrence: 2}}},
		{topic: "t", partition: 1, byID: true, id: "\x00"},
		{topic: "topic", partition: 0, byID: true, id: "id\xff"},
	} {
		text := want.text()
		if got, err := parseCursor(text); err != nil || got != want {
			t.Errorf("%+v: %+v, %v", want, got, err)
		}
		for i := range len(text) {
			_, _ = parseCursor(text[:i]) // must not panic
		}
	}
}
