package index

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

func TestARecentIDKeepsAChangeThatOvertakesARead(t *testing.T) {
	r, key := recentIDs{bucketCount: 1}, []byte("id")
	for _, changed := range []string{"new", ""} {
		r.change(key, nil)
		_, version, _ := r.get(nil, key)
		r.change(key, []byte(changed))
		r.remember(key, []byte("old"), version)
		if got, _, _ := r.get(nil, key); string(got) != changed {
			t.Errorf("the value is %q after a change to %q", got, changed)
		}
	}
}

func TestEndedIDsFreeTheirPlaces(t *testing.T) {
	r, value := recentIDs{bucketCount: 1}, []byte("value")
	r.change([]byte("open"), value)
	for i := range 10 * bucketBytes {
		key := fmt.Append(nil, strings.Repeat("x", i%300), i)
		r.change(key, value)
		r.change(key, nil)
	}
	if _, _, ok := r.get(nil, []byte("open")); !ok {
		t.Error("ended IDs have evicted the open one")
	}
	for i := range 10 * bucketBytes {
		r.change(fmt.Append(nil, i), value)
	}
	if _, _, ok := r.get(nil, []byte("open")); ok || cap(r.buckets[0].items) != bucketBytes {
		t.Errorf("the oldest ID is kept: %v; the bucket has %d bytes", ok, cap(r.buckets[0].items))
	}
}

func TestADroppedPartitionHasNoRecentIDs(t *testing.T) {
	ix, err := Open(vfs.NewCrash(1), "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	isAbsent := false
	err = errors.Join(ix.Apply(1, &Change{IDs: []IDMapping{{ID: "a"}}}), ix.Drop(1),
		ix.FindIDs(1, []string{"a"}, func(_ int, m IDMapping) { isAbsent = m.Deleted }), ix.Close())
	if err != nil || !isAbsent {
		t.Errorf("the ID is absent: %v; %v", isAbsent, err)
	}
}
