package keyorder

import (
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

type partitioner func(key []byte, partitions int) int

func java(key []byte, n int) int {
	return kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(&kgo.Record{Key: key}, n)
}

func librdkafka(key []byte, n int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) }

var sarama = partitioner(kgo.SaramaCompatHasher(func(key []byte) uint32 {
	h := fnv.New32a()
	_, _ = h.Write(key)
	return h.Sum32()
}))

func byLastByte(key []byte, n int) int { return int(key[len(key)-1]) % n }

func (s Sample) produce(id string, p partitioner, prefix string, keys, partitions int) {
	var all []Placement
	for i := range keys {
		key := fmt.Append(nil, prefix, i)
		all = append(all, Place(key, int32(p(key, partitions)), int32(partitions)))
	}
	s.Add(Client{id, "User:" + id}, all)
}

func TestBreaches(t *testing.T) {
	for name, c := range map[string]struct {
		second       partitioner
		id, prefix   string
		want, others string
	}{
		"the same keys": {librdkafka, "b", "k", `client "b" of "User:b" (CRC-32`, `"User:a" (murmur2) put one key`},
		"other keys":    {librdkafka, "b", "x", `client "b" of "User:b" (CRC-32`, "use different partitioners"},
		"sarama":        {sarama, "b", "x", `client "b" of "User:b" (FNV-1a`, "use different partitioners"},
		"a custom rule": {byLastByte, "b", "k", `client "b" of "User:b" and`, "put one key"},
		"one client ID": {librdkafka, "a", "k", `client "a" of "User:a" put one key`, ""},
	} {
		s := Sample{}
		s.produce("a", java, "k", 500, 6)
		s.produce(c.id, c.second, c.prefix, 500, 6)
		if b := s.Judge(6); b == nil || !strings.HasPrefix(b.String(), c.want) || !strings.Contains(b.String(), c.others) {
			t.Errorf("%s: the breach is %v", name, b)
		}
	}
}

// Few keys match a known partitioner by chance, so the fleets have all sizes.
func TestFleetThatAgreesIsNotReported(t *testing.T) {
	for i := range 200 {
		s := Sample{}
		s.produce("a", byLastByte, fmt.Sprint("a", i), 1, 6)
		s.produce("b", byLastByte, fmt.Sprint("b", i), 1, 6)
		if b := s.Judge(6); b != nil {
			t.Fatalf("two clients with one key each: %v", b)
		}
	}
	all := map[string]partitioner{"java": java, "librdkafka": librdkafka, "sarama": sarama, "own": byLastByte}
	for name, p := range all {
		for _, partitions := range []int{2, 6} {
			s := Sample{}
			for client := range 2 * ClientsMax {
				s.produce(fmt.Sprint(client), p, fmt.Sprint("k", client%5, "-"), 1+client, partitions)
				if client%8 != 7 {
					continue
				}
				if b := s.Judge(int32(partitions)); b != nil {
					t.Fatalf("%s with %d partitions: %v", name, partitions, b)
				}
			}
			if last := s[Client{"63", "User:63"}]; len(s) != ClientsMax || len(last) != KeysMax {
				t.Errorf("the sample has %d clients, and %d keys of the last one", len(s), len(last))
			}
		}
	}
}
