package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	warmUp          = time.Second
	baselineDivisor = 2                // the baseline lasts 1/2 of the scenario's duration
	rampUpDivisor   = 4                // noisy clients start one by one in the first 1/4
	finishMax       = time.Minute      // timeout for clients that run to completion
	prepareMax      = time.Minute      // timeout for scenario.setup
	drainMax        = 30 * time.Second // timeout for the victim's last records
	watchEvery      = 20 * time.Millisecond
	// memoryDefaultMB is the default memory limit. The server's request and response budgets total 464
	// MiB, and it needs little other memory.
	memoryDefaultMB = 640
)

// errIdle means that a scenario generated no load and so proved nothing.
var errIdle = errors.New("the misbehaving clients did nothing; increase -for")

// scenario describes one kind of misbehaving client.
type scenario struct {
	name    string
	about   string // description for -list
	clients int    // number of concurrent clients; 0 means 1
	// setup prepares the server before the measurement, and returns the function that each client
	// runs. That function returns an error if the server responds incorrectly.
	setup func(ctx context.Context, c *noisyClients) (clientFunc, error)
	// after, if set, checks the server after the clients have stopped.
	after    func(ctx context.Context, c *noisyClients) error
	memoryMB int64 // limit of the server's resident memory; 0 means memoryDefaultMB
	files    int   // the server's file descriptor limit; 0 keeps the system's
	// steps, if set, replaces the normal run. It has no victim and prints its own timings.
	steps  func(ctx context.Context, out io.Writer, secure bool) error
	secure bool // the server requires TLS and SASL, and enforces ACLs
	strict bool // limit the victim's p99 by slowerMax alone, without victimFloor
	finish bool // wait up to finishMax for the clients to run to completion
}

// clientFunc runs noisy client number i. It must return when ctx ends.
type clientFunc func(ctx context.Context, i int) error

// trial is one run of a scenario.
type trial struct {
	scenario scenario
	duration time.Duration
	process  *harness.Process
	noisy    *noisyClients
	victim   *victim
	probe    *probe
	witness  *witness
	outcome  *outcome
}

// run runs the scenario. Cancelling ctx aborts it.
func (r scenario) run(ctx context.Context, duration time.Duration) *outcome {
	t := &trial{scenario: r, duration: duration, outcome: &outcome{strict: r.strict}}
	t.outcome.broken = t.run(ctx)
	if t.noisy != nil {
		t.outcome.summary = t.noisy.summary()
	}
	return t.outcome
}

