package main

import (
	"fmt"
	"math"
	"os"
	"slices"
)

// series maps the name of a server or gauge to its values in all runs.
type series map[string][]float64

// median returns the median for a name, or 0 if the name has no values.
func (s series) median(of string) float64 {
	if len(s[of]) == 0 {
		return 0
	}
	return median(s[of])
}

// result holds the values of one metric of a row, over all servers and runs.
type result struct {
	row, metric string
	unit        unit
	values      series // by server
	goals       []goal // all goals of the row
	gauges      series // the row's gauges, by name
}

func (r *result) name() string { return r.row + ": " + r.metric }

// better returns how many times as good one value is as another.
func (r *result) better(one, other float64) float64 {
	switch {
	case one == other:
		return 1
	case r.unit.isHigherBetter():
		return one / other
	}
	return other / one
}

// advantage returns how many times as good the median of chronos is as that of another server. It
// returns false if either is missing, or if the median of chronos is 0, so that a CPU time below
// the clock's resolution never counts in favor of chronos.
func (r *result) advantage(server string) (float64, bool) {
	ours, theirs := r.values.median(chronosName), r.values.median(server)
	return r.better(ours, theirs), server != chronosName && ours > 0 && len(r.values[server]) > 0
}

// cell formats a server's median, the range of its runs, and the advantage of chronos.
func (r *result) cell(server string) string {
	values, middle := r.values[server], r.values.median(server)
	if len(values) == 0 {
		return ""
	}
	text := r.unit.format(middle)
	if middle > 0 {
		text += fmt.Sprintf(" (-%.0f +%.0f %%)", 100*(1-slices.Min(values)/middle),
			100*(slices.Max(values)/middle-1))
	}
	if lead, ok := r.advantage(server); ok {
		text += " " + formatFactor(lead)
	}
	return text
}

// formatFactor formats a ratio with about three significant digits.
func formatFactor(v float64) string {
	return fmt.Sprintf("x%.*f", 2-int(math.Log10(min(max(v, 1), 100))), v)
}

// report collects everything that the benchmark measured.
type report struct {
	all       []*result
	gauges    map[string]series // by row
	discarded []string          // one line for each row that failed or was skipped
	stalls    []float64         // the stallFraction before each row
	stolen    [][]string        // for each row, its name and the steal time of its runs
	warmUps   [][]string        // the lines of the warmUpTable
	runs      int
	disturbed int // runs that started while the machine was busy
}

// find returns the result of a metric in a row, or nil.
func (rs *report) find(row, metric string) *result {
	for _, r := range rs.all {
		if r.row == row && r.metric == metric {
			return r
		}
	}
	return nil
}

// discard removes the results of a row that did not complete.
func (rs *report) discard(row row, reason string) {
	rs.all = slices.DeleteFunc(rs.all, func(r *result) bool { return r.row == row.name })
	rs.discarded = append(rs.discarded, row.name+": "+reason)
}

// add stores the metrics of one run. It keeps gauges only for the binary under test.
func (rs *report) add(row row, server string, metrics []metric) {
	if rs.gauges == nil {
		rs.gauges = map[string]series{}
	}
	if rs.gauges[row.name] == nil {
		rs.gauges[row.name] = series{}
	}
	gauges := rs.gauges[row.name]
	for _, m := range metrics {
		if m.unit == unitGauge {
			if server == chronosName {
				gauges[m.name] = append(gauges[m.name], m.value)
			}
			continue
		}
		r := rs.find(row.name, m.name)
		if r == nil {
			r = &result{row.name, m.name, m.unit, series{}, row.goals, gauges}
			rs.all = append(rs.all, r)
		}
		r.values[server] = append(r.values[server], m.value)
	}
}

// printReport prints the tables that are not empty, and writes the plot if -plot is set.
func (b *bench) printReport() error {
	rs := &b.report
	for _, t := range []*table{
		rs.goalTable(), rs.bottleneckTable(), rs.metricTable(), rs.verdictTable(), rs.stealTable(),
		rs.warmUpTable(), rs.scalingTable(),
	} {
		if len(t.rows) > 1 {
			b.print(t)
		}
	}
	for _, line := range rs.discarded {
		fmt.Fprintf(b.out, "\n%s\n", line)
	}
	if b.plot == "" {
		return nil
	}
	return os.WriteFile(b.plot, rs.plot(), 0o644)
}

// metricTable has a line for each result and a column for each server that ran.
func (rs *report) metricTable() *table {
	t := newTable("All figures", "row")
	for _, r := range rs.all {
		t.add(r.name())
	}
	t.note("Each cell has the median, the lowest and highest run relative to it, and how many times " +
		"as good chronos is; below x1 it is behind. Server CPU is per record, or a share of one core.")
	for _, s := range servers {
		if !slices.ContainsFunc(rs.all, func(r *result) bool { return len(r.values[s.name]) > 0 }) {
			continue
		}
		t.rows[0] = append(t.rows[0], s.label())
		for i, r := range rs.all {
			t.rows[i+1] = append(t.rows[i+1], r.cell(s.name))
		}
	}
	if len(rs.stalls) > 0 {
		t.note("Threads spinning before each row were stalled for %.0f %% of the time (at most %.0f %%)"+
			"; more than a few percent means CPU throttling, which inflates p99. The machine was busy "+
			"before %d of %d runs.", 100*median(rs.stalls), 100*slices.Max(rs.stalls), rs.disturbed, rs.runs)
	}
	return t
}

func (rs *report) stealTable() *table {
	t := newTable("Steal time", "row", "share of the CPUs that the host withheld, in each run")
	t.rows = append(t.rows, rs.stolen...)
	return t
}

func (rs *report) goalTable() *table {
	t := newTable("Goals", "row", "chronos", "goal", "threshold", "", "ratio")
	for _, r := range rs.all {
		for _, g := range r.goals {
			if g.metric == r.metric {
				t.add(rs.checkGoal(r, g)...)
			}
		}
	}
	return t
}

func (rs *report) bottleneckTable() *table {
	cores := []string{gaugeServer, gaugeClient, gaugeIdle}
	disk := []string{gaugeWritten, gaugeDisk, gaugeDiskOverwrite, gaugeSyncs}
	t := newTable("What bounded chronos", slices.Concat([]string{"row", "bound"}, cores, disk)...)
	for _, r := range rs.all {
		if r.metric != metricRate && r.metric != metricP50 || len(r.gauges) == 0 {
			continue
		}
		cells := []string{r.row, r.bottleneck()}
		for _, gauge := range cores {
			cells = append(cells, fmt.Sprintf("%.2f", r.gauges.median(gauge)))
		}
		for _, gauge := range disk {
			cell := ""
			if len(r.gauges[gauge]) > 0 {
				cell = formatCount(r.gauges.median(gauge))
			}
			cells = append(cells, cell)
		}
		t.add(cells...)
	}
	return t
}
