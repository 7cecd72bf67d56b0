package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

func main() {
	span := flag.Duration("for", 10*time.Minute, "how long to run")
	only := flag.String("only", "",
		"run only tests whose directory and name contain this text, as in 'simulation TestSchedules'")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *span, *only); err != nil {
		fmt.Fprintln(os.Stderr, "reseed:", err)
		os.Exit(1)
	}
}

// run runs the selected tests with fresh seeds, and prints the number of seeds per test.
func run(ctx context.Context, span time.Duration, only string) error {
	found, unseeded, err := find(".")
	if err != nil {
		return err
	}
	for _, test := range unseeded {
		fmt.Printf("skipping %s: it is random without a seed\n", test)
	}
	var tests []*trial
	for _, test := range found {
		if strings.Contains(test.String(), only) {
			tests = append(tests, &trial{seeded: test})
		}
	}
	if len(tests) == 0 {
		return fmt.Errorf("no test that takes a seed has %q in its name", only)
	}
	bin, err := os.MkdirTemp("", "chronos-reseed-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(bin)
	if err := build(ctx, bin, tests); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, span)
	defer cancel()
	r := newRunner(bin, tests)
	err = r.run(ctx, runtime.GOMAXPROCS(0))
	r.print(os.Stdout)
	return err
}

// build compiles one test binary per package, and the server binary for the tests that start it.
func build(ctx context.Context, bin string, tests []*trial) error {
	if err := goCommand(ctx, "build", "-o", server(bin), "./cmd/chronos"); err != nil {
		return err
	}
	built := map[string]bool{}
	for _, t := range tests {
		if built[t.dir] {
			continue
		}
		built[t.dir] = true
		args := []string{"test", "-c", "-tags", "assertions", "-o", binary(bin, t.dir)}
		if err := goCommand(ctx, append(args, "./"+t.dir)...); err != nil {
			return err
		}
	}
	return nil
}

func server(bin string) string { return filepath.Join(bin, "chronos") }

func binary(bin, dir string) string {
	return filepath.Join(bin, strings.ReplaceAll(dir, "/", "-")+".test")
}

func goCommand(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("go %s: %w", strings.Join(args, " "), errors.Join(err, ctx.Err()))
	}
	return nil
}
