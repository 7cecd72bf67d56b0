package api_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// fill sets every field of a message, gives each list two elements, and adds an unknown tag.
func fill(v reflect.Value) {
	if tags, ok := v.Addr().Interface().(*kmsg.Tags); ok {
		tags.Set(9999, []byte("from the future"))
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if name := v.Type().Field(i).Name; name != "Version" {
				fill(v.Field(i))
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		for i := range 2 {
			fill(v.Index(i))
		}
	case reflect.Array:
		v.Index(0).SetUint(1)
	case reflect.String:
		v.SetString("t")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Uint8, reflect.Uint16, reflect.Uint32:
		v.SetUint(1)
	case reflect.Float64:
		v.SetFloat(1)
	default:
		v.SetInt(1)
	}
}

// codesIn returns all error codes in a response.
func codesIn(v reflect.Value) (codes []int16) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			return codesIn(v.Elem())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name == "ErrorCode" {
				codes = append(codes, int16(v.Field(i).Int()))
				continue
			}
			codes = append(codes, codesIn(v.Field(i))...)
		}
	case reflect.Slice:
		for i := range v.Len() {
			codes = append(codes, codesIn(v.Index(i))...)
		}
	default:
	}
	return codes
}

// TestSmallestAndLargestMessages sends an empty and a fully populated request for every API and
// version. Each response must have the request's version and exactly the errors that Kafka returns.
func TestSmallestAndLargestMessages(t *testing.T) {
	seeds.Long(t)
	for _, a := range newFixture(t).service.List() {
		for full, want := range map[bool][]*kerr.Error{false: smallestCodes[a.Name], true: largestCodes[a.Name]} {
			var got []*kerr.Error
			for version := a.ServedFrom; version <= a.Max; version++ {
				for _, code := range extremeCodes(t, a.Key, version, full) {
					if e := kerr.TypedErrorForCode(code); e != nil && !slices.Contains(got, e) {
						got = append(got, e)
					}
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s, full: %v: its versions give %v, want %v", a.Name, full, got, want)
			}
		}
	}
}

// extremeCodes sends the request to a new node with real coordinators, because the fakes accept any
// input.
func extremeCodes(t *testing.T, key, version int16, full bool) []int16 {
	t.Helper()
	r := kmsg.RequestForKey(key)
	if full {
		fill(reflect.ValueOf(r).Elem())
	}
	r.SetVersion(version)
	if p, ok := r.(*kmsg.ProduceRequest); ok {
		p.Acks = -1 // acks=0 would get no response
	}
	n := startNode(t)
	defer func() {
		if err := n.close(); err != nil {
			t.Error(err)
		}
	}()
	return codesIn(reflect.ValueOf(n.do(r)))
}
