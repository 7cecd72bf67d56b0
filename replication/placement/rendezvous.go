package placement

import (
	"encoding/binary"
	"math"

	"github.com/cespare/xxhash/v2"
)

// Each kind of ID is hashed with its own prefix, so that broker 1 and group 1 get unrelated hashes.
const (
	brokerKind = 'b'
	groupKind  = 'g'
)

func hashID(kind byte, id uint32) uint64 {
	b := [5]byte{kind}
	binary.BigEndian.PutUint32(b[1:], id)
	return xxhash.Sum64(b[:])
}

func hashPartition(topic [16]byte, index int) uint64 {
	var b [24]byte
	copy(b[:], topic[:])
	binary.BigEndian.PutUint64(b[len(topic):], uint64(index))
	return xxhash.Sum64(b[:])
}

// draw returns a pseudo-random number in the open interval (0, 1) for a key and a candidate. Both
// are hashes already, so one round of SplitMix64 mixing is enough.
func draw(key, candidate uint64) float64 {
	x := key ^ candidate
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return (float64(int64(x>>12)) + 0.5) / (1 << 52)
}

// contest finds the candidate with the highest rendezvous score, -weight/ln(draw). In a tie the
// first candidate wins.
type contest struct {
	key    uint64
	winner int     // none until the first call of enter
	cost   float64 // 1/score of the winner
}

const none = -1

func newContest(key uint64) contest {
	return contest{key: key, winner: none, cost: math.Inf(1)}
}

func (c *contest) enter(candidate int, hash uint64, weight float64) {
	u := draw(c.key, hash)
	// As -ln(u) >= 1-u, nearly all candidates lose without a logarithm, whatever the weights.
	if 1-u > c.cost*weight {
		return
	}
	if cost := -math.Log(u) / weight; cost < c.cost {
		c.winner, c.cost = candidate, cost
	}
}
