package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/chronosdb/chronosdb/integration/bench/volume"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// dropArgument, as the first argument, makes this program run the drop server.
const dropArgument = "drop"

// roles are the helper processes that this program can act as, selected by its first argument.
var roles = map[string]func(args []string) error{
	dropArgument: dropMain, timerArgument: timerMain, trafficArgument: trafficMain,
	volume.Argument: volume.Serve,
}

// bench holds the state of one invocation of the benchmark.
type bench struct {
	options
	out    io.Writer
	home   string           // the working directory on the local disk; a row may point dir elsewhere
	values map[int][][]byte // cached record values, by size
	kafka  string           // Kafka's class path; empty until the jars are fetched
	// kafkaTools is the class path of Kafka's command-line tools, once they are fetched.
	kafkaTools string
	// drivers has the command lines of the drivers in other programs, once they are prepared.
	drivers map[string][]string
	// longestLoad has the duration of the longest timedLoad of the current row, by binary.
	longestLoad map[string]time.Duration

	shared   map[string]*target // servers that keep running between runs, by name
	store    *slowStore         // of the current run, in the tier rows
	rowName  string             // of the current run
	metrics  []metric           // recorded by the current run
	stolen   float64            // the share of the CPUs that the host withheld during the current run
	report   report
	profiles int // the number of profiles recorded so far
}

func newBench() *bench {
	return &bench{
		out: os.Stdout, values: map[int][][]byte{}, shared: map[string]*target{},
		drivers: map[string][]string{}, longestLoad: map[string]time.Duration{},
	}
}

func main() {
	if len(os.Args) > 1 && roles[os.Args[1]] != nil {
		if err := roles[os.Args[1]](os.Args[2:]); err != nil {
			fmt.Fprintf(os.Stderr, "bench %s: %v\n", os.Args[1], err)
			os.Exit(1)
		}
		return
	}
	if err := run(); err != nil {
		fmt.Fprintf(os.Stderr, "bench: %v\n", err)
		os.Exit(1)
	}
}

func run() error {
	b := newBench()
	if err := b.parse(os.Args[1:]); err != nil {
		return err
	}
	rows, err := selectRows(b.rows(), b.only)
	switch {
	case err != nil:
		return err
	case b.list:
		fmt.Fprintln(b.out, rowNames(rows))
		return nil
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	b.dir, err = os.MkdirTemp(b.dir, "chronos-bench-")
	if err != nil {
		return fmt.Errorf("create the working directory: %w", err)
	}
	b.home = b.dir

	began := time.Now()
	fmt.Fprintf(b.out, "chronos bench, %s, %s, %s, %d CPUs, %d runs of %g s each\n",
		began.UTC().Format("2006-01-02 15:04 MST"), runtime.Version(), cpuModel(), runtime.NumCPU(),
		b.runs, b.seconds)
	if err = b.prepareBinaries(); err == nil {
		err = errors.Join(b.runRows(ctx, rows), b.printReport(), b.writeCurve())
		fmt.Fprintf(b.out, "\nThe benchmark took %s.\n", time.Since(began).Round(time.Second))
	}
	return errors.Join(err, os.RemoveAll(b.dir), harness.RemoveBinary())
}

// cpuModel returns the CPU's model name, or the architecture if /proc is unavailable.
func cpuModel() string {
	raw, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return runtime.GOARCH
	}
	_, model, _ := strings.Cut(string(raw), "model name")
	model, _, _ = strings.Cut(model, "\n")
	return strings.Trim(model, "\t: ")
}

// length returns the duration of one run.
func (b *bench) length() time.Duration {
	return time.Duration(b.seconds * float64(time.Second))
}

// warmUp returns the duration of the warm-up before a run.
func (b *bench) warmUp() time.Duration { return b.length() / 4 }

// settleTime returns how long to leave a server idle before reading its memory usage.
func (b *bench) settleTime() time.Duration {
	if b.quick {
		return 2 * time.Second
	}
	return 5 * time.Second
}
