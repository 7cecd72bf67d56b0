package api

import (
	"fmt"
	"reflect"
	"sync"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// responseBytesMax limits responses that describe groups or producers. A small request can name
// many groups, and each can have many members with subscriptions, or many offsets with kilobytes of
// metadata.
const responseBytesMax = 64 << 20

// responseSize is a running estimate of a response's size, checked against responseBytesMax.
type responseSize int

// add counts one element with the given number of bytes in addition to its fixed-size fields.
func (n *responseSize) add(bytes int) { *n += responseSize(scalarBytes + bytes) }

func (n *responseSize) check() error {
	if *n > responseBytesMax {
		return fmt.Errorf("%w: the response would exceed %d bytes; request fewer items at a time",
			ErrRefused, responseBytesMax)
	}
	return nil
}

// Memory for a response is reserved before it is encoded, but kmsg cannot report the encoded size
// in advance. A sizer therefore analyzes each response type once and then reads only the
// variable-size fields of a value. It reads them through unsafe pointers, because reflection would
// take longer than the encoding itself.

const (
	// prefixBytes is the maximum size of the length prefix of a string or an array.
	prefixBytes = 5
	// taggedBytes is the maximum overhead of a struct: its tag count and, if the struct is itself a
	// tagged field, its tag number and size.
	taggedBytes = 3 * prefixBytes
)

// sizer computes an upper bound on the encoded size of values of one type.
type sizer struct {
	kind   reflect.Kind
	fixed  int          // encoded bytes that every value needs
	varies bool         // values may need more than fixed
	size   uintptr      // size of the type in memory
	elem   *sizer       // element of a slice or pointer
	fields []sizedField // variable-size fields of a struct
}

type sizedField struct {
	offset uintptr
	*sizer
}

// sizers caches a sizer for each response type that has been sent.
var sizers sync.Map // reflect.Type to *sizer

// encodedBytes returns an upper bound on the encoded size of r.
func encodedBytes(r kmsg.Response) int {
	t := reflect.TypeOf(r)
	s, ok := sizers.Load(t)
	if !ok {
		s, _ = sizers.LoadOrStore(t, newSizer(t.Elem()))
	}
	n := s.(*sizer).measure(reflect.ValueOf(r).UnsafePointer())
	addTag := func(_ uint32, value []byte) { n += taggedBytes + len(value) }
	switch r := r.(type) {
	case *kmsg.ShareFetchResponse:
		r.UnknownTags.Each(addTag)
	case *kmsg.ShareAcknowledgeResponse:
		r.UnknownTags.Each(addTag)
	}
	return n
}

// newSizer analyzes t. The recursion terminates because no kmsg type contains itself.
func newSizer(t reflect.Type) *sizer {
	s := &sizer{kind: t.Kind(), size: t.Size()}
	switch {
	case t == reflect.TypeFor[kmsg.Tags]():
		s.fixed = 1 // See encodedBytes for the only unknown tagged fields in our responses.
	case s.kind == reflect.String:
		s.fixed, s.varies = prefixBytes, true
	case s.kind == reflect.Slice || s.kind == reflect.Pointer:
		s.fixed, s.varies, s.elem = prefixBytes+taggedBytes, true, newSizer(t.Elem())
	case s.kind == reflect.Struct:
		s.fixed = taggedBytes
		for i := range t.NumField() {
			f := newSizer(t.Field(i).Type)
			s.fixed += f.fixed
			if f.varies {
				s.varies = true
				s.fields = append(s.fields, sizedField{t.Field(i).Offset, f})
			}
		}
	default:
		s.fixed = int(t.Size())
	}
	return s
}

// measure returns the size bound for the value at p, which must have the sizer's type.
func (s *sizer) measure(p unsafe.Pointer) int { return s.fixed + s.variableBytes(p) }

// variableBytes returns the bytes that the value at p needs in addition to s.fixed.
func (s *sizer) variableBytes(p unsafe.Pointer) (n int) {
	switch s.kind {
	case reflect.String:
		return len(*(*string)(p))
	case reflect.Pointer:
		if to := *(*unsafe.Pointer)(p); to != nil {
			return s.elem.measure(to)
		}
	case reflect.Slice:
		slice := *(*[]byte)(p) // All slice types have the same header layout.
		if !s.elem.varies {
			return len(slice) * s.elem.fixed
		}
		first := unsafe.Pointer(unsafe.SliceData(slice))
		for i := range uintptr(len(slice)) {
			n += s.elem.measure(unsafe.Add(first, i*s.elem.size))
		}
	default:
		for i := range s.fields {
			n += s.fields[i].variableBytes(unsafe.Add(p, s.fields[i].offset))
		}
	}
	return n
}
