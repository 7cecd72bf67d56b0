package httpapi

import (
	"maps"
	"slices"
	"testing"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
)

func TestSpecListsTheSettingsOfAQueue(t *testing.T) {
	q := newQueue{flags: pflag.NewFlagSet("", pflag.ContinueOnError)}
	queue.New(q.flags)
	described := asMap(at(parseSpec(t), "components", "schemas", "NewQueue", "properties"))
	got, want := slices.Sorted(maps.Keys(described)), slices.Sorted(slices.Values(q.fields()))
	if !slices.Equal(got, want) {
		t.Errorf("described %v\nserved %v", got, want)
	}
}
