package explore

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// figure is something that histories have in them.
type figure string

// Of the world.
const (
	seedsRun     figure = "seeds"
	operations   figure = "operations"
	powerCuts    figure = "power cuts"
	cutsAtSyncs  figure = "power cuts between two syncs"
	droppedBytes figure = "bytes lost in power cuts"
	kills        figure = "kills"
	diskErrors   figure = "kills within a file operation or for a failed one"
	startCrashes figure = "crashes during a start"
	restarts     figure = "clean stops"
	lostIndexes  figure = "indexes deleted"
	flippedBytes figure = "indexes damaged"
	indexChecks  figure = "indexes compared"
	stepsBack    figure = "clock steps back"
	cleanings    figure = "staging logs cleaned"
)

// Of both workloads.
const (
	acked      figure = "batches acknowledged"
	deliveries figure = "deliveries"
	fullDisks  figure = "appends without space"
)

// totals show whether a run means anything.
type totals map[figure]int64

func (t totals) add(o totals) {
	for f, n := range o {
		t[f] += n
	}
}

// totalsPrefix begins the line in which one process tells another its totals.
const totalsPrefix = "explore-totals:"

// encode returns that line, without its end.
func (t totals) encode() string {
	text, _ := json.Marshal(t) // names and numbers
	return totalsPrefix + string(text)
}

// decodeTotals reads the line from what a process printed.
func decodeTotals(printed string) (t totals, err error) {
	_, after, found := strings.Cut(printed, totalsPrefix)
	if !found {
		return nil, fmt.Errorf("no line begins with %q", totalsPrefix)
	}
	err = json.NewDecoder(strings.NewReader(after)).Decode(&t)
	return t, err
}

func (t totals) String() string {
	var parts []string
	for _, f := range slices.Sorted(maps.Keys(t)) {
		parts = append(parts, fmt.Sprint(t[f], " ", f))
	}
	return strings.Join(parts, ", ")
}
