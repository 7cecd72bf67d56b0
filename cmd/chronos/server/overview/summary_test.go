package overview

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
)

func TestTopicsAreSummedAndCut(t *testing.T) {
	g := Gathered{Reports: []Report{{Node: 1, Census: 5}, {Node: 2, Census: 6}}}
	for i := range 40 {
		name := fmt.Sprintf("t%02d", i)
		g.Reports[0].Topics = append(g.Reports[0].Topics, Topic{Topic: name, Pending: int64(i), NextDueMs: 9})
		g.Reports[1].Topics = append(g.Reports[1].Topics, Topic{Topic: name, Paused: i%2 == 0})
	}
	g.Reports[1].Topics[37] = Topic{Topic: "t37", Pending: 100, NextDueMs: 7}
	sums := (&topicSums{}).with(g.Reports)
	g.Topics = sums.sums
	o := g.Overview(func(name string) bool { return name != "t39" }, false)
	var names string
	for _, topic := range o.Topics {
		names += topic.Topic[1:] + " "
	}
	if names != "37 38 36 35 34 33 32 31 30 29 28 26 24 22 20 18 16 14 12 10 " ||
		o.Pending != 841 || o.TopicsWithPending != 38 ||
		!slices.Equal(o.Topics[:2], []Topic{{"t37", 137, 7, false}, {"t38", 38, 9, true}}) {
		t.Errorf("the overview is %+v", o)
	}
	if g.Reports[0].Topics[37].Pending != 37 {
		t.Error("the sum has changed a report, whose topics are shared with later requests")
	}
	if sums.with([]Report{{Node: 1, Census: 5}, {Node: 2, Census: 6}}) != sums {
		t.Error("the same censuses were summed again")
	}
	for _, reports := range [][]Report{{{Node: 2, Census: 6}}, {{Node: 1, Census: 7}, {Node: 2, Census: 6}}} {
		if got := sums.with(reports).sums; len(got) != 40 || got[0] != g.Reports[1].Topics[37] {
			t.Errorf("without the topics of broker 1, the sums are %v", got)
		}
	}
}

func TestHealthOfSeveralBrokers(t *testing.T) {
	one, two := new(int32(1)), new(int32(2))
	near, failing := condition.Near, condition.Failing
	g := Gathered{Reports: []Report{
		{Unready: "catching up", Conditions: []Condition{{"disk", two, near, "", "", 1}, {"brokers", nil, near, "a", "", 9}}},
		{Conditions: []Condition{{"disk", one, near, "", "", 2}, {"brokers", nil, failing, "b", "", 3}}},
	}}
	want := &Health{"degraded", []Condition{
		{"brokers", nil, failing, "b", "", 9}, {"disk", one, near, "", "", 2}, {"disk", two, near, "", "", 1},
	}}
	if got := g.health(); !reflect.DeepEqual(got, want) {
		t.Errorf("the health is %+v; want %+v", got, want)
	}
	g.Reports[0].Conditions, g.Reports[1].Conditions = nil, nil
	if got := g.health(); got.Status != "ok" || len(got.Conditions) != 0 {
		t.Errorf("with one ready broker, the health is %+v", got)
	}
	g.Reports = g.Reports[:1]
	if got := g.health(); got.Status != "unready" || got.Conditions[0].Summary != "catching up" {
		t.Errorf("without a ready broker, the health is %+v", got)
	}
}

func TestFullestLimits(t *testing.T) {
	g := Gathered{Reports: make([]Report, 2)}
	for i := range int64(10) {
		for node := range int32(2) {
			g.Reports[node].Limits = append(g.Reports[node].Limits,
				Limit{Name: fmt.Sprint(i), Broker: &node, Used: 10*i + (i+int64(node))%2, Limit: 100})
		}
	}
	var got string
	for _, l := range g.limits() {
		got += fmt.Sprintf("%d@%d ", l.Used, *l.Broker)
	}
	if got != "91@0 81@1 71@0 61@1 51@0 41@1 31@0 21@1 " {
		t.Errorf("the limits are %s", got)
	}
}