func (t *trial) run(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "chronos-guard-")
	if err != nil {
		return fmt.Errorf("create the data directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	server, err := newTarget(dir, t.scenario.files, t.scenario.secure)
	if err != nil {
		return err
	}
	t.process, err = server.launch.Start()
	if err != nil {
		return err
	}
	defer t.process.Kill()
	if err := server.createUser(ctx); err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer end(nil)
	watching.Go(func() { end(t.watch(ctx)) }) // exits when ctx ends, or cancels ctx
	t.noisy = newNoisyClients(server)
	defer t.noisy.httpClient.CloseIdleConnections()
	t.probe = &probe{target: server}
	t.witness = &witness{dir: dir}
	t.victim, err = newVictim(ctx, server)
	if err == nil {
		defer t.victim.close()
		err = t.measure(ctx)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// withFDLimit wraps l in a shell that lowers the file descriptor limit and then execs the server.
func withFDLimit(l harness.Launch, files int) harness.Launch {
	if files > 0 {
		script := "ulimit -n " + strconv.Itoa(files) + ` && exec "$0" "$@"`
		l.Args = append([]string{"-c", script, l.Binary}, l.Args...)
		l.Binary = "/bin/sh"
	}
	return l
}

// watch returns an error if the server exits or exceeds its memory limit, and nil when ctx ends.
func (t *trial) watch(ctx context.Context) error {
	limit := t.scenario.memoryMB
	if limit == 0 {
		limit = memoryDefaultMB
	}
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.process.Exited():
			return fmt.Errorf("%w: %s", harness.ErrExited, lastLine(t.process.Logs()))
		case <-tick.C:
		}
		resident, err := harness.Resident(t.process.Pid())
		if err != nil {
			continue // The process has just exited, which the next iteration reports.
		}
		t.outcome.peakBytes.Store(max(resident, t.outcome.peakBytes.Load()))
		if resident > limit<<20 {
			return fmt.Errorf("resident memory exceeded %d MB", limit)
		}
	}
}

// measure records the latencies without and with the noisy clients, and checks the victim's
// records.
func (t *trial) measure(ctx context.Context) error {
	act, err := t.prepare(ctx)
	if err != nil {
		return fmt.Errorf("prepare the clients: %w", err)
	}
	var consuming sync.WaitGroup
	reading, stopReading := context.WithCancel(ctx)
	defer consuming.Wait()
	defer stopReading()
	consuming.Go(func() { t.victim.consume(reading) })
	baseline, loaded, clientErr := t.phases(ctx, act)
	stalls := stallsOf(t.witness.rounds, baseline)
	t.outcome.stall = longest(loaded.in(t.witness.rounds))
	t.outcome.probe = compare(t.probe.all(), baseline, loaded, stalls)
	draining, cancel := context.WithTimeout(ctx, drainMax)
	defer cancel()
	t.victim.drain(draining)
	t.outcome.victim = compare(t.victim.waits(), baseline, loaded, stalls)
	err = errors.Join(clientErr, t.victim.check())
	if t.noisy.summary() == "" {
		err = errors.Join(err, errIdle)
	}
	if t.scenario.after != nil {
		err = errors.Join(err, t.scenario.after(ctx, t.noisy))
	}
	return err
}

// prepare runs the scenario's setup. Connections that it opens may stay open until ctx ends.
func (t *trial) prepare(ctx context.Context) (clientFunc, error) {
	ctx, stop := context.WithCancel(ctx)
	late := time.AfterFunc(prepareMax, stop)
	defer late.Stop()
	return t.scenario.setup(ctx, t.noisy)
}

// phases runs the victim's producer, the probe and the witness, first alone and then with the noisy
// clients. It returns the two intervals.
func (t *trial) phases(ctx context.Context, act clientFunc) (baseline, loaded span, err error) {
	var producing sync.WaitGroup
	var witnessErr error
	ctx, stop := context.WithCancel(ctx)
	defer func() {
		stop()
		producing.Wait()
		err = errors.Join(err, witnessErr)
	}()
	producing.Go(func() { witnessErr = t.witness.run(ctx) })
	producing.Go(func() { t.victim.produce(ctx) })
	producing.Go(func() { t.probe.run(ctx) })
	pause(ctx, warmUp)
	baseline.from = time.Now()
	pause(ctx, t.duration/baselineDivisor)
	baseline.to = time.Now()
	before, err := usageOf(t.process.Pid())
	if err != nil {
		return baseline, loaded, err
	}
	loaded.from = baseline.to
	to, clientErr := t.runClients(ctx, act)
	loaded.to = to
	after, err := usageOf(t.process.Pid())
	t.outcome.cores, t.outcome.others = after.cores(before, loaded.to.Sub(loaded.from))
	return baseline, loaded, errors.Join(clientErr, err)
}

// runClients runs the noisy clients for the scenario's duration and waits until they have stopped.
// Their connections stay open until the returned time, even if they finish early. The measurement
// must end at that time, because closing all connections at once delays this process's own probe.
func (t *trial) runClients(ctx context.Context, act clientFunc) (to time.Time, err error) {
	var clients sync.WaitGroup
	duration := t.duration
	if t.scenario.finish {
		duration = max(duration, finishMax)
	}
	minEnd := time.Now().Add(t.duration)
	ctx, stop := context.WithTimeout(ctx, duration)
	defer stop()
	errs := make([]error, max(1, t.scenario.clients))
	for i := range errs {
		arrival := t.duration / rampUpDivisor * time.Duration(i) / time.Duration(len(errs))
		clients.Go(func() { // ends with ctx
			pause(ctx, arrival)
			if err := act(ctx, i); err != nil && ctx.Err() == nil {
				errs[i] = fmt.Errorf("client %d: %w", i, err)
			}
		})
	}
	if t.scenario.finish {
		clients.Wait()
	}
	pause(ctx, time.Until(minEnd))
	to = time.Now()
	stop()
	clients.Wait()
	return to, errors.Join(errs...)
}

// lastLine returns the last non-empty line of text.
func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}
