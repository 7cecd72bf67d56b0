package compression

import "fmt"

// Codec is the compression type of a batch, as stored in attribute bits 0 to 2.
type Codec int8

// The codecs of Kafka. Snappy is written with xerial framing, as Java does, and read
// with or without it.
const (
	None Codec = iota
	Gzip
	Snappy
	Lz4
	Zstd
)

// String returns Kafka's name of the codec, as in compression.type.
// The text is part of the output format of chronos log and must not be reworded.
func (c Codec) String() string {
	switch c {
	case None:
		return "none"
	case Gzip:
		return "gzip"
	case Snappy:
		return "snappy"
	case Lz4:
		return "lz4"
	case Zstd:
		return "zstd"
	default:
		return fmt.Sprintf("codec(%d)", int8(c))
	}
}
