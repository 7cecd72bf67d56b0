package main

import "fmt"

// The gauges: figures of this server's runs that say what bounded them, and are compared with
// nobody's.
const (
	gaugeRow       = "gauge" // in place of a figure's row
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

func (b *bench) noteGauge(what string, value float64) {
	b.noteFigure(figure{row: gaugeRow, what: what, value: value})
}

// noteLoad notes a run at full speed, and what it took of the machine.
func (b *bench) noteLoad(s sample) {
	b.noteSample("", s)
	b.noteUsage(s.used)
}

func (b *bench) noteUsage(u usage) {
	seconds := u.wall.Seconds()
	b.noteGauge(gaugeServer, u.cpu.Seconds()/seconds)
	b.noteGauge(gaugeClient, u.client.Seconds()/seconds)
	b.noteGauge(gaugeIdle, u.idle.Seconds()/seconds)
	b.noteGauge(gaugeWritten, float64(u.written)/1e6/seconds)
}

// diskGauges measures what the disk alone takes just now, also in values of a size.
func (b *bench) diskGauges(size int) ([]figure, error) {
	flushDisk()
	fresh, again, err := b.diskAlone()
	return []figure{
		{row: gaugeRow, what: gaugeDisk, value: fresh / 1e6},
		{row: gaugeRow, what: gaugeDiskAgain, value: again / 1e6},
		{row: gaugeRow, what: gaugeDiskRate, value: fresh / float64(size)},
	}, err
}

// bound names what held this server back.
func (r *result) bound() string {
	const idleCoresMin = 0.3
	ours, drop := r.turns.median(chronosName), r.turns.median(dropArgument)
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
func (r *result) goal() (value float64, from string) {
	const syncAllowance = 0.0002 // seconds
	times := func(v, factor float64) float64 {
		if r.more {
			return v * factor
		}
		return v / factor
	}
	value, from = times(r.turns.median(kafkaName), r.factor), fmt.Sprintf("%g x Kafka", r.factor)
	limit := func(v float64, name string) {
		if v > 0 && r.better(value, v) > 1 {
			value, from = v, name
		}
	}
	limit(times(r.turns.median(dropArgument), reach), fmt.Sprintf("%g x drop", reach))
	if r.what == figureRate {
		limit(reach*r.gauges.median(gaugeDiskRate), fmt.Sprintf("%g x the disk", reach))
	}
	if periodic := r.turns.median(periodicName); periodic > 0 {
		limit(periodic+syncAllowance, "periodic + 0.2 ms")
	}
	return value, from
}
