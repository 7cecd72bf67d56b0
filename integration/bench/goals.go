package main

import (
	"cmp"
	"fmt"
	"slices"
)

// The gauges: figures of this server's runs that say what bounded them, and are compared with
// nobody's.
const (
	gaugeSyncs     = "fdatasyncs/s"
	gaugeServer    = "server's cores"
	gaugeClient    = "client's cores"
	gaugeIdle      = "idle cores"
	gaugeWritten   = "written, MB/s"
	gaugeDisk      = "disk alone, new blocks"
	gaugeDiskAgain = "blocks written before"
	gaugeDiskRate  = "values a second that the disk alone takes"
)

// reach is the share of a bound from which on a row counts as held by it. No goal lies above it.
const reach = 0.9

// diskGauges measures what the disk alone takes just now, also in values of a size.
func (b *bench) diskGauges(size int) ([]metric, error) {
	flushDisk()
	fresh, again, err := b.diskAlone()
	return []metric{
		{gaugeDisk, fresh / 1e6, unitGauge},
		{gaugeDiskAgain, again / 1e6, unitGauge},
		{gaugeDiskRate, fresh / float64(size), unitGauge},
	}, err
}

// bound names what held this server back.
func (r *result) bound() string {
	const idleCoresMin = 0.3
	ours, drop := r.turns.median(chronosName), r.turns.median(dropName)
	// Each value needs new blocks once; the journal writes over old ones.
	fresh, again := r.gauges.median(gaugeDiskRate), r.gauges.median(gaugeDiskAgain)
	switch {
	case drop > 0 && ours >= reach*drop:
		return "the client"
	case fresh > 0 && ours >= reach*fresh, again > 0 && r.gauges.median(gaugeWritten) >= reach*again:
		return "the disk"
	case r.gauges.median(gaugeIdle) >= idleCoresMin:
		return "waits: cores are idle"
	case r.gauges.median(gaugeClient) > r.gauges.median(gaugeServer):
		return "CPU, most of it the client's"
	}
	return "CPU, most of it the server's"
}

// goal returns the value that this server should reach, and where it comes from: a multiple of
// Kafka's, unless that is more than the machine allows.
func (r *result) kafkaGoal(factor float64) (value float64, from string) {
	const syncAllowance = 0.0002 // seconds
	times := func(v, factor float64) float64 {
		if r.unit == unitRate {
			return v * factor
		}
		return v / factor
	}
	value, from = times(r.turns.median(kafkaName), factor), fmt.Sprintf("%g x Kafka", factor)
	limit := func(v float64, name string) {
		if v > 0 && r.better(value, v) > 1 {
			value, from = v, name
		}
	}
	limit(times(r.turns.median(dropName), reach), fmt.Sprintf("%g x drop", reach))
	if r.metric == metricRate {
		limit(reach*r.gauges.median(gaugeDiskRate), fmt.Sprintf("%g x the disk", reach))
	}
	if periodic := r.turns.median(periodicName); periodic > 0 {
		limit(periodic+syncAllowance, "periodic + 0.2 ms")
	}
	return value, from
}

// goal is a threshold for one metric of the binary under test: a minimum for a rate, and a maximum
// for any other unit.
type goal struct {
	metric string
	value  float64
	// If server is set, the threshold is value times that server's median. If row is also set, the
	// median is taken from that row.
	server, row string
	capped      bool // the threshold is computed by kafkaGoal
	worst       bool // the highest value of all runs is checked instead of the median
}

func absolute(metric string, value float64) goal { return goal{metric: metric, value: value} }

func inEveryRun(metric string, limit float64) goal {
	return goal{metric: metric, value: limit, worst: true}
}

func relative(metric string, factor float64, server string) goal {
	return goal{metric: metric, value: factor, server: server}
}

func rateOfRow(factor float64, row string) goal {
	return goal{metric: metricRate, value: factor, server: chronosName, row: row}
}

func beatsKafka(metric string, factor float64) goal {
	return goal{metric: metric, value: factor, server: kafkaName, capped: true}
}

// checkGoal returns the line of the goal table for one goal of a result.
func (rs *report) checkGoal(r *result, g goal) []string {
	ours, threshold, basis := r.turns.median(chronosName), g.value, "median"
	if g.worst {
		ours, basis = slices.Max(r.turns[chronosName]), "worst run"
	}
	if g.server != "" {
		basis = fmt.Sprintf("%g x %s", g.value, cmp.Or(g.row, g.server))
		base := rs.find(cmp.Or(g.row, r.row), g.metric)
		if base == nil || len(base.turns[g.server]) == 0 {
			return []string{r.name(), r.unit.format(ours), basis, "", "not measured"}
		}
		threshold *= base.turns.median(g.server)
	}
	if g.capped {
		threshold, basis = r.kafkaGoal(g.value)
	}
	verdict := "met"
	if ours != threshold && (ours < threshold) == (r.unit == unitRate) {
		verdict = "MISSED"
	}
	return []string{r.name(), r.unit.format(ours), basis, r.unit.format(threshold), verdict}
}
