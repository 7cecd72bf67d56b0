package history

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"testing"
)

// idWithHash runs XXH64 backwards for an input of 8 bytes.
func idWithHash(h uint64) []byte {
	const p1, p2, p3 = 0x9e3779b185ebca87, 0xc2b2ae3d27d4eb4f, 0x165667b19e3779f9
	const p4, p5 = 0x85ebca77c2b2ae63, 0x27d4eb2f165667c5
	inverse := func(odd uint64) uint64 {
		x := odd
		for range 5 { // Each of Newton's steps doubles the bits that are right.
			x *= 2 - odd*x
		}
		return x
	}
	h = (h ^ h>>32) * inverse(p3)
	h = (h ^ h>>29 ^ h>>58) * inverse(p2)
	h = bits.RotateLeft64((h^h>>33-p4)*inverse(p1), -27) ^ (p5 + 8)
	return binary.LittleEndian.AppendUint64(nil, bits.RotateLeft64(h*inverse(p1), -31)*inverse(p2))
}

// The journal's hash is stored, so it has no secret seed. IDs that share it must cost no more than
// one busy ID, and must never get each other's events.
func TestIDsThatAreChosenToCollide(t *testing.T) {
	const total = 200_000
	colliding := func(n int) []byte { return idWithHash(uint64(n) << 32) }
	if hashOf(colliding(1)) != hashOf(colliding(total)) {
		t.Fatal("the IDs do not collide")
	}
	store := func(idOf func(n int) []byte) (*Journal, *memory) {
		j, m := newJournal()
		for n := range total {
			r := nth(n, total)
			r.ID = idOf(n)
			if n == 0 {
				r.ID = []byte("bystander")
			}
			j.Add(r)
			if n%1000 == 999 {
				must(t, j.Flush(m))
			}
		}
		return j, m
	}
	lookUp := func(j *Journal, m *memory, id []byte) (events []Event, isTruncated bool, read int) {
		m.read = 0
		events, isTruncated, err := j.Lookup(m, id, Unbounded)
		must(t, err)
		return events, isTruncated, m.read
	}
	j, m := store(colliding)
	ordinary, ordinaryStore := store(func(n int) []byte { return idWithHash(uint64(n) * 0x9e3779b97f4a7c15) })
	if m.writes > ordinaryStore.writes {
		t.Errorf("colliding IDs took %d writes, and others %d", m.writes, ordinaryStore.writes)
	}

	_, _, usual := lookUp(ordinary, ordinaryStore, []byte("bystander"))
	const neighbor = (runEvents + 1000) * slotBytes // A scan reads one bucket past its end.
	events, isTruncated, read := lookUp(j, m, []byte("bystander"))
	if len(events) != 1 || isTruncated || read > usual+neighbor {
		t.Errorf("another ID has %v, truncated: %v, from %d bytes; usually %d", events, isTruncated, read, usual)
	}
	for _, n := range []int{1, total / 2, total - 1} {
		events, isTruncated, read := lookUp(j, m, colliding(n))
		if !slices.Equal(events, []Event{nth(n, total).Event}) && (len(events) > 0 || !isTruncated) {
			t.Errorf("ID %d has %v, truncated: %v", n, events, isTruncated)
		}
		if limit := usual + total*slotBytes + 2*classChunksMax*(chunkBytes+100); read > limit {
			t.Errorf("the lookup of ID %d has read %d bytes, more than %d", n, read, limit)
		}
	}
}
