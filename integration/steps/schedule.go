package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// A failed step's output is repeated at the end of the run, within these bounds.
const (
	tailLinesMax   = 20
	tailColumnsMax = 400
)

type result struct {
	step   step
	took   time.Duration
	output string
	err    error
}

// A schedule runs steps side by side, and then those that need a quiet machine.
type schedule struct {
	atOnce int
	run    func(context.Context, step, io.Writer) error
	// finished gets each result, one at a time. A step that ctx has stopped has none.
	finished func(result)
	lockFile string // makes the runs on one machine take turns for steps that run alone
}

func (c schedule) runAll(ctx context.Context, steps []step) {
	var running sync.WaitGroup
	var reporting sync.Mutex
	slots := make(chan struct{}, c.atOnce)
	one := func(s step) {
		r := c.timed(ctx, s, len(steps) == 1)
		reporting.Lock()
		defer reporting.Unlock()
		if ctx.Err() == nil {
			c.finished(r)
		}
	}
	for _, s := range steps {
		if !s.isAlone {
			slots <- struct{}{}
			running.Go(func() { one(s); <-slots })
		}
	}
	running.Wait()
	for _, s := range steps {
		if s.isAlone {
			one(s)
		}
	}
}

// timed runs a step and prints its output: at once if it is the only step, or else at its end.
func (c schedule) timed(ctx context.Context, s step, isOnly bool) result {
	if ctx.Err() != nil {
		return result{step: s, err: ctx.Err()}
	}
	lock, err := lockMachine(c.lockFile, s.isAlone)
	if err != nil {
		return result{step: s, err: err}
	}
	defer lock.Close()
	fmt.Println("==>", s.name, "begins")
	var printed bytes.Buffer
	out := io.Writer(&printed)
	if isOnly {
		out = io.MultiWriter(out, os.Stdout)
	}
	began := time.Now()
	err = c.run(ctx, s, out)
	r := result{s, time.Since(began).Round(time.Second), printed.String(), err}
	if !isOnly && ctx.Err() == nil {
		fmt.Printf("==> %s has printed:\n%s", s.name, r.output)
	}
	return r
}

func machineLockFile() string { return filepath.Join("/tmp", "chronosdb-tests.lock") }

func lockMachine(name string, isExclusive bool) (*os.File, error) {
	// Other users lock it through a read.
	file, err := os.Open(name)
	if err != nil {
		file, err = os.OpenFile(name, os.O_RDONLY|os.O_CREATE, 0o644)
	}
	if err != nil {
		return nil, err
	}
	how := syscall.LOCK_SH
	if isExclusive {
		how = syscall.LOCK_EX
	}
	if syscall.Flock(int(file.Fd()), how|syscall.LOCK_NB) == nil {
		return file, nil
	}
	fmt.Println("==> Waiting for the steps of another run, because a step needs a quiet machine.")
	return file, syscall.Flock(int(file.Fd()), how)
}

func (r result) String() string {
	if r.err != nil {
		cause := strings.ReplaceAll(r.err.Error(), "\n", "; ")
		return fmt.Sprintf("==> %s FAILED in %s: %s", r.step.name, r.took, cause)
	}
	return fmt.Sprintf("==> %s passed in %s", r.step.name, r.took)
}

var (
	serverLog  = regexp.MustCompile(`: server .*, run \d+ of \d+:$`)
	passedLine = regexp.MustCompile(`^(ok|\?|=== | *--- (PASS|SKIP))`)
)

// tail returns the end of a failed step's output, without passed tests and the servers' logs. A
// failed test prints those logs after its own message, and they can have thousands of lines.
func tail(output string) string {
	var kept []string
	logIndent := -1
	for line := range strings.SplitSeq(strings.TrimSpace(output), "\n") {
		indent := len(line) - len(strings.TrimLeft(line, " "))
		switch {
		case serverLog.MatchString(line):
			logIndent = indent
		case logIndent >= 0 && (indent > logIndent || indent == len(line)):
		default:
			logIndent = -1
			kept = append(kept, line[:min(len(line), tailColumnsMax)])
		}
	}
	kept = slices.DeleteFunc(kept, passedLine.MatchString)
	return strings.Join(kept[max(0, len(kept)-tailLinesMax):], "\n")
}
