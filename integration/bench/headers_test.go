package main

import (
	"bytes"
	"testing"
)

func TestIDsOfEveryShapeAreDistinct(t *testing.T) {
	for _, s := range []idShape{{8, 0}, {16, 0}, {16, 8}, {200, 0}, {200, 192}, {255, 1}} {
		seen, prefix := map[string]bool{}, s.id(0)[:s.prefix]
		for generator := range callerCount {
			for i := range 100 {
				id := s.id(uint64(generator<<32 + i))
				if len(id) != s.bytes || !bytes.HasPrefix(id, prefix) || seen[string(id)] {
					t.Fatalf("%+v: the ID %q has another shape, or is repeated", s, id)
				}
				seen[string(id)] = true
			}
		}
	}
}
