package main

import (
	"fmt"
	"slices"
	"strings"
)

// clusterGoal is what a figure has to reach: a multiple of a racer's, or without one, a value in
// the figure's unit. A value of 0 must hold in every turn.
type clusterGoal struct {
	what  string
	value float64
	of    string
}

// judge returns the goal in words, and whether a result meets it.
func (g clusterGoal) judge(r *result) (goal, verdict string) {
	ours, bound := r.turns.median(chronosName), g.value
	switch {
	case g.of != "":
		goal, bound = fmt.Sprintf("%g x %s", g.value, g.of), g.value*r.turns.median(g.of)
	case g.value == 0:
		goal, ours = "none", slices.Max(r.turns[chronosName])
	default:
		goal = r.show(bound)
	}
	switch {
	case g.of != "" && len(r.turns[g.of]) == 0:
		return goal, "not measured"
	case r.more && ours >= bound, !r.more && ours <= bound:
		return goal, "met"
	}
	return goal, "MISSED"
}

// clusterTable has a line for each figure of the rows.
func (rs *results) clusterTable(rows []clusterRow) *table {
	t := newTable("Three brokers: 3 replicas, 2 in sync at least, acks=all", "row")
	for _, who := range clusterRacers {
		t.rows[0] = append(t.rows[0], who.name)
	}
	t.rows[0] = append(t.rows[0], "goal", "")
	for _, row := range rows {
		if row.failed {
			t.add(slices.Concat([]string{row.name}, make([]string, len(clusterRacers)+1),
				[]string{"FAILED"})...)
			continue
		}
		for _, r := range rs.all {
			if r.row == row.name {
				t.add(row.cells(r)...)
			}
		}
	}
	t.note("Median (least and greatest turn), and how many times as good chronos is. Where the goal " +
		"is none, the worst turn. Server CPU is that of all brokers for a record.")
	t.note("The machine had other work before %d of %d runs. Whether a single node has become "+
		"slower, -against tells.", rs.disturbed, rs.runs)
	return t
}

func (row clusterRow) cells(r *result) []string {
	cells := []string{r.name()}
	for _, who := range clusterRacers {
		cells = append(cells, r.cell(who.name))
	}
	var goals, verdicts []string
	for _, g := range row.bounds {
		if g.what != r.what {
			continue
		}
		if g.value == 0 {
			cells[1] = r.show(slices.Max(r.turns[chronosName]))
		}
		goal, verdict := g.judge(r)
		goals, verdicts = append(goals, goal), append(verdicts, verdict)
	}
	return append(cells, strings.Join(goals, "; "), strings.Join(verdicts, "; "))
}
