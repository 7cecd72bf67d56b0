package share

import (
	"errors"
	"testing"
)

func TestNoFieldOfALaterVersionIsDropped(t *testing.T) {
	g := NewGroup("g")
	g.epoch, g.members["m"] = 5, &member{id: "m"}
	records, _ := g.Save()
	p, v := Partition{}, &version{}
	g.startBound.written = 7
	records = append(records, g.groupRecord())
	for _, r := range append(records, g.memberRecord("m"), g.snapshotRecord(p, v), g.accountRecord(p, v)) {
		plain := NewGroup("g").Replay(r.Key, r.Value)
		key, value := NewGroup("g").Replay(append(r.Key, 1), r.Value), NewGroup("g").Replay(r.Key, append(r.Value, 1))
		if plain != nil || !errors.Is(key, errRecord) || !errors.Is(value, errRecord) {
			t.Errorf("key %q: %v; with a longer key: %v; with a longer value: %v", r.Key, plain, key, value)
		}
	}
}
