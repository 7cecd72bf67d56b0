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

func TestLimitsHaveTheSettingsOfANewQueue(t *testing.T) {
	var created, changed newQueue
	created.register()
	if err := changed.registerChange("mails"); err != nil {
		t.Fatal(err)
	}
	want := slices.DeleteFunc(created.fields(), func(field string) bool {
		return field == "group" || field == "update" // The route implies both.
	})
	if got := changed.fields(); !slices.Equal(got, want) {
		t.Errorf("a change has %v\na new queue has %v", got, want)
	}

	schemas := at(parseSpec(t), "components", "schemas")
	described := asMap(at(schemas, "ChangeLimits", "properties"))
	for _, field := range want {
		if got, want := at(described, field, "type"), at(schemas, "NewQueue", "properties", field, "type"); got != want {
			t.Errorf("ChangeLimits describes %s as %v, and NewQueue as %v", field, got, want)
		}
	}
	served := slices.Compact(slices.Sorted(slices.Values(append(want, new(ShareLimits).Fields()...))))
	if got := slices.Sorted(maps.Keys(described)); !slices.Equal(got, served) {
		t.Errorf("described %v\nserved %v", got, served)
	}
}
