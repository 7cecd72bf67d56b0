package main

import (
	"fmt"
	"math"
	"slices"
)

// series are the values of all turns, by racer or gauge.
type series map[string][]float64

// median is 0 of what was not measured.
func (s series) median(of string) float64 {
	if len(s[of]) == 0 {
		return 0
	}
	return medianFloat(s[of])
}

// result is one figure of a heat, of all who took part.
type result struct {
	figure         // what it is; its row is the heat's name
	factor float64 // of the goal; 0: none
	turns  series
	gauges series // the heat's
}

func (r *result) name() string { return r.row + ": " + r.what }

// better says how many times as good one value is as another.
func (r *result) better(one, other float64) float64 {
	switch {
	case one == other:
		return 1
	case r.more:
		return one / other
	}
	return other / one
}

// lead says how many times as good this server is as a racer, by their medians. There is none
// without both. CPU time too little to count makes a racer the winner, and never this server.
func (r *result) lead(who string) (float64, bool) {
	ours, theirs := r.turns.median(chronosName), r.turns.median(who)
	return r.better(ours, theirs), who != chronosName && ours > 0 && len(r.turns[who]) > 0
}

// cell is a racer's median, how far its turns were from that, and this server's lead.
func (r *result) cell(who string) string {
	values, middle := r.turns[who], r.turns.median(who)
	if len(values) == 0 {
		return ""
	}
	text := r.show(middle)
	if middle > 0 {
		text += fmt.Sprintf(" (-%.0f +%.0f %%)", 100*(1-slices.Min(values)/middle),
			100*(slices.Max(values)/middle-1))
	}
	if lead, ok := r.lead(who); ok {
		text += " " + factorOf(lead)
	}
	return text
}

// factorOf shows three digits of a ratio at most.
func factorOf(v float64) string {
	return fmt.Sprintf("x%.*f", 2-int(math.Log10(min(max(v, 1), 100))), v)
}

// results is all that a race has measured.
type results struct {
	all             []*result
	gauges          map[string]series // by heat
	standstills     []float64         // before each heat
	runs, disturbed int
}

// add takes the figures of one turn.
func (rs *results) add(h heat, who string, figures []figure) {
	if rs.gauges == nil {
		rs.gauges = map[string]series{}
	}
	if rs.gauges[h.name] == nil {
		rs.gauges[h.name] = series{}
	}
	gauges := rs.gauges[h.name]
	for _, f := range figures {
		if f.row == gaugeRow {
			if who == chronosName {
				gauges[f.what] = append(gauges[f.what], f.value)
			}
			continue
		}
		f.row = h.name
		i := slices.IndexFunc(rs.all, func(r *result) bool { return r.row == f.row && r.what == f.what })
		if i < 0 {
			i = len(rs.all)
			rs.all = append(rs.all, &result{f, h.goals[f.what], series{}, gauges})
		}
		rs.all[i].turns[who] = append(rs.all[i].turns[who], f.value)
	}
}

// tables are those that have a row.
func (rs *results) tables() []*table {
	return slices.DeleteFunc([]*table{rs.goalTable(), rs.boundTable(), rs.figureTable()},
		func(t *table) bool { return len(t.rows) == 1 })
}

func (rs *results) figureTable() *table {
	t := newTable("All figures", "row")
	for _, who := range racers {
		t.rows[0] = append(t.rows[0], who.label())
	}
	for _, r := range rs.all {
		cells := []string{r.name()}
		for _, who := range racers {
			cells = append(cells, r.cell(who.name))
		}
		t.add(cells...)
	}
	t.note("Median (least and greatest turn), and how many times as good chronos is: below x1 it is " +
		"behind. Server CPU is that of a record, or the share of a core.")
	t.note("NATS has its own client, which sends single messages, %d in flight (%d with a sync for "+
		"each; no atomic batches), where Kafka's sends batches of up to 1 MB. It consumes fewer "+
		"records, and its idle consumers wait in long pulls, where Kafka's ask twice a second. "+
		"Kafka has a heap of 1 GiB. A start is timed to 5 ms.", natsModes[0].window, natsModes[1].window)
	if len(rs.standstills) > 0 {
		t.note("A thread spinning on each core before each row stood still for %.0f %% of the time, "+
			"%.0f %% at most; with more than a few, the cores are held back, and p99 measures that. "+
			"The machine had other work before %d of %d runs.", 100*medianFloat(rs.standstills),
			100*slices.Max(rs.standstills), rs.disturbed, rs.runs)
	}
	return t
}

func (rs *results) goalTable() *table {
	t := newTable("Goals, against Kafka's default, which does not sync", "row", "chronos",
		"as good as Kafka", "goal", "which is", "")
	for _, r := range rs.all {
		lead, ok := r.lead(kafkaName)
		if r.factor == 0 || !ok {
			continue
		}
		goal, from := r.goal()
		ours, verdict := r.turns.median(chronosName), "met"
		if r.better(ours, goal) < 1 {
			verdict = "MISSED"
		}
		t.add(r.name(), r.show(ours), factorOf(lead), from, r.show(goal), verdict)
	}
	return t
}

func (rs *results) boundTable() *table {
	cores := []string{gaugeServer, gaugeClient, gaugeIdle}
	disk := []string{gaugeWritten, gaugeDisk, gaugeDiskAgain}
	t := newTable("What bounded chronos", slices.Concat([]string{"row", "bound"}, cores, disk)...)
	for _, r := range rs.all {
		if r.what != figureRate && r.what != figureP50 || len(r.gauges) == 0 {
			continue
		}
		cells := []string{r.row, r.bound()}
		for _, gauge := range cores {
			cells = append(cells, fmt.Sprintf("%.2f", r.gauges.median(gauge)))
		}
		for _, gauge := range disk {
			cell := ""
			if len(r.gauges[gauge]) > 0 {
				cell = count(r.gauges.median(gauge))
			}
			cells = append(cells, cell)
		}
		t.add(cells...)
	}
	return t
}
