package httpapi

import (
	"maps"
	"slices"
	"testing"
)

func TestSpecListsTheSettingsOfAQueue(t *testing.T) {
	var q newQueue
	q.register()
	described := asMap(at(parseSpec(t), "components", "schemas", "NewQueue", "properties"))
	got, want := slices.Sorted(maps.Keys(described)), slices.Sorted(slices.Values(q.fields()))
	if !slices.Equal(got, want) {
		t.Errorf("described %v\nserved %v", got, want)
	}
}
