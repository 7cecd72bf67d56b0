package run

import (
	"encoding/binary"
	"strconv"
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
		v, err := decodeValue(key[len(valuesKey(id)):], value)
		return Fact{ID: id, Value: &v}, err
	case space == spaceDue && len(key) > dueKeyBytes && int(rest[0]) < len(States):
		due := UnixMs(binary.BigEndian.Uint64([]byte(rest[1:])) ^ 1<<63)
		return Fact{ID: key[dueKeyBytes:], Due: &Head{State: States[rest[0]], Due: due}}, nil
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
