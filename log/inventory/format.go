package inventory

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sizeFormat is the name in a file's first line. That line has no numbers, so it is no row.
const sizeFormat = "size:%012d"

// slackBytes is the room for later lines in a new file, beyond the size of its rows.
const slackBytes = 8 << 10

// encodeFile returns a new file, and the position and the checksum with which its lines continue.
// The file states its size and never grows, so that a copy cannot be cut short unnoticed.
func encodeFile(rows map[string][]int64) (file []byte, end int, sum uint32) {
	lines, _ := encode(rows, 0) // Other checksums may be longer, for which there is room.
	size := 2*len(lines) + slackBytes
	file, sum = encode(map[string][]int64{fmt.Sprintf(sizeFormat, size): nil}, 0)
	lines, sum = encode(rows, sum)
	file = append(file, lines...)
	return append(file, bytes.Repeat([]byte{' '}, size-len(file))...), len(file), sum
}

// encode returns a line for each row, and the checksum of the last. Each checksum continues the
// previous one, so a stale block that a crash exposes at the end of the file is not valid there.
func encode(rows map[string][]int64, sum uint32) (text []byte, _ uint32) {
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		begin := len(text)
		text = append(text, name...)
		for _, n := range rows[name] {
			text = strconv.AppendInt(append(text, ' '), n, 10)
		}
		sum = crc32.Update(sum, castagnoli, text[begin:])
		text = append(strconv.AppendUint(append(text, '\t'), uint64(sum), 16), '\n')
	}
	return text, sum
}

// Condition says what is known about the end of an inventory's file.
type Condition uint8

const (
	// Missing means that there is no file.
	Missing Condition = iota
	// CutShort means that the file is shorter than any crash can leave it.
	CutShort
	// Damaged means that the file states no size, and that a line is not intact.
	Damaged
	// Unsized means that the file states no size, as with version 0.5.0. Its last lines may be lost.
	Unsized
	// Whole means that the file has the size that it states.
	Whole
)

// conditionOf judges a file. intact comes from decode.
func conditionOf(text string, intact int) Condition {
	var size int
	_, err := fmt.Sscanf(text[:intact], sizeFormat, &size)
	switch isSized := err == nil; {
	case isSized && len(text) >= size:
		return Whole
	case isSized, !strings.Contains(text, "\n"):
		return CutShort
	case intact < len(text):
		return Damaged
	}
	return Unsized
}

// decode applies the lines of a file, up to the first that is not intact. It also returns their
// length.
func decode(text string) (_ map[string][]int64, intact int) {
	rows, sum := make(map[string][]int64, strings.Count(text, "\n")), uint32(0)
	for line := range strings.SplitSeq(text, "\n") {
		content, stored, _ := strings.Cut(line, "\t")
		sum = crc32.Update(sum, castagnoli, []byte(content))
		if stored != strconv.FormatUint(uint64(sum), 16) {
			break
		}
		intact = min(intact+len(line)+1, len(text))
		name, numbers, _ := strings.Cut(content, " ")
		var row []int64
		for field := range strings.FieldsSeq(numbers) {
			n, _ := strconv.ParseInt(field, 10, 64) // The checksum shows that encode wrote it.
			row = append(row, n)
		}
		rows[name] = row
		if row == nil {
			delete(rows, name)
		}
	}
	return rows, intact
}
