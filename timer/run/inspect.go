package run

import (
	"strconv"
	"strings"
)

// Fact is one decoded fact, for tools that show a log. Exactly one of its pointers is set.
type Fact struct {
	ID    string // empty for Mark and Counts
	Head  *Head
	Value *Value
	// Due has only a State and a Due.
	Due    *Head
	Mark   *Source
	Counts *Counts
	// Expiry is that of a consumed key, which has two facts.
	Expiry *UnixMs
}

// DecodeFact accepts any bytes. Its result is of no use after an error.
func DecodeFact(key string, value []byte) (Fact, error) {
	if key == "" {
		return Fact{}, errCorrupt
	}
	switch space, rest := key[:1], key[1:]; {
	case space == spaceHeads:
		h, err := decodeHead(rest, value)
		return Fact{ID: rest, Head: &h}, err
	case space == spaceValues && rest != "" && len(rest) > int(rest[0]):
		id := rest[1 : 1+int(rest[0])]
		if strings.HasPrefix(key, consumedKey(id, "")) {
			expiry, err := decodeExpiry(value)
			return Fact{ID: id, Expiry: &expiry}, err
		}
		v, err := decodeValue(key[len(valuesKey(id)):], value)
		return Fact{ID: id, Value: &v}, err
	case space == spaceDue && len(key) > dueKeyBytes && int(rest[0]) < len(States):
		due := readTime(rest[1:])
		return Fact{ID: key[dueKeyBytes:], Due: &Head{State: States[rest[0]], Due: due}}, nil
	case space == spaceExpiries && len(key) > expiryKeyBytes:
		return Fact{ID: key[expiryKeyBytes:], Expiry: new(readTime(rest))}, nil
	case space == spaceMarks:
		partition, err := strconv.ParseInt(rest, 10, 32)
		if err != nil {
			return Fact{}, errCorrupt
		}
		position, err := decodeMark(value)
		return Fact{Mark: &Source{int32(partition), position}}, err
	case key == spaceCounts:
		c, err := decodeCounts(value)
		return Fact{Counts: &c}, err
	}
	return Fact{}, errCorrupt
}
