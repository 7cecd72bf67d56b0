package cluster

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestAnImageKnowsOnlyTheDirectoriesThatItHasIssued(t *testing.T) {
	image := twoBrokersAt(t, metadata.FeatureLevel)
	next := image.NextIncarnation()
	for _, c := range []struct {
		disk metadata.DiskIncarnation
		name string
		want bool
	}{
		{next - 1, "7", true},
		{1, fmt.Sprint("7.", next-1), true},
		{next, "7", false},
		{1, fmt.Sprint("7.", next), false},
		{1, fmt.Sprint("7.", next, ".corrupt"), false},
	} {
		b := New(Options{})
		b.self.Store(&identity{Incarnation: c.disk})
		if got := b.KnowsDir(image, c.name); got != c.want {
			t.Errorf("%s on disk %d: got %v", c.name, c.disk, got)
		}
	}
}
