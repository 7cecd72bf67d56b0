package history

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

const (
	// classChunksMax bounds the events that a lookup selects in each class, for which it reads up to
	// twice as many chunks. It leaves room above EventsMax for those that Resolve drops or merges.
	classChunksMax = 256
	// laterEventsMax bounds the events of each class that a lookup adds from beyond its bounds.
	laterEventsMax = 32
	// probedChunks is how many adjacent chunks show whether a search has passed the bounds. One would
	// not do, because it may belong to another ID with the same hash.
	probedChunks = 3
	// notesBytesMax bounds the notes that one lookup returns.
	notesBytesMax = 8 << 20
)

// Lookup returns the newest raw events of an ID from Since on that the bounds select, for Resolve.
// It adds some later ones, which decide whether a move or a cancellation came in time.
func (s *State) Lookup(
	store Store, id []byte, before Bounds,
) (events []Event, isTruncated bool, failed error) {
	chunk := func(class uint32, first seq) (all []Event) {
		failed = cmp.Or(failed,
			s.read(store, first, id, class, func(r *Raw) { all = append(all, r.Event) }))
		return all
	}
	isLater := func(e Event) bool { return !before.Has(&e) }
	found, isCut, err := s.find(store, id, classChunksMax, func(class uint32, list []seq) bool {
		if class == classNotes || before[class] == Unbounded[class] {
			return false
		}
		return slices.ContainsFunc(newest(list[:len(list)-laterEventsMax], probedChunks),
			func(first seq) bool { return slices.ContainsFunc(chunk(class, first), isLater) })
	})
	for class := uint32(0); class < classNotes && cmp.Or(err, failed) == nil; class++ {
		var selected, later []Event // newest first
		list := found[class]
		for ; len(list) > 0 && len(selected) <= classChunksMax; list = list[:len(list)-1] {
			for _, e := range slices.Backward(chunk(class, list[len(list)-1])) {
				if !isLater(e) {
					selected = append(selected, e)
				} else if class != classSkips { // Resolve would merge them with the selected ones.
					later = newest(append(later, e), laterEventsMax)
				}
			}
		}
		isTruncated = isTruncated || isCut[class] || len(selected) > classChunksMax
		all := slices.Concat(later, selected[:min(len(selected), classChunksMax)])
		slices.Reverse(all)
		events = append(events, all...)
	}
	return events, isTruncated, cmp.Or(err, failed)
}

// Notes returns the newest notes of an offset from Since on, oldest first.
func (s *State) Notes(store Store, o Offset) (notes []Note, isTruncated bool, _ error) {
	id := noteID(o)
	found, _, err := s.find(store, id, NotesMax, nil)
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

// find returns the chunks that may have events of an ID, by class and in order. If a class has more
// than twice the limit, it drops the oldest, or else stops if hasEnough, which may be nil, says so.
func (s *State) find(
	store Store, id []byte, limit int, hasEnough func(class uint32, list []seq) bool,
) (found [classes][]seq, isCut [classes]bool, _ error) {
	want, isDone := hashOf(id), [classes]bool{}
	add := func(hash uint32, first seq) {
		class := hash & classMask
		list, n := &found[class], len(found[class])
		switch {
		case isDone[class] || first < s.first || n > 0 && (*list)[n-1] == first:
		case n < 2*limit:
			*list = append(*list, first)
		case hasEnough != nil && hasEnough(class, *list):
			isDone[class] = true
		default:
			*list, isCut[class] = append(slices.Delete(*list, 0, n-limit), first), true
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
			return found, isCut, err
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
	return found, isCut, err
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
