package simulation

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// counter names a kind of event that histories count.
type counter string

// Counters of the world.
const (
	seedsRun     counter = "seeds"
	operations   counter = "operations"
	powerCuts    counter = "power cuts"
	cutsAtSyncs  counter = "power cuts between two syncs"
	droppedBytes counter = "bytes lost in power cuts"
	kills        counter = "kills"
	diskErrors   counter = "kills within a file operation or for a failed one"
	startCrashes counter = "crashes during a start"
	restarts     counter = "clean stops"
	lostIndexes  counter = "indexes deleted"
	flippedBytes counter = "indexes corrupted"
	indexChecks  counter = "indexes compared"
	stepsBack    counter = "clock steps back"
	cleanings    counter = "staging logs cleaned"
)

// Counters of both workloads.
const (
	acked      counter = "batches acknowledged"
	deliveries counter = "deliveries"
	fullDisks  counter = "appends without space"
)

// totals holds the event counts, which show how much a run has covered.
type totals map[counter]int64

func (t totals) add(o totals) {
	for f, n := range o {
		t[f] += n
	}
}

// totalsPrefix starts the line in which a child process reports its totals.
const totalsPrefix = "explore-totals:"

// encode returns the line that reports t, without a newline.
func (t totals) encode() string {
	text, _ := json.Marshal(t) // A map of strings to integers always encodes.
	return totalsPrefix + string(text)
}

// decodeTotals parses the totals in a child process's output.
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
