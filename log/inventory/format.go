package inventory

import (
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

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

// decode applies the lines of a file, up to the first that is not intact.
func decode(text string) map[string][]int64 {
	rows, sum := make(map[string][]int64, strings.Count(text, "\n")), uint32(0)
	for line := range strings.SplitSeq(text, "\n") {
		content, stored, _ := strings.Cut(line, "\t")
		sum = crc32.Update(sum, castagnoli, []byte(content))
		if stored != strconv.FormatUint(uint64(sum), 16) {
			break
		}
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
	return rows
}
