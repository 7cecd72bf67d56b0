package main

import "testing"

func TestSeenOnce(t *testing.T) {
	seen := newSeenOnce(2, 3)
	for _, c := range []struct {
		partition int32
		offset    int64
		isNew     bool
	}{{0, 2, true}, {1, 2, true}, {0, 2, false}, {0, 3, false}, {2, 0, false}, {0, -1, false}} {
		if err := seen.add(c.partition, c.offset); (err == nil) != c.isNew {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
