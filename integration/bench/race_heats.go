package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// heat is one work that several racers do in turns.
type heat struct {
	name  string
	field []string // who takes part
	size  int      // of the values that it writes at full speed; 0: the disk alone is not measured
	fresh bool     // each turn has a new server
	once  bool     // one turn is enough
	// goals say, by figure, how many times as good as Kafka's default this server should be.
	goals map[string]float64
	run   func(ctx context.Context, e entrant) error // notes its figures
}

// The figures that have goals.
const (
	figureRate = "rate"
	figureCPU  = "server CPU"
	figureP50  = "p50"
)

// steadyRate is the records a second at which the way from producer to consumer is timed.
const steadyRate = 5000

// Fields of racers.
var (
	kafkaField = []string{chronosName, kafkaName, kafkaSyncName}
	natsField  = []string{chronosName, natsModes[0].name, natsModes[1].name}
	wholeField = slices.Concat(kafkaField, natsField)
	// defaultField is for work in which syncs play no part.
	defaultField = []string{chronosName, kafkaName, natsModes[0].name}
)

// heats are all rows of the race.
func (b *bench) heats() []heat {
	return slices.Concat([]heat{
		b.produceHeat(1024, 1, 2), b.produceHeat(1024, 8, 2),
		b.produceHeat(1024, 100, 2), b.produceHeat(1024, 1000, 2),
		b.produceHeat(100, 1, 1.5), b.produceHeat(100, 8, 1.5), b.produceHeat(100, 100, 1.5),
		b.consumeHeat(1024, 2), b.consumeHeat(100, 1.5),
		{name: "sync produce", field: wholeField, run: b.raceSync},
		{
			name: fmt.Sprintf("produce to consume at %d/s", steadyRate), run: b.raceSteady,
			// NATS with a sync for each does not keep up: its figure would be the length of the run.
			field: append([]string{periodicName, kafkaSyncName}, defaultField...),
			goals: map[string]float64{figureP50: 10},
		},
		{name: fmt.Sprintf("%d idle consumers", idleFetches), field: defaultField, run: b.raceIdle},
		// After the others: they leave Kafka with a hundred partitions of its own.
		b.shareHeat(readBefore), b.shareHeat(justWritten),
		{name: "new server", field: defaultField, fresh: true, run: b.raceFootprint},
	}, b.scheduleHeats())
}

func (b *bench) produceHeat(size, partitions int, goal float64) heat {
	h := heat{
		name:  fmt.Sprintf("produce %s, %s", bytesOf(size), partitionCount(partitions)),
		field: append([]string{dropArgument}, kafkaField...),
		size:  size,
		goals: map[string]float64{figureRate: goal},
	}
	if partitions == 1 { // a stream of NATS has none
		h.field, h.goals[figureCPU] = append(h.field, natsField...), 4
	}
	c := produceCase{size: size, partitions: partitions, codec: plain, schedules: true}
	h.run = func(ctx context.Context, e entrant) error {
		if e.nats != nil {
			s, err := b.natsAccept(ctx, e.server, *e.nats, "-plain", "-size", strconv.Itoa(size))
			b.noteSample("", s)
			return err
		}
		s, err := b.produceRun(ctx, e.server, c)
		b.noteLoad(s)
		return err
	}
	return h
}

func (b *bench) consumeHeat(size int, goal float64) heat {
	return heat{
		name: "consume " + bytesOf(size), field: append([]string{dropArgument}, defaultField...),
		goals: map[string]float64{figureRate: goal},
		run: func(ctx context.Context, e entrant) (err error) {
			var s sample
			switch records := b.consumeRecords(size); {
			case e.nats != nil:
				s, err = b.natsConsume(ctx, e.server, size)
			case e.name == dropArgument:
				s, err = consumeRun(ctx, e.server, cannedTopic(size), records)
			default:
				s, err = b.fillAndConsume(ctx, e.server, size)
			}
			b.noteLoad(s)
			return err
		},
	}
}

// natsConsume fills a stream, with less than the others get for it takes longer, and reads it
// twice as they do.
func (b *bench) natsConsume(ctx context.Context, t *target, size int) (sample, error) {
	const perSecond = 100_000
	var a natsAccepted
	records := strconv.Itoa(int(perSecond * b.seconds))
	u, err := b.askNats(ctx, t, &a, "fill", "-plain", "-records", records, "-size", strconv.Itoa(size))
	flushDisk()
	for pass := 0; pass < 2 && err == nil; pass++ {
		u, err = b.askNats(ctx, t, &a, "consume", "-records", records)
	}
	return sample{records: float64(a.Records), elapsed: a.Elapsed, used: u}, err
}

