package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/integration/harness"
)

const (
	warmUp     = time.Second
	quietPart  = 2                // the victim is measured in peace for that part of a row's time
	arrivePart = 4                // clumsy clients come one by one in that part of it, not all at once
	finishMax  = time.Minute      // for clients that come to an end by themselves
	prepareMax = time.Minute      // for what clumsy clients do before they are clumsy
	settleMax  = 30 * time.Second // for the victim's records that are still on their way at the end
	watchEvery = 20 * time.Millisecond
	// memoryDefaultMB is the bound of most rows: what the server allows requests and answers in
	// flight together is 464 MiB, and the rest of it needs little.
	memoryDefaultMB = 640
)

// errIdle says that a row has shown nothing.
var errIdle = errors.New("the clumsy clients did nothing; give them more time by -for")

// row is one kind of clumsy or greedy client.
type row struct {
	name    string
	does    string // a sentence
	clients int    // how many there are of it; 0 is one
	// client does what must be there before anybody is measured, and returns what each of the clients
	// does then. An error of theirs says that the server answered as it must not.
	client func(ctx context.Context, c *crowd) (each, error)
	// after, where it is set, looks at the server when the clients have gone.
	after    func(ctx context.Context, c *crowd) error
	memoryMB int64 // bound on the server's resident memory; 0 is memoryDefaultMB
	files    int   // limit of file handles for the server; 0 leaves the system's
	// steps, where it is set, is all that the row does: it has no victim, and prints times of its own.
	steps  func(ctx context.Context, out io.Writer) error
	strict bool // the victim's p99 may rise by slowerMax, however far below victimFloor it is
	finish bool // the clients come to an end by themselves; wait for it, for finishMax at most
}

// each is what one client of a row does, until the context ends or before.
type each func(ctx context.Context, i int) error

// trial is one run of a row.
type trial struct {
	row     row
	lasts   time.Duration
	process *harness.Process
	crowd   *crowd
	victim  *victim
	fresh   *newcomer
	outcome *outcome
}

// run runs the row. The context's end ends it early.
func (r row) run(ctx context.Context, lasts time.Duration) *outcome {
	t := &trial{row: r, lasts: lasts, outcome: &outcome{strict: r.strict}}
	t.outcome.broken = t.run(ctx)
	if t.crowd != nil {
		t.outcome.did = t.crowd.did()
	}
	return t.outcome
}

func (t *trial) run(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "chronos-guard-")
	if err != nil {
		return fmt.Errorf("make a folder for the data: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	launch, addr, err := harness.ServeLaunch(filepath.Join(dir, "data"), "--log-level", "warn",
		"--log-format", "console")
	if err != nil {
		return err
	}
	if t.process, err = limited(launch, t.row.files).Start(); err != nil {
		return err
	}
	defer t.process.Kill()
	ctx, end := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer end(nil)
	watching.Go(func() { end(t.watch(ctx)) }) // ends with ctx, or ends it
	t.crowd = newCrowd(addr, launch.HTTPAddr)
	defer t.crowd.browser.CloseIdleConnections()
	t.fresh = &newcomer{addr: addr}
	if t.victim, err = newVictim(ctx, addr); err == nil {
		defer t.victim.close()
		err = t.measure(ctx)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// limited lowers the limit of file handles by way of a shell, which the server then replaces.
func limited(l harness.Launch, files int) harness.Launch {
	if files > 0 {
		script := "ulimit -n " + strconv.Itoa(files) + ` && exec "$0" "$@"`
		l.Args = append([]string{"-c", script, l.Binary}, l.Args...)
		l.Binary = "/bin/sh"
	}
	return l
}

// watch returns why the row must end: the server has ended, or takes too much memory. It returns
// nil when the row is over.
func (t *trial) watch(ctx context.Context) error {
	most := t.row.memoryMB
	if most == 0 {
		most = memoryDefaultMB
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
			continue // It has just ended, which the next round sees.
		}
		t.outcome.peakBytes.Store(max(resident, t.outcome.peakBytes.Load()))
		if resident > most<<20 {
			return fmt.Errorf("resident memory passed %d MB", most)
		}
	}
}

// measure puts the victim to work, in peace and then beside the clumsy clients, and judges it.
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
	quiet, hurt, wrong := t.phases(ctx, act)
	t.outcome.newcomer = compare(t.fresh.all(), quiet, hurt)
	settling, cancel := context.WithTimeout(ctx, settleMax)
	defer cancel()
	t.victim.settle(settling)
	t.outcome.victim = compare(t.victim.waits(), quiet, hurt)
	err = errors.Join(wrong, t.victim.judge())
	if t.crowd.did() == "" {
		err = errors.Join(err, errIdle)
	}
	if t.row.after != nil {
		err = errors.Join(err, t.row.after(ctx, t.crowd))
	}
	return err
}

// prepare does what the row's clients need. Connections that it makes may be held until ctx ends.
func (t *trial) prepare(ctx context.Context) (each, error) {
	ctx, stop := context.WithCancel(ctx)
	late := time.AfterFunc(prepareMax, stop)
	defer late.Stop()
	return t.row.client(ctx, t.crowd)
}

// phases has the victim produce and new clients come, alone and then beside the clumsy clients.
func (t *trial) phases(ctx context.Context, act each) (quiet, hurt span, err error) {
	var producing sync.WaitGroup
	ctx, stop := context.WithCancel(ctx)
	defer producing.Wait()
	defer stop()
	producing.Go(func() { t.victim.produce(ctx) })
	producing.Go(func() { t.fresh.come(ctx) })
	pause(ctx, warmUp)
	quiet.from = time.Now()
	pause(ctx, t.lasts/quietPart)
	quiet.to = time.Now()
	before, err := usageOf(t.process.Pid())
	if err != nil {
		return quiet, hurt, err
	}
	hurt.from = quiet.to
	to, wrong := t.hurt(ctx, act)
	hurt.to = to
	after, err := usageOf(t.process.Pid())
	t.outcome.cores, t.outcome.others = after.cores(before, hurt.to.Sub(hurt.from))
	return quiet, hurt, errors.Join(wrong, err)
}

// hurt lets the clumsy clients loose for the time of the row, and waits until they are gone. What
// they hold open is held until the time that it returns, also when they have nothing more to do:
// then this program closes it all at once, and keeps its own new clients waiting.
func (t *trial) hurt(ctx context.Context, act each) (to time.Time, err error) {
	var clients sync.WaitGroup
	lasts := t.lasts
	if t.row.finish {
		lasts = max(lasts, finishMax)
	}
	least := time.Now().Add(t.lasts)
	ctx, stop := context.WithTimeout(ctx, lasts)
	defer stop()
	errs := make([]error, max(1, t.row.clients))
	for i := range errs {
		arrival := t.lasts / arrivePart * time.Duration(i) / time.Duration(len(errs))
		clients.Go(func() { // ends with ctx
			pause(ctx, arrival)
			if err := act(ctx, i); err != nil && ctx.Err() == nil {
				errs[i] = fmt.Errorf("client %d: %w", i, err)
			}
		})
	}
	if t.row.finish {
		clients.Wait()
	}
	pause(ctx, time.Until(least))
	to = time.Now()
	stop()
	clients.Wait()
	return to, errors.Join(errs...)
}

// lastLine returns the last line of a text that ends with a new line.
func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}
