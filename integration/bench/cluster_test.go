package main

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestArrivalsCountLostDuplicatedAndEarly(t *testing.T) {
	first := time.UnixMilli(1_800_000_000_000)
	a := newArrivals(dueLoad{records: 3, rate: 1}, first, 1)
	values, late := a.producer().Values, first.Add(time.Minute)
	a.observe(&kgo.Record{Value: values[0]}, first)
	a.observe(&kgo.Record{Value: values[1]}, late)
	a.observe(&kgo.Record{Value: values[1]}, late)
	a.observe(&kgo.Record{Value: values[2]}, late)
	a.observe(&kgo.Record{Value: make([]byte, scheduleBytes)}, late)
	got := []int{len(a.due) - a.unique, a.duplicates, a.early}
	if want := []int{1, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("lost, duplicated and early counts are %v, want %v", got, want)
	}
}
