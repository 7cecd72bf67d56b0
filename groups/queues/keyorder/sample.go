package keyorder

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// KeysMax limits the keys of a client, and ClientsMax the clients of a Sample.
	KeysMax, ClientsMax = 32, 32
	// chanceMax is the highest probability with which a client's keys may match a partitioner by
	// accident.
	chanceMax = 1e-9
)

// Partitioners is a set of the known partitioners. The numbers travel between brokers.
type Partitioners uint8

// The partitioners that clients have by default.
const (
	murmur2 Partitioners = 1 << iota
	crc
	fnv1a
	anyPartitioner = murmur2 | crc | fnv1a
)

// likeJava has no state for a record with a key. Creating it seeds a generator, which is slow.
var likeJava = kgo.StickyKeyPartitioner(nil).ForTopic("")

// JavaPartition returns the partition that Java's producer gives a key, which must not be nil.
func JavaPartition(key []byte, partitions int32) int32 {
	return int32(likeJava.Partition(&kgo.Record{Key: key}, int(partitions)))
}

// matching returns the partitioners that put a key in the given partition.
func matching(key []byte, partition, partitions int32) (p Partitioners) {
	if JavaPartition(key, partitions) == partition {
		p |= murmur2
	}
	if crc32.ChecksumIEEE(key)%uint32(partitions) == uint32(partition) {
		p |= crc
	}
	h := fnv.New32a()
	_, _ = h.Write(key) // A hash does not fail.
	if rest := int32(h.Sum32()) % partitions; max(rest, -rest) == partition {
		p |= fnv1a
	}
	return p
}

// Client identifies a producer.
type Client struct {
	ID   string `json:"ID"`
	User string `json:"User"`
}

// Placement says where a client has put a key.
type Placement struct {
	Hash      uint32       `json:"Hash"`
	Check     uint64       `json:"Check"` // a second hash, which rules out a collision
	Partition int32        `json:"Partition"`
	Matches   Partitioners `json:"Matches"`
}

func (p Placement) compare(other Placement) int {
	return cmp.Or(cmp.Compare(p.Hash, other.Hash), cmp.Compare(p.Check, other.Check),
		cmp.Compare(p.Partition, other.Partition))
}

func (p Placement) hasKeyOf(other Placement) bool {
	return p.Hash == other.Hash && p.Check == other.Check
}

// castagnoli ranks the keys. No partitioner uses it, so the lowest keys are a fair sample.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Place describes a record with a key in one of a topic's partitions.
func Place(key []byte, partition, partitions int32) Placement {
	h := fnv.New64a()
	_, _ = h.Write(key) // A hash does not fail.
	return Placement{
		crc32.Checksum(key, castagnoli), h.Sum64(), partition, matching(key, partition, partitions),
	}
}

// PlaceID describes a record with a schedule ID. No partitioner of a client reads the ID, so only
// that of the HTTP API can match, and two clients can differ only by their partitions.
func PlaceID(id []byte, partition, partitions int32) Placement {
	p := Place(id, partition, partitions)
	p.Matches &= murmur2
	return p
}

// Sample holds the placements of each client in one topic, while its partition count is the same.
type Sample map[Client][]Placement

// Add enters placements. A full sample forgets another client, so that a new one is always seen.
func (s Sample) Add(c Client, more []Placement) {
	if len(more) == 0 {
		return
	}
	for other := range s {
		if s[c] != nil || len(s) < ClientsMax {
			break
		}
		delete(s, other)
	}
	all := slices.Concat(s[c], more)
	slices.SortFunc(all, Placement.compare)
	all = slices.Compact(all)
	s[c] = slices.Clone(all[:min(len(all), KeysMax)])
}

// Breach names two clients that disagree on the partitions of keys. They may be the same.
type Breach struct {
	// Odd is the client to reconfigure. Other uses Java's partitioner if either does.
	Odd, Other         Client
	oddUses, otherUses Partitioners
	// Partitions has one key, unless the evidence is only that the partitioners differ.
	Partitions []int32
	OfID       bool // the key is a schedule ID; the caller of Judge sets it
}

// Judge returns a breach of the order, or nil. partitions is the topic's partition count.
func (s Sample) Judge(partitions int32) *Breach {
	type seen struct {
		Placement
		by Client
	}
	var all, proven []seen
	uses := map[Client]Partitioners{}
	for _, c := range slices.SortedFunc(maps.Keys(s), func(a, b Client) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.User, b.User))
	}) {
		uses[c] = anyPartitioner
		for _, p := range s[c] {
			all, uses[c] = append(all, seen{p, c}), uses[c]&p.Matches
		}
		if uses[c] != 0 && math.Pow(float64(partitions), -float64(len(s[c]))) <= chanceMax {
			proven = append(proven, seen{Placement{Matches: uses[c]}, c})
		}
	}
	breach := func(a, b seen, partitions ...int32) *Breach {
		if a.Matches&murmur2 != 0 {
			a, b = b, a
		}
		return &Breach{a.by, b.by, uses[a.by], uses[b.by], partitions, false}
	}
	slices.SortStableFunc(all, func(a, b seen) int { return a.compare(b.Placement) })
	for i := 1; i < len(all); i++ {
		if a, b := all[i-1], all[i]; a.hasKeyOf(b.Placement) && a.Partition != b.Partition {
			return breach(a, b, a.Partition, b.Partition)
		}
	}
	for _, other := range proven {
		if other.Matches&proven[0].Matches == 0 {
			return breach(proven[0], other)
		}
	}
	return nil
}

// String describes the breach. It contains no key.
func (b *Breach) String() string {
	text := describe(b.Odd, b.oddUses)
	if b.Odd != b.Other {
		text += " and " + describe(b.Other, b.otherUses)
	}
	if b.Partitions == nil {
		return text + " use different partitioners"
	}
	what := "key"
	if b.OfID {
		what = "schedule ID"
	}
	return fmt.Sprintf("%s put one %s in the partitions %d and %d", text, what, b.Partitions[0],
		b.Partitions[1])
}

func describe(c Client, uses Partitioners) string {
	text := fmt.Sprintf("client %.60q of %.60q", c.ID, c.User)
	switch uses {
	case murmur2:
		return text + " (murmur2)"
	case crc:
		return text + " (CRC-32, the default of librdkafka)"
	case fnv1a:
		return text + " (FNV-1a, the default of sarama)"
	default:
		return text
	}
}

// Remedy says how to make all producers agree.
const Remedy = "give all producers the partitioner of Java and of the HTTP API, and let none " +
	"choose partitions itself: partitioner=murmur2_random for librdkafka and the clients that are " +
	"built on it, or Murmur2Balancer for kafka-go; in a Kafka client, use the schedule ID as the " +
	"key of a unique or recurring job that has no other"

// Effect says what a breach does.
const Effect = "a queue's order, key limits or uniqueness do not hold"
