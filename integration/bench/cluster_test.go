package main

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestClusterVerdicts(t *testing.T) {
	for _, c := range []struct {
		goal  clusterGoal
		turns series
		want  string
	}{
		{clusterGoal{figureRate, 2, kafkaSyncName}, series{chronosName: {20}, kafkaSyncName: {10}}, "met"},
		{clusterGoal{figureRate, 2, kafkaSyncName}, series{chronosName: {19}, kafkaSyncName: {10}}, "MISSED"},
		{clusterGoal{figureRate, 1, kafkaName}, series{chronosName: {19}}, "not measured"},
		{clusterGoal{figureP50, 1.5, singleName}, series{chronosName: {14}, singleName: {10}}, "met"},
		{clusterGoal{figureP50, 1.5, singleName}, series{chronosName: {16}, singleName: {10}}, "MISSED"},
		{clusterGoal{figureAcked, 3, ""}, series{chronosName: {1, 2, 9}}, "met"},
		{clusterGoal{figureFailed, 0, ""}, series{chronosName: {0, 0, 0}}, "met"},
		{clusterGoal{figureFailed, 0, ""}, series{chronosName: {0, 0, 1}}, "MISSED"},
	} {
		r := &result{figure: figure{more: c.goal.what == figureRate, show: count}, turns: c.turns}
		if _, got := c.goal.judge(r); got != c.want {
			t.Errorf("%v of %v: %s, want %s", c.goal, c.turns, got, c.want)
		}
	}
}

func TestClusterArrivalsShowLostDoubledAndEarly(t *testing.T) {
	first := time.UnixMilli(1_800_000_000_000)
	a := newArrivals(dueLoad{records: 3, rate: 1}, first, 1)
	values, late := a.producer().values, first.Add(time.Minute)
	a.take(&kgo.Record{Value: values[0]}, first)
	a.take(&kgo.Record{Value: values[1]}, late)
	a.take(&kgo.Record{Value: values[1]}, late)
	a.take(&kgo.Record{Value: values[2]}, late)
	a.take(&kgo.Record{Value: make([]byte, scheduleBytes)}, late)
	got := []int{len(a.due) - a.unique, a.twice, a.early}
	if want := []int{1, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("lost, twice and early are %v, want %v", got, want)
	}
}
