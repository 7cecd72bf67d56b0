package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

// The names of those who race, but for chronos and NATS.
const (
	periodicName  = "chronos periodic"
	kafkaName     = "Kafka default"
	kafkaSyncName = "Kafka flush"
)

// racer is a server in one configuration.
type racer struct {
	name  string
	syncs bool      // before it acknowledges
	warms bool      // it compiles as it runs, so each heat gives it a turn that does not count
	nats  *natsMode // nil: it speaks Kafka's protocol
	start func(b *bench) (*target, error)
}

// racers are in the order in which they are shown.
var racers = []racer{
	{name: chronosName, syncs: true, start: func(b *bench) (*target, error) {
		return b.startChronos()
	}},
	{name: kafkaName, warms: true, start: func(b *bench) (*target, error) {
		return b.startKafka(kafkaName, "")
	}},
	{name: kafkaSyncName, syncs: true, warms: true, start: func(b *bench) (*target, error) {
		return b.startKafka(kafkaSyncName, kafkaSync)
	}},
	natsRacer(natsModes[0]),
	natsRacer(natsModes[1]),
	{name: dropArgument, start: func(*bench) (*target, error) { return startDrop() }},
	{name: periodicName, start: func(b *bench) (*target, error) {
		return b.startChronos("--fsync-mode", "periodic")
	}},
}

func natsRacer(m natsMode) racer {
	return racer{
		name: m.name, syncs: m.sync == "always", nats: &m,
		start: func(b *bench) (*target, error) { return b.startNats(m) },
	}
}

// racersOf returns those of a field, each once.
func racersOf(all []racer, field []string) []racer {
	return slices.DeleteFunc(slices.Clone(all), func(who racer) bool {
		return !slices.Contains(field, who.name)
	})
}

// label names a racer with what its acknowledgement is worth.
func (r racer) label() string {
	if r.syncs {
		return r.name + " (synced)"
	}
	return r.name + " (not synced)"
}

// entrant is a racer whose server runs.
type entrant struct {
	racer
	server *target
}

// race is one comparison with the peers. It owns their servers, which stay from heat to heat: Java
// is fast only after a while.
type race struct {
	*bench
	racers  []racer
	servers map[string]*target // by racer
	results results
}

// runRace runs the chosen heats and prints their results, also those before a failure.
func (b *bench) runRace(ctx context.Context) error {
	heats, err := chooseHeats(b.heats(), b.only)
	if err != nil {
		return err
	}
	r := &race{bench: b, racers: racers, servers: map[string]*target{}}
	for _, h := range heats {
		fmt.Fprintln(os.Stderr, h.name)
		if err = r.runHeat(ctx, h); err != nil {
			err = fmt.Errorf("%s: %w", h.name, err)
			break
		}
	}
	err = errors.Join(err, r.endServers())
	for _, t := range r.results.tables() {
		b.print(t)
	}
	if b.plot == "" {
		return err
	}
	return errors.Join(err, os.WriteFile(b.plot, r.results.plot(), 0o644))
}

// endServers ends those that stay from heat to heat.
func (r *race) endServers() (err error) {
	for _, t := range r.servers {
		err = errors.Join(err, killAndRemove(t))
	}
	clear(r.servers)
	return err
}

// chooseHeats returns those that have a text in their names, or one of several with | between them.
func chooseHeats(all []heat, part string) (chosen []heat, err error) {
	for _, h := range all {
		has := func(text string) bool { return strings.Contains(strings.ToLower(h.name), text) }
		if slices.ContainsFunc(strings.Split(strings.ToLower(part), "|"), has) {
			chosen = append(chosen, h)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("no row has %q in its name; there are:%s", part, namesOf(all))
	}
	return chosen, nil
}

// namesOf lists heats, each on a new line.
func namesOf(heats []heat) string {
	var names strings.Builder
	for _, h := range heats {
		names.WriteString("\n  " + h.name)
	}
	return names.String()
}

// runHeat gives everybody the same number of turns, in an order that is reversed each time.
func (r *race) runHeat(ctx context.Context, h heat) error {
	field := slices.DeleteFunc(racersOf(r.racers, h.field), func(who racer) bool {
		return who.nats != nil && !r.schedules.nats
	})
	r.results.standstills = append(r.results.standstills, standstill(r.warmUp()))
	for _, who := range field {
		if !who.warms || h.fresh {
			continue
		}
		if _, err := r.runTurn(ctx, h, who); err != nil {
			return fmt.Errorf("%s, warming up: %w", who.name, err)
		}
	}
	for turn := 1; turn <= r.runs && (turn == 1 || !h.once); turn++ {
		if h.size > 0 {
			gauges, err := r.diskGauges(h.size)
			if err != nil {
				return err
			}
			r.results.add(h, chronosName, gauges)
		}
		for _, who := range field {
			figures, err := r.runTurn(ctx, h, who)
			if err != nil {
				return fmt.Errorf("%s, turn %d: %w", who.name, turn, err)
			}
			r.results.add(h, who.name, figures)
		}
		slices.Reverse(field)
	}
	return nil
}

// runTurn lets one racer do the work of a heat once.
func (r *race) runTurn(ctx context.Context, h heat, who racer) (figures []figure, err error) {
	if !h.fresh && r.servers[who.name] == nil {
		t, err := who.start(r.bench)
		if err != nil {
			return nil, err
		}
		r.servers[who.name] = t
	}
	quiet, err := awaitQuiet(ctx, 4*r.length())
	if err != nil {
		return nil, err
	}
	if r.results.runs++; !quiet {
		r.results.disturbed++
	}
	e := entrant{who, r.servers[who.name]}
	if h.fresh {
		if e.server, err = who.start(r.bench); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, killAndRemove(e.server)) }()
	}
	r.figures = &figures
	err = h.run(ctx, e)
	return figures, err
}
