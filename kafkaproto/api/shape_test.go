package api

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// fill sets every field of a request to a random value.
func fill(rng *rand.Rand, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			name := v.Type().Field(i).Name
			if tags, ok := v.Field(i).Addr().Interface().(*kmsg.Tags); ok {
				for range rng.IntN(3) {
					tags.Set(1000+rng.Uint32N(1<<30), make([]byte, rng.IntN(200)))
				}
			} else if name != "Version" {
				fill(rng, v.Field(i))
			}
		}
	case reflect.Pointer:
		if rng.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			fill(rng, v.Elem())
		}
	case reflect.Slice:
		n := rng.IntN(4)
		if v.Type().Elem().Kind() == reflect.Uint8 {
			n = rng.IntN(300)
		}
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fill(rng, v.Index(i))
		}
	case reflect.Array:
		for i := range v.Len() {
			fill(rng, v.Index(i))
		}
	case reflect.String:
		v.SetString(string(make([]byte, rng.IntN(200))))
	case reflect.Bool:
		v.SetBool(rng.IntN(2) == 0)
	case reflect.Uint8, reflect.Uint16:
		v.SetUint(rng.Uint64N(256))
	case reflect.Float64:
		v.SetFloat(rng.NormFloat64())
	default:
		v.SetInt(int64(rng.Int32()) >> (64 - v.Type().Bits()))
	}
}

// TestShapesAgreeWithKmsg checks that each shape consumes exactly the bytes that kmsg encodes, in
// every version, and that it detects truncation.
func TestShapesAgreeWithKmsg(t *testing.T) {
	seed := seeds.New(t)
	rng := rand.New(rand.NewPCG(seed, 2))
	for _, r := range table() {
		for version := r.servedFrom(); version <= r.max; version++ {
			for range 30 {
				request := kmsg.RequestForKey(r.key)
				request.SetVersion(version)
				fill(rng, reflect.ValueOf(request).Elem())
				body := request.AppendTo(nil)
				w := shapeReader{p: body, version: version, flexible: request.IsFlexible()}
				w.structure(r.shape)
				if w.bad || len(w.p) != 0 {
					t.Fatalf("seed %d: %s v%d: bad %v, %d of %d bytes are left\n%+v",
						seed, r.name, version, w.bad, len(w.p), len(body), request)
				}
				if _, err := r.checkShape(version, request.IsFlexible(), body); err != nil {
					t.Fatalf("seed %d: %s v%d: %v", seed, r.name, version, err)
				}
				if len(body) == 0 {
					continue
				}
				cut := rng.IntN(len(body))
				if _, err := r.checkShape(version, request.IsFlexible(), body[:cut]); err == nil {
					t.Fatalf("seed %d: %s v%d: truncation at %d of %d was not detected",
						seed, r.name, version, cut, len(body))
				}
			}
		}
	}
}

// TestTagBombs checks the rejection of frames that declare billions of absent tagged fields, over
// which kmsg would loop.
func TestTagBombs(t *testing.T) {
	bomb := []byte{0xff, 0xff, 0xff, 0xff, 0x0f}
	for _, r := range table() {
		for version := r.servedFrom(); version <= r.max; version++ {
			request := kmsg.RequestForKey(r.key)
			request.SetVersion(version)
			if !request.IsFlexible() {
				continue
			}
			body := request.AppendTo(nil)
			body = append(body[:len(body)-1], bomb...)
			if _, err := r.checkShape(version, true, body); err == nil {
				t.Errorf("%s v%d accepts four billion tagged fields", r.name, version)
			}
		}
	}
	// Nest the bomb inside a known tagged field.
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version = 15
	body := fetch.AppendTo(nil)
	hidden := append(make([]byte, 12), bomb...)
	body = append(body[:len(body)-1], 1, 1, byte(len(hidden)))
	body = append(body, hidden...)
	for _, r := range table() {
		if r.key != fetch.Key() {
			continue
		}
		if _, err := r.checkShape(fetch.Version, true, body); err == nil {
			t.Error("a tag bomb in the replica state was accepted")
		}
	}
	if _, err := skipTags(bomb); err == nil {
		t.Error("a tag bomb in the header was accepted")
	}
	if rest, err := skipTags([]byte{1, 5, 2, 'x', 'y', 'z'}); err != nil || string(rest) != "z" {
		t.Errorf("a tagged field in the header: %q, %v", rest, err)
	}
}
