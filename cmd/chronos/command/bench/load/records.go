package load

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/batch"
)

// DistinctValues is the number of values that a producer should cycle through. It is large enough
// that compression does not benefit from immediate repeats.
const DistinctValues = 1024

// Values returns count values that resemble small JSON documents and compress to about a third.
// Each has size bytes, which must be at least 1. The same arguments give the same values.
func Values(size, count int) [][]byte {
	rng := rand.New(rand.NewPCG(1, uint64(size)))
	values := make([][]byte, count)
	for i := range values {
		values[i] = []byte(document(rng, size))
	}
	return values
}

func document(rng *rand.Rand, size int) string {
	names := []string{"order", "customer", "amount", "currency", "created", "status", "region"}
	var s strings.Builder
	s.WriteByte('{')
	for s.Len() < size {
		fmt.Fprintf(&s, "%q:%d,", names[rng.IntN(len(names))], rng.IntN(100_000_000))
	}
	return s.String()[:size-1] + "}"
}

// DueHeader returns the headers that schedule a record for a time in Unix milliseconds.
func DueHeader(ms int64) []kgo.RecordHeader {
	return []kgo.RecordHeader{{Key: batch.HeaderScheduleTs, Value: strconv.AppendInt(nil, ms, 10)}}
}

// DueTime returns the due time of record i, in Unix milliseconds, if rate records become due per
// second from first on. With a rate of 0, all records are due at first.
func DueTime(first int64, i, rate int) int64 {
	if rate == 0 {
		return first
	}
	return first + int64(i)*1000/int64(rate)
}
