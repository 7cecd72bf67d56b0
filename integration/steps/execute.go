package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// pipeWaitMax bounds the wait for the output of processes that outlive their command.
const pipeWaitMax = 5 * time.Second

var errNoTest = errors.New("no test has run")

// A workshop runs the commands of steps.
type workshop struct {
	tree     tree
	dir      string            // temporary
	flags    []string          // the user's, for go test or a script
	programs map[string]string // the directory that each script of step.programs has printed
	servers  map[tier]string   // the binary for the steps of each tier
}

// prepare installs and builds what the steps share. Side by side, each would compile it again.
func (w *workshop) prepare(ctx context.Context, steps []step, installs bool) error {
	w.programs, w.servers = map[string]string{}, map[tier]string{}
	for _, s := range steps {
		for _, script := range s.programs {
			if !installs || w.programs[script] != "" {
				continue
			}
			dir, err := output(script)
			if err != nil {
				return err
			}
			w.programs[script] = strings.TrimSpace(dir)
		}
		if !s.server || w.servers[s.tier] != "" {
			continue
		}
		if given := os.Getenv("CHRONOS_BIN"); given != "" {
			w.servers[s.tier] = given
			continue
		}
		// The gate's servers check invariants and the order of locks, and share the build of its
		// tests. The later tiers test what users get.
		w.servers[s.tier] = filepath.Join(w.dir, "chronos-"+string(s.tier))
		build := []string{"go", "build", "-o", w.servers[s.tier]}
		if s.tier == gate {
			build = append(build, "-tags", "assertions")
		}
		fmt.Println("==> Building the server. With an empty build cache, that takes a few minutes.")
		if err := execute(ctx, os.Stdout, nil, append(build, "./"+serverPackage)); err != nil {
			return fmt.Errorf("build the server: %w", err)
		}
	}
	return nil
}

// run runs all commands of a step, also after one has failed.
func (w *workshop) run(ctx context.Context, s step, out io.Writer) error {
	var env []string
	if s.server {
		env = append(env, "CHRONOS_BIN="+w.servers[s.tier])
	}
	search := os.Getenv("PATH")
	for _, script := range s.programs {
		if dir := w.programs[script]; dir != "" {
			search = dir + ":" + search
		}
	}
	env = append(env, "PATH="+search)

	var failures []error
	empty := 0
	for _, c := range s.commands {
		var printed bytes.Buffer
		line := w.commandLine(s, c)
		err := execute(ctx, io.MultiWriter(out, &printed), slices.Concat(env, c.env), line)
		if err == nil && c.script == "" && !ranATest(printed.String()) {
			empty++
		}
		failures = append(failures, err)
	}
	// The user's flags may select the tests of one command.
	if empty == len(s.commands) || empty > 0 && len(w.flags) == 0 {
		failures = append(failures, errNoTest)
	}
	return errors.Join(failures...)
}

func (w *workshop) commandLine(s step, c command) []string {
	if c.script != "" {
		return append([]string{"sh", "-c", c.script, "sh"}, w.flags...)
	}
	line := []string{"go", "-C", cmp.Or(c.module, "."), "test"}
	dirs := w.tree.tested(c)
	if len(dirs) == 0 {
		return []string{"echo", "No package with tests matches", c.packages}
	}
	for _, dir := range dirs {
		line = append(line, modulePath+dir)
	}
	line = append(line, "-short=false", "-timeout", "60m", "-tags", "assertions", "-skip", measured)
	if s.server {
		line = append(line, "-count=1") // Go's cache of results cannot see other programs.
	}
	return slices.Concat(line, c.flags, w.flags)
}

// execute runs a program in a process group of its own, which it kills if ctx ends.
func execute(ctx context.Context, out io.Writer, env, line []string) error {
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), env...), out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = pipeWaitMax
	return cmd.Run()
}
