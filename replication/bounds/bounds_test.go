package bounds

import (
	"errors"
	"reflect"
	"testing"

	"github.com/chronosdb/chronosdb/timer/dedup"
)

var samples = []Bounds{
	{},
	{HasUnpropagated: true},
	{Start: 4, Partitions: 300},
	{Partitions: 2, Tier: Tier{Generation: 1}},
	{
		Start: 1, CompactableTo: 300, CleanableTo: 1 << 40, HasUnpropagated: true, UnpropagatedFrom: 7,
		AppendedBy:  1_700_000_001_000,
		AppendTimes: dedup.TimeSamples{{End: 5, At: -1}, {End: 900, At: 1_700_000_000_000}},
	},
}

func TestEncodingRoundTrip(t *testing.T) {
	for _, want := range samples {
		p := want.Append(nil)
		if got, err := Read(p); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v is read as %+v, %v", want, got, err)
		}
		for n := range p {
			if _, err := Read(p[:n]); !errors.Is(err, ErrFormat) {
				t.Errorf("%d of %d bytes give %v", n, len(p), err)
			}
		}
		p[0]++
		if _, err := Read(p); !errors.Is(err, ErrFormat) {
			t.Errorf("a later version gives %v", err)
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, b := range samples {
		f.Add(b.Append(nil))
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		b, err := Read(p)
		if err != nil {
			return
		}
		if again, err := Read(b.Append(nil)); err != nil || !reflect.DeepEqual(again, b) {
			t.Errorf("%+v is read as %+v, %v", b, again, err)
		}
	})
}
