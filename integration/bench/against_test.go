package main

import (
	"strings"
	"testing"
	"time"
)

// TestARunWithoutRecords: whichever run was too short for a record, the comparison names it, the figure
// that it lacks, and the cure.
func TestARunWithoutRecords(t *testing.T) {
	for _, c := range []struct {
		turn, who int
		want      string
	}{
		{0, thisServer, "turn 1 of this server"},
		{1, otherServer, "turn 2 of the other one"},
	} {
		turns := make([][contendersMax][]figure, 2)
		for j := range turns {
			for who := range turns[j] {
				records := 10.0
				if j == c.turn && who == c.who {
					records = 0
				}
				b := &bench{figures: &turns[j][who]}
				b.noteRate("produce", figureRate, records)
				b.noteCost("produce", time.Second, records)
			}
		}
		want := c.want + ` has no figure "server CPU" in the row "produce"`
		err := checkSameFigures(turns)
		if err == nil || !strings.HasPrefix(err.Error(), want) || !strings.HasSuffix(err.Error(), "raise -seconds") {
			t.Errorf("%v, want %s", err, want)
		}
		turns[c.turn][c.who] = turns[c.turn][otherAgain]
		if err := checkSameFigures(turns); err != nil {
			t.Errorf("with all figures: %v", err)
		}
	}
}
