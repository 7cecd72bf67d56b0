package history

import (
	"bytes"
	"encoding/binary"
	"slices"
)

const (
	// classChunksMax bounds the chunks that a lookup reads for each class of events. It leaves room
	// above EventsMax for raw events that Resolve drops or merges.
	classChunksMax = 256
	// notesBytesMax bounds the notes that one lookup returns.
	notesBytesMax = 8 << 20
)

// Lookup returns the newest raw events of an ID from Since on, for Resolve.
func (s *State) Lookup(store Store, id []byte) (events []Event, isTruncated bool, err error) {
	found, err := s.find(store, id, classChunksMax)
	for class := uint32(0); class < classNotes && err == nil; class++ {
		var all []Event
		isCut := len(found[class]) > classChunksMax
		for _, first := range newest(found[class], classChunksMax) {
			if err == nil {
				err = s.read(store, first, id, class, func(r *Raw) { all = append(all, r.Event) })
			}
			isCut = isCut || len(all) > classChunksMax
			all = newest(all, classChunksMax)
		}
		events, isTruncated = append(events, all...), isTruncated || isCut
	}
	return events, isTruncated, err
}

// Notes returns the newest notes of an offset from Since on, oldest first.
func (s *State) Notes(store Store, o Offset) (notes []Note, isTruncated bool, _ error) {
	id := noteID(o)
	found, err := s.find(store, id, NotesMax)
	if err != nil {
		return nil, false, err
	}
	// An interrupted archive is repeated, so a note may be stored twice.
	type identity struct {
		batch Offset
		time  UnixMs
		data  string
	}
	seen, size := map[identity]bool{}, 0
	for _, first := range slices.Backward(found[classNotes]) {
		if len(notes) >= NotesMax || size >= notesBytesMax {
			isTruncated = true
			break
		}
		from := len(notes)
		err := s.read(store, first, id, classNotes, func(r *Raw) {
			if k := (identity{r.Offset, r.Time, string(r.Data)}); !seen[k] {
				seen[k], size = true, size+len(r.Data)
				notes = append(notes, Note{Offset: o, Time: r.Time, Data: bytes.Clone(r.Data)})
			}
		})
		if err != nil {
			return nil, false, err
		}
		slices.Reverse(notes[from:])
	}
	slices.Reverse(notes)
	return newest(notes, NotesMax), isTruncated || len(notes) > NotesMax, nil
}

func newest[T any](list []T, n int) []T { return list[max(len(list)-n, 0):] }

// find returns the chunks that may have events of an ID, by class and in order. It returns more
// than limit of a class if there are more, and then the last ones.
func (s *State) find(store Store, id []byte, limit int) (found [classes][]seq, _ error) {
	want := hashOf(id)
	add := func(hash uint32, first seq) {
		list := &found[hash&classMask]
		if n := len(*list); first >= s.first && (n == 0 || (*list)[n-1] != first) {
			if n >= 2*limit {
				*list = slices.Delete(*list, 0, n-limit)
			}
			*list = append(*list, first)
		}
	}
	for g := firstGeneration(s.first); s.first < s.indexed && g <= s.indexed>>generationBits; g++ {
		from, to := bucketKey(g, bucketOf(want), 0), bucketKey(g, bucketOf(want), s.indexed)
		err := store.Scan(from, to, func(key, slots []byte) bool {
			for ; len(slots) >= slotBytes; slots = slots[slotBytes:] {
				if hash := binary.BigEndian.Uint32(slots); hash&^classMask == want {
					add(hash, seqOf(key)+seq(binary.BigEndian.Uint16(slots[hashBytes:])))
				}
			}
			return true
		})
		if err != nil {
			return found, err
		}
	}
	err := eachOutline(store, s.indexed, s.next, func(first seq, outline []byte) bool {
		for p := outline[outlineHeaderBytes:]; len(p) > 0; p = p[hashBytes:] {
			if hash := binary.BigEndian.Uint32(p); hash&^classMask == want {
				add(hash, first)
			}
		}
		return true
	})
	return found, err
}

// read calls fn for the events of one ID and class in a chunk, unless the chunk has just expired.
func (s *State) read(store Store, first seq, id []byte, class uint32, fn func(r *Raw)) error {
	return store.Get(seqKey(tableChunks, first), func(events []byte) error {
		return eachRaw(events, func(r *Raw) error {
			if r.Kind.class() == class && r.Time >= s.Since && bytes.Equal(r.ID, id) {
				fn(r)
			}
			return nil
		})
	})
}
