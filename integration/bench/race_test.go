package main

import (
	"encoding/xml"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
)

func TestGoalsEndWhereTheMachineDoes(t *testing.T) {
	rate, cpu := figure{what: figureRate, more: true}, figure{what: figureCPU}
	p50, disk := figure{what: figureP50}, series{gaugeDiskRate: {100}}
	for _, c := range []struct {
		result
		want float64
		from string
	}{
		{result{rate, 2, series{kafkaName: {10}, dropArgument: {50}}, disk}, 20, "2 x Kafka"},
		{result{rate, 2, series{kafkaName: {40}, dropArgument: {50}}, disk}, 45, "0.9 x drop"},
		{result{rate, 2, series{kafkaName: {90}, dropArgument: {150}}, disk}, 90, "0.9 x the disk"},
		{result{cpu, 4, series{kafkaName: {8}, dropArgument: {0.9}}, disk}, 2, "4 x Kafka"},
		{result{cpu, 4, series{kafkaName: {2}, dropArgument: {0.9}}, disk}, 1, "0.9 x drop"},
		{result{p50, 10, series{kafkaName: {1}, periodicName: {0.01}}, nil}, 0.1, "10 x Kafka"},
		{result{p50, 10, series{kafkaName: {1}, periodicName: {0.1}}, nil}, 0.1002, "periodic + 0.2 ms"},
	} {
		if got, from := c.goal(); math.Abs(got-c.want) > 1e-9 || from != c.from {
			t.Errorf("%s of %v: %g, %s; want %g, %s", c.what, c.turns, got, from, c.want, c.from)
		}
	}
}

func TestBounds(t *testing.T) {
	for want, r := range map[string]result{
		"the client":                   {turns: series{chronosName: {95}, dropArgument: {100}}},
		"the disk":                     {gauges: series{gaugeWritten: {95}, gaugeDiskAgain: {100}}},
		"waits: cores are idle":        {gauges: series{gaugeDiskAgain: {100}, gaugeIdle: {1}}},
		"CPU, most of it the client's": {gauges: series{gaugeClient: {1.5}, gaugeServer: {0.5}}},
		"CPU, most of it the server's": {gauges: series{gaugeClient: {0.5}, gaugeServer: {1.5}}},
	} {
		if got := r.bound(); got != want {
			t.Errorf("%v, %v: bound by %q, want %q", r.turns, r.gauges, got, want)
		}
	}
}

// TestALostRaceLooksLost has this server take twice Kafka's time.
func TestALostRaceLooksLost(t *testing.T) {
	var rs results
	h := heat{name: "a < b", goals: map[string]float64{figureP50: 10}}
	for who, turns := range (series{chronosName: {30, 18, 20}, kafkaName: {10, 10, 10}}) {
		for _, v := range turns {
			rs.add(h, who, []figure{{what: figureP50, value: v, show: count}})
		}
	}
	want := []string{"a < b: p50", "20 (-10 +50 %)", "10 (-0 +0 %) x0.50", "", "", "", "", ""}
	if got := rs.figureTable().rows[1]; !slices.Equal(got, want) {
		t.Errorf("figures are %q, want %q", got, want)
	}
	want = []string{"a < b: p50", "20", "x0.50", "10 x Kafka", "1", "MISSED"}
	if got := rs.goalTable().rows[1]; !slices.Equal(got, want) {
		t.Errorf("goals are %q, want %q", got, want)
	}
	var picture struct {
		Marks []struct {
			X int `xml:"cx,attr"`
		} `xml:"circle"`
	}
	if err := xml.Unmarshal(rs.plot(), &picture); err != nil {
		t.Fatal(err)
	}
	if m := picture.Marks; len(m) != 5 || m[4].X != plotX(1)-plotPower {
		t.Errorf("marks are at %v, want four of the legend, and one left of %d", m, plotX(1))
	}
}

func TestEachHeatCanBeChosenAlone(t *testing.T) {
	all := (&bench{}).heats()
	for _, h := range all {
		if got, err := chooseHeats(all, strings.ToUpper(h.name)); err != nil || len(got) != 1 {
			t.Errorf("%q chooses %s, %v", h.name, namesOf(got), err)
		}
	}
	if _, err := chooseHeats(all, "none"); !strings.Contains(fmt.Sprint(err), "sync produce") {
		t.Errorf("an unknown row gets %v, want a list of all", err)
	}
}
