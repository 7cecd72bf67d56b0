package main

import (
	"encoding/xml"
	"fmt"
	"testing"
)

func TestCurveHasMediansOnLogAxes(t *testing.T) {
	var image struct {
		Lines []struct {
			Points string `xml:"points,attr"`
		} `xml:"polyline"`
	}
	p50, p99 := [][]float64{{0.002}, {0.003, 0.02, 0.9}, {0.2}}, [][]float64{{0.2}, {2}, {20}}
	err := xml.Unmarshal(drawCurve([]float64{1e3, 1e4, 1e5}, p50, p99), &image)
	// A factor of ten is 240 pixels wide and 47 high.
	const want = "[{105,271 345,224 585,177 } {105,177 345,130 585,83 }]"
	if got := fmt.Sprint(image.Lines); err != nil || got != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}

func TestChartNeedsItsRows(t *testing.T) {
	if newTestBench(t, "-chart", t.TempDir()+"/chart.svg").writeCurve() == nil {
		t.Error("a chart without results was written")
	}
}
