package api

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// fillResponse fills v with random values.
func fillResponse(rng *rand.Rand, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[kmsg.Tags]() {
			return
		}
		for i := range v.NumField() {
			if v.Type().Field(i).Name != "Version" {
				fillResponse(rng, v.Field(i))
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), rng.IntN(5), 5))
		for i := range v.Len() {
			fillResponse(rng, v.Index(i))
		}
	case reflect.Pointer:
		if rng.IntN(4) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			fillResponse(rng, v.Elem())
		}
	case reflect.String:
		v.SetString(string(make([]byte, rng.IntN(300))))
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(rng.Int64() >> (64 - v.Type().Bits()))
	default: // The size of other kinds does not depend on their value.
	}
}

// TestEncodedBytes checks that encodedBytes is an upper bound for every API and version, and that
// it overestimates by at most a factor of two overall.
func TestEncodedBytes(t *testing.T) {
	seed := seeds.New(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	measured, real := 0, 0
	for _, row := range table() {
		for version := row.servedFrom(); version <= row.max; version++ {
			for range 20 {
				r := kmsg.RequestForKey(row.key).ResponseKind()
				r.SetVersion(version)
				fillResponse(rng, reflect.ValueOf(r).Elem())
				n, got := encodedBytes(r), len(r.AppendTo(nil))
				if got > n {
					t.Fatalf("seed %d: %s version %d takes %d bytes, measured %d", seed, row.name, version, got, n)
				}
				measured, real = measured+n, real+got
			}
		}
	}
	t.Logf("estimated %d bytes, encoded %d", measured, real)
	if measured > 2*real {
		t.Errorf("seed %d: estimated %d bytes, encoded %d", seed, measured, real)
	}
}

// BenchmarkEncodedBytes measures a Produce response and a Metadata response with 10,000 partitions.
func BenchmarkEncodedBytes(b *testing.B) {
	produce := kmsg.NewPtrProduceResponse()
	produce.Topics = []kmsg.ProduceResponseTopic{{Partitions: make([]kmsg.ProduceResponseTopicPartition, 1)}}
	metadata := kmsg.NewPtrMetadataResponse()
	metadata.Version = 12
	for range 100 {
		t := kmsg.NewMetadataResponseTopic()
		for range 100 {
			p := kmsg.NewMetadataResponseTopicPartition()
			p.Replicas, p.ISR = []int32{1}, []int32{1}
			t.Partitions = append(t.Partitions, p)
		}
		metadata.Topics = append(metadata.Topics, t)
	}
	for name, r := range map[string]kmsg.Response{"Produce": produce, "Metadata": metadata} {
		b.Run(name+"/measure", func(b *testing.B) {
			for b.Loop() {
				encodedBytes(r)
			}
		})
		b.Run(name+"/encode", func(b *testing.B) {
			var out []byte
			for b.Loop() {
				out = r.AppendTo(out[:0])
			}
		})
	}
}