func (b *bench) raceSync(ctx context.Context, e entrant) error {
	if e.nats == nil {
		before, err := e.server.usage()
		err = errors.Join(err, b.noteSyncRun(ctx, e.server))
		after, afterErr := e.server.usage()
		b.noteUsage(after.minus(before))
		return errors.Join(err, afterErr)
	}
	var d natsDelivered
	_, err := b.askNats(ctx, e.server, &d, "sync", "-seconds", fmt.Sprint(b.seconds))
	b.noteTime("", figureP50, d.P50)
	b.noteTime("", "p99", d.P99)
	return err
}

func (b *bench) raceSteady(ctx context.Context, e entrant) error {
	return b.steadyRun(ctx, e, steadyRate)
}

// steadyRun times the way from producer to consumer at a rate.
func (b *bench) steadyRun(ctx context.Context, e entrant, rate int) error {
	start := startTraffic
	if e.nats != nil {
		start = b.startNatsTraffic
	}
	traffic, err := start(ctx, e.server, rate)
	if err != nil {
		return err
	}
	began := time.Now()
	before, beforeErr := harness.CPU(traffic.cmd.Process.Pid)
	warmErr := wait(ctx, b.warmUp())
	s, err := measureNow(ctx, e.server.usageFromOutside, b.length(), func() float64 { return 0 })
	to := time.Now()
	after, afterErr := harness.CPU(traffic.cmd.Process.Pid)
	m, endErr := traffic.end()
	if err = errors.Join(err, warmErr, beforeErr, afterErr, endErr); err != nil {
		return err
	}
	// The client is a process of its own, and was as busy while the run warmed up.
	cores := (after - before).Seconds() / to.Sub(began).Seconds()
	s.used.client = time.Duration(cores * float64(s.used.wall))
	late, ok := between(m.Received, to.Add(-s.elapsed), to)
	if !ok {
		return errors.New("no record was produced")
	}
	late.used = s.used
	b.noteUsage(s.used)
	b.noteLates("", late)
	return nil
}

// scheduleHeats are without Kafka, which has no schedules.
func (b *bench) scheduleHeats() []heat {
	const burst = 100_000
	pending := int(100_000 * b.seconds)
	unsynced := natsField[:2] // with a sync for each, NATS would take minutes to accept them
	return []heat{
		{name: "schedules accepted", field: natsField, fresh: true, run: b.raceAccept},
		{
			name: "lateness at " + count(latenessRate) + "/s", field: unsynced, fresh: true,
			run: func(ctx context.Context, e entrant) error {
				late, err := b.raceDue(ctx, e, b.dueAt(latenessRate, natsAcceptMin))
				b.noteTime("", figureP50, late.p50)
				b.noteTime("", "p99", late.p99)
				return err
			},
		},
		{
			name: "burst of " + count(burst), field: unsynced, fresh: true,
			run: func(ctx context.Context, e entrant) error {
				late, err := b.raceDue(ctx, e,
					dueLoad{records: burst, lead: burst * time.Second / natsAcceptMin})
				b.noteRate("", figureRate, burstRun{lates: late}.rate())
				return err
			},
		},
		{
			name: count(float64(pending)) + " pending", field: unsynced, fresh: true,
			run: func(ctx context.Context, e entrant) error { return b.racePending(ctx, e, pending) },
		},
	}
}

func (b *bench) raceAccept(ctx context.Context, e entrant) (err error) {
	var s sample
	if e.nats != nil {
		s, err = b.natsAccept(ctx, e.server, *e.nats)
	} else {
		s, err = b.produceRun(ctx, e.server, scheduleCases()[0])
	}
	// Without the CPU of a record: this server has not indexed all that it has acknowledged.
	b.noteRate("", figureRate, s.rate())
	b.noteUsage(s.used)
	return err
}

func (b *bench) raceDue(ctx context.Context, e entrant, l dueLoad) (lates, error) {
	return ahead(l, func(l dueLoad) (lates, error) {
		if e.nats != nil {
			return b.natsLateness(ctx, e.server, *e.nats, l)
		}
		return b.latenessRun(ctx, e.server, l)
	})
}
