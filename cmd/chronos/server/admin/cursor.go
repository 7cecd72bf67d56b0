package admin

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	// cursorBytesMax keeps a URL within the 8 KiB that proxies commonly allow.
	cursorBytesMax = 7000
	// plainBytesMax is the size above which a cursor is compressed. A compressor is costly to set up.
	plainBytesMax = 1024
	// inflatedBytesMax limits a decompressed cursor.
	inflatedBytesMax = 1 << 20

	plainCursor, compressedCursor = 1, 2
)

// unresolved is the offset of a partition that no leader has looked up yet.
const unresolved batch.Offset = -1

// position is where the next page of a topic's records begins.
type position struct {
	topic     uint32 // the checksum of the topic's ID, which differs after the topic is created again
	partition int32  // -1 for all partitions
	// time is the ListOffsets timestamp at which the unresolved partitions begin.
	time    int64
	offsets []batch.Offset // of each selected partition
}

func checksumOf(t *metadata.Topic) uint32 { return crc32.ChecksumIEEE(t.ID[:]) }

// cursor encodes p. It stores differences, because the offsets of a topic tend to be similar.
func (p *position) cursor() (string, error) {
	raw := []byte{plainCursor}
	for _, n := range []int64{int64(p.topic), int64(p.partition), p.time} {
		raw = binary.AppendVarint(raw, n)
	}
	previous := batch.Offset(0)
	for _, offset := range p.offsets {
		raw, previous = binary.AppendVarint(raw, int64(offset-previous)), offset
	}
	if len(raw) > plainBytesMax {
		out := bytes.NewBuffer([]byte{compressedCursor})
		w, _ := flate.NewWriter(out, flate.BestSpeed) // The level is valid, and a Buffer cannot fail.
		_, _ = w.Write(raw[1:])
		_ = w.Close()
		raw = out.Bytes()
	}
	if base64.RawURLEncoding.EncodedLen(len(raw)) > cursorBytesMax {
		return "", errorf(Invalid, "the offsets of %d partitions do not fit into a cursor; choose a "+
			"partition", len(p.offsets))
	}
	return base64.RawURLEncoding.EncodeToString(raw), nil
}

func parsePosition(cursor string) (position, error) {
	raw, err := base64.RawURLEncoding.DecodeString(cursor)
	switch {
	case err != nil || len(raw) == 0 || raw[0] != plainCursor && raw[0] != compressedCursor:
		return position{}, errBadCursor
	case raw[0] == plainCursor:
		raw = raw[1:]
	default:
		inflated := io.LimitReader(flate.NewReader(bytes.NewReader(raw[1:])), inflatedBytesMax)
		if raw, err = io.ReadAll(inflated); err != nil {
			return position{}, errBadCursor
		}
	}
	var numbers []int64
	for len(raw) > 0 {
		number, n := binary.Varint(raw)
		if n <= 0 {
			return position{}, errBadCursor
		}
		numbers, raw = append(numbers, number), raw[n:]
	}
	if len(numbers) < 4 {
		return position{}, errBadCursor
	}
	p := position{topic: uint32(numbers[0]), partition: int32(numbers[1]), time: numbers[2]}
	previous := batch.Offset(0)
	for _, difference := range numbers[3:] {
		previous += batch.Offset(difference)
		p.offsets = append(p.offsets, previous)
	}
	if p.partition < -1 || p.time < earliest || slices.Min(p.offsets) < unresolved {
		return position{}, errBadCursor
	}
	return p, nil
}
