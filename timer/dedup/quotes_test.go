package dedup_test

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// The test opens a store from an older version, with more quoted IDs than one round of the
// migration handles.
func TestOpenMigratesQuotedIDs(t *testing.T) {
	m, store := openTracker(t)
	const n = 10_000
	ids := []string{"plain", "both", `"both"`, `"`, `"half`, `""`}
	for i := range n {
		ids = append(ids, fmt.Sprintf(`"id-%d"`, i))
	}
	q := dedup.NewQuery(ids)
	must(t, m.Lookup(q))
	m.Check(q, batch.NoProducerID, 0, 100)
	m.Add(q.New(), dedup.PartitionLog, n, 0)
	m.Seal(dedup.Ends{n, 0})
	must(t, m.Save(dedup.Ends{n, 0}))

	for range 2 { // The second start finds nothing to do.
		m, err := dedup.Open(store)
		must(t, err)
		for _, id := range []string{"plain", "both", `"`, `"half`, `""`, "id-0", "id-9999", "id-5000"} {
			if !isKnown(t, m, id, 99) {
				t.Errorf("%s is not known", id)
			}
		}
		for _, id := range []string{`"both"`, `"id-0"`, "half", "id"} {
			if isKnown(t, m, id, 99) {
				t.Errorf("%s is known", id)
			}
		}
		if s := m.Stats(); s.IDs != n+5 {
			t.Errorf("%d ids, want %d", s.IDs, n+5)
		}
	}
}
