package main

import (
	"encoding/xml"
	"math"
	"slices"
	"testing"
)

func TestKafkaGoalIsCappedByMachineLimits(t *testing.T) {
	rate, cpu := result{metric: metricRate, unit: unitRate}, result{metric: metricCPU}
	p50, disk := result{metric: metricP50}, series{gaugeDiskRate: {100}}
	for _, c := range []struct {
		r              result
		factor         float64
		values, gauges series
		want           float64
		from           string
	}{
		{rate, 2, series{kafkaName: {10}, dropName: {50}}, disk, 20, "2 x Kafka"},
		{rate, 2, series{kafkaName: {40}, dropName: {50}}, disk, 45, "0.9 x drop"},
		{rate, 2, series{kafkaName: {90}, dropName: {150}}, disk, 90, "0.9 x the disk"},
		{cpu, 4, series{kafkaName: {8}, dropName: {0.9}}, disk, 2, "4 x Kafka"},
		{cpu, 4, series{kafkaName: {2}, dropName: {0.9}}, disk, 1, "0.9 x drop"},
		{p50, 10, series{kafkaName: {1}, periodicName: {0.01}}, nil, 0.1, "10 x Kafka"},
		{p50, 10, series{kafkaName: {1}, periodicName: {0.1}}, nil, 0.1002, "periodic + 0.2 ms"},
	} {
		c.r.values, c.r.gauges = c.values, c.gauges
		if got, from := c.r.kafkaGoal(c.factor); math.Abs(got-c.want) > 1e-9 || from != c.from {
			t.Errorf("%s of %v: %g, %s; want %g, %s", c.r.metric, c.values, got, from, c.want, c.from)
		}
	}
}

func TestBottleneck(t *testing.T) {
	for want, r := range map[string]result{
		"the client":                   {values: series{chronosName: {95}, dropName: {100}}},
		"the disk":                     {gauges: series{gaugeWritten: {95}, gaugeDiskOverwrite: {100}}},
		"waits: cores are idle":        {gauges: series{gaugeDiskOverwrite: {100}, gaugeIdle: {1}}},
		"CPU, most of it the client's": {gauges: series{gaugeClient: {1.5}, gaugeServer: {0.5}}},
		"CPU, most of it the server's": {gauges: series{gaugeClient: {0.5}, gaugeServer: {1.5}}},
	} {
		if got := r.bottleneck(); got != want {
			t.Errorf("%v, %v: bound by %q, want %q", r.values, r.gauges, got, want)
		}
	}
}

// TestReportShowsALoss checks the tables and the plot when chronos takes twice as long as Kafka.
func TestReportShowsALoss(t *testing.T) {
	var rs report
	h := row{name: "a < b", goals: []goal{beatsKafka(metricP50, 10)}}
	for server, values := range (series{chronosName: {30, 18, 20}, kafkaName: {10, 10, 10}}) {
		for _, v := range values {
			rs.add(h, server, []metric{{metricP50, v, unitCount}})
		}
	}
	want := []string{"a < b: p50", "20 (-10 +50 %)", "10 (-0 +0 %) x0.50"}
	if got := rs.metricTable().rows[1]; !slices.Equal(got, want) {
		t.Errorf("metrics are %q, want %q", got, want)
	}
	want = []string{"a < b: p50", "20", "10 x Kafka", "1", "MISSED", "2.00"}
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
	if m := picture.Marks; len(m) != 3 || m[2].X != plotX(1)-plotPower {
		t.Errorf("marks are at %v, want two of the legend, and one left of %d", m, plotX(1))
	}
}

func TestGoalVerdicts(t *testing.T) {
	floored := goal{metric: metricP99, value: 3, server: singleName, floor: 10}
	for _, c := range []struct {
		goal   goal
		values series
		want   string
	}{
		{relative(metricRate, 2, kafkaSyncName), series{chronosName: {20}, kafkaSyncName: {10}}, "met"},
		{relative(metricRate, 2, kafkaSyncName), series{chronosName: {19}, kafkaSyncName: {10}}, "MISSED"},
		{relative(metricRate, 1, kafkaName), series{chronosName: {19}}, "not measured"},
		{relative(metricP50, 1.5, singleName), series{chronosName: {14}, singleName: {10}}, "met"},
		{relative(metricP50, 1.5, singleName), series{chronosName: {16}, singleName: {10}}, "MISSED"},
		{floored, series{chronosName: {9}, singleName: {1}}, "met"},
		{floored, series{chronosName: {11}, singleName: {1}}, "MISSED"},
		{floored, series{chronosName: {11}, singleName: {4}}, "met"},
		{absolute(metricAcked, 3), series{chronosName: {1, 2, 9}}, "met"},
		{inEveryRun(metricFailed, 0), series{chronosName: {0, 0, 0}}, "met"},
		{inEveryRun(metricFailed, 0), series{chronosName: {0, 0, 1}}, "MISSED"},
	} {
		r := &result{metric: c.goal.metric, values: c.values}
		if r.metric == metricRate {
			r.unit = unitRate
		}
		rs := report{all: []*result{r}}
		if got := rs.checkGoal(r, c.goal)[4]; got != c.want {
			t.Errorf("%v of %v: %s, want %s", c.goal, c.values, got, c.want)
		}
	}
}
