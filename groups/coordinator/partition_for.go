package coordinator

import (
	"math"
	"unicode/utf16"
)

// PartitionFor returns the partition of the internal topic that stores id. As in Kafka, it is the
// absolute value of Java's String.hashCode (over UTF-16 code units) modulo partitions, which must
// be positive.
func PartitionFor(id string, partitions int32) int32 {
	var h int32
	for _, r := range id {
		if hi, lo := utf16.EncodeRune(r); hi != '\uFFFD' {
			h = 31*(31*h+hi) + lo
			continue
		}
		h = 31*h + r
	}
	// MinInt32 cannot be negated. Kafka's Utils.abs maps it to 0.
	if h == math.MinInt32 {
		return 0
	}
	if h < 0 {
		h = -h
	}
	return h % partitions
}
