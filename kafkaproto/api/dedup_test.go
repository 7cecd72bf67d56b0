package api_test

import (
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// eachList calls do for each non-empty array in a request, except byte arrays.
func eachList(v reflect.Value, path string, do func(path string, list reflect.Value)) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			eachList(v.Elem(), path, do)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Name != "UnknownTags" {
				eachList(v.Field(i), path+"."+f.Name, do)
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 || v.Len() == 0 {
			return
		}
		do(path, v)
		for i := range v.Len() {
			eachList(v.Index(i), path, do)
		}
	default:
	}
}

// listsOf returns the paths of the lists that r's version encodes.
func listsOf(r kmsg.Request) (paths []string) {
	eachList(reflect.ValueOf(r), "", func(path string, list reflect.Value) {
		before, all := len(frameOf(r)), list.Interface()
		list.SetZero()
		if len(frameOf(r)) != before {
			paths = append(paths, path)
		}
		list.Set(reflect.ValueOf(all))
	})
	return paths
}

// repeat repeats the contents of the list at path the given number of times.
func repeat(r kmsg.Request, path string, times int) {
	done := false
	eachList(reflect.ValueOf(r), "", func(at string, list reflect.Value) {
		if at != path || done {
			return
		}
		done = true
		long := reflect.MakeSlice(list.Type(), 0, times*list.Len())
		for range times {
			long = reflect.AppendSlice(long, list)
		}
		list.Set(long)
	})
}

// notDeduplicated has the lists, by API and field, in which every element gets its own response
// entry. Either Kafka rejects each duplicate, or the elements have no unique key.
var notDeduplicated = map[string]bool{
	"Produce.Topics": true, "Produce.Topics.Partitions": true,
	"LeaveGroup.Members": true, "ListOffsets.Topics": true, "ListOffsets.Topics.Partitions": true,
	"AlterConfigs.Resources": true, "IncrementalAlterConfigs.Resources": true,
	"CreateAcls.Creations": true, "DeleteAcls.Filters": true,
	"WriteTxnMarkers.Markers": true, "WriteTxnMarkers.Markers.Topics": true,
	"WriteTxnMarkers.Markers.Topics.Partitions": true,
}

// TestDuplicatesDoNotGrowResponse repeats each list of each request and checks the response size.
func TestDuplicatesDoNotGrowResponse(t *testing.T) {
	seeds.Long(t)
	const times = 1000
	lists := 0
	for _, a := range newFixture(t).service.List() {
		for _, version := range []int16{a.ServedFrom, a.Max} {
			for _, path := range listsOf(populated(t, a.Key, version, [16]byte{})) {
				send := func(times int) int {
					b := newFixture(t)
					r := populated(t, a.Key, version, b.topic("t", 2))
					repeat(r, path, times)
					response, err := b.start(r)
					if err != nil {
						t.Fatalf("%s v%d with %s %d times: %v", a.Name, version, path, times, err)
					}
					raw, err := response.AppendTo(&b.waiter, nil)
					if err != nil {
						t.Fatalf("%s v%d with %s %d times: %v", a.Name, version, path, times, err)
					}
					return len(raw)
				}
				if notDeduplicated[a.Name+path] {
					continue
				}
				lists++
				if once, often := send(1), send(times); often > once+times {
					t.Errorf("%s v%d: the response to %s has %d bytes; with %d repetitions it has %d", a.Name, version,
						path, once, times, often)
				}
			}
		}
	}
	if lists < 50 {
		t.Errorf("only %d lists were repeated", lists)
	}
}
