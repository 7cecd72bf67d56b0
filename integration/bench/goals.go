package main

import (
	"cmp"
	"fmt"
	"slices"
)

// The names of the gauges. A gauge is a resource measurement that helps to find the bottleneck of
// the binary under test. Gauges are not compared between servers.
const (
	gaugeSyncs         = "fdatasyncs/s"
	gaugeServer        = "server's cores"
	gaugeClient        = "client's cores"
	gaugeIdle          = "idle cores"
	gaugeWritten       = "written, MB/s"
	gaugeDisk          = "disk alone, new blocks"
	gaugeDiskOverwrite = "blocks written before"
	gaugeDiskRate      = "disk alone, values/s"
)

// saturation is the fraction of a machine limit at which that limit counts as the bottleneck.
// kafkaGoal never asks for more.
const saturation = 0.9

// diskGauges measures the current throughput of the bare disk, in MB/s and in values of the given
// size.
func (b *bench) diskGauges(size int) ([]metric, error) {
	flushDisk()
	fresh, overwrite, err := b.measureDisk()
	return []metric{
		{gaugeDisk, fresh / 1e6, unitGauge},
		{gaugeDiskOverwrite, overwrite / 1e6, unitGauge},
		{gaugeDiskRate, fresh / float64(size), unitGauge},
	}, err
}

// bottleneck names the resource that limited the binary under test.
func (r *result) bottleneck() string {
	const idleCoresMin = 0.3
	ours, drop := r.values.median(chronosName), r.values.median(dropName)
	// Each value is written to new blocks once, whereas the commit journal overwrites existing blocks.
	fresh, overwrite := r.gauges.median(gaugeDiskRate), r.gauges.median(gaugeDiskOverwrite)
	switch {
	case drop > 0 && ours >= saturation*drop:
		return "the client"
	case fresh > 0 && ours >= saturation*fresh,
		overwrite > 0 && r.gauges.median(gaugeWritten) >= saturation*overwrite:
		return "the disk"
	case r.gauges.median(gaugeIdle) >= idleCoresMin:
		return "waits: cores are idle"
	case r.gauges.median(gaugeClient) > r.gauges.median(gaugeServer):
		return "CPU, most of it the client's"
	}
	return "CPU, most of it the server's"
}

// kafkaGoal returns a threshold that is factor times as good as Kafka's result, and a description
// of it. The threshold is relaxed if the drop server, the bare disk or the periodic fsync mode
// shows that the machine cannot reach it.
func (r *result) kafkaGoal(factor float64) (value float64, from string) {
	const syncAllowance = 0.0002 // seconds
	times := func(v, factor float64) float64 {
		if r.unit == unitRate {
			return v * factor
		}
		return v / factor
	}
	value, from = times(r.values.median(kafkaName), factor), fmt.Sprintf("%g x Kafka", factor)
	limit := func(v float64, name string) {
		if v > 0 && r.better(value, v) > 1 {
			value, from = v, name
		}
	}
	limit(times(r.values.median(dropName), saturation), fmt.Sprintf("%g x drop", saturation))
	if r.metric == metricRate {
		limit(saturation*r.gauges.median(gaugeDiskRate), fmt.Sprintf("%g x the disk", saturation))
	}
	if periodic := r.values.median(periodicName); periodic > 0 {
		limit(periodic+syncAllowance, "periodic + 0.2 ms")
	}
	return value, from
}

// goal is a threshold for one metric of the binary under test: a minimum if a higher value is
// better, and otherwise a maximum.
type goal struct {
	metric string
	value  float64
	// If server is set, the threshold is value times that server's median. If row is also set, the
	// median is taken from that row.
	server, row string
	floor       float64 // the lowest threshold that a server's median can give
	capped      bool    // the threshold is computed by kafkaGoal
	worst       bool    // the highest value of all runs is checked instead of the median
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
	ours, threshold, basis := r.values.median(chronosName), g.value, "median"
	ratio := "" // of the two medians
	if g.worst {
		ours, basis = slices.Max(r.values[chronosName]), "worst run"
	}
	if g.server != "" {
		basis = fmt.Sprintf("%g x %s", g.value, cmp.Or(g.row, g.server))
		base := rs.find(cmp.Or(g.row, r.row), g.metric)
		if base == nil || len(base.values[g.server]) == 0 {
			return []string{r.name(), r.unit.format(ours), basis, "", "not measured", ""}
		}
		ratio = fmt.Sprintf("%.2f", quotient(ours, base.values.median(g.server)))
		threshold *= base.values.median(g.server)
		if threshold < g.floor {
			threshold, basis = g.floor, "the floor of "+basis
		}
	}
	if g.capped {
		threshold, basis = r.kafkaGoal(g.value)
	}
	verdict := "met"
	if ours != threshold && (ours < threshold) == r.unit.isHigherBetter() {
		verdict = "MISSED"
	}
	return []string{r.name(), r.unit.format(ours), basis, r.unit.format(threshold), verdict, ratio}
}
