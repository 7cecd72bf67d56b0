package load

import (
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/batch"
)

// The usual shape of the scattered workload.
const (
	ScatterBytes      = 1024
	ScatterPartitions = 12
	ScatterOneIn      = 10 // one in this many records is due during the run
)

const (
	// The records that stay pending are due between laterMin and laterMin+laterRange after the rest.
	laterMin   = 24 * time.Hour
	laterRange = 6 * 24 * time.Hour
	// noiseBytes is the size of the random data from which values are cut. It is much larger than a
	// batch, so the values of one batch rarely overlap.
	noiseBytes = 32 << 20
)

// Scatter generates reminders as applications write them. Each has a schedule ID and an
// incompressible value, and they fall due in another order than they are written. Everything about
// a record follows from its number, so a consumer can check it.
type Scatter struct {
	First int64 // the start of the window, in Unix milliseconds

	records, soon, window int64
	size                  int
	noise                 []byte
}

// NewScatter returns a generator of records with values of size bytes. An evenly spaced subset of
// soon records is due at random times, at the given rate per second, or at once if that is 0. The
// others are due days later.
func NewScatter(records, soon, rate, size int) *Scatter {
	s := &Scatter{
		records: int64(records), soon: int64(soon), window: max(1, DueTime(0, soon, rate)), size: size,
		noise: make([]byte, noiseBytes+size),
	}
	_, _ = rand.NewChaCha8([32]byte{}).Read(s.noise) // It never fails.
	return s
}

// scramble returns a random number that depends only on a record's number and on the purpose.
func scramble(i int, purpose uint64) uint64 {
	return rand.NewPCG(purpose, uint64(i)).Uint64()
}

// IsSoon reports whether record i is due within the window.
func (s *Scatter) IsSoon(i int) bool { return int64(i)*s.soon%s.records < s.soon }

// Due returns the due time of record i in Unix milliseconds.
func (s *Scatter) Due(i int) int64 {
	random := int64(scramble(i, 1) >> 1)
	if s.IsSoon(i) {
		return s.First + random%s.window
	}
	return s.First + s.window + laterMin.Milliseconds() + random%laterRange.Milliseconds()
}

// Value returns the value of record i. The caller must not change it.
func (s *Scatter) Value(i int) []byte { return s.noise[scramble(i, 2)%noiseBytes:][:s.size] }

// Prepare sets the value and the headers of record i. The caller gives it a unique key.
func (s *Scatter) Prepare(i int, r *kgo.Record) {
	r.Value = s.Value(i)
	r.Headers = append(DueHeader(s.Due(i)),
		kgo.RecordHeader{Key: batch.HeaderScheduleID, Value: RecordID(uint64(i))})
}

// IDBytes is the length of a RecordID.
const IDBytes = 16

// RecordID maps a number to a unique ID. It scrambles the order, because real IDs are often random.
func RecordID(i uint64) []byte {
	var raw [IDBytes / 2]byte
	binary.BigEndian.PutUint64(raw[:], i*0x9e3779b97f4a7c15)
	return hex.AppendEncode(nil, raw[:])
}
