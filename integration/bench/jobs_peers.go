package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/appclients"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// BullMQ and asynq are libraries on Redis. The target is therefore a Redis server, and a driver
// program generates the load: ./bullmq or ./asynq. Both have these commands,
// which take the address of Redis and print a driverResult:
//
//	enqueue  adds jobs with --payload, until it has added --jobs or --seconds have passed
//	work     processes --jobs jobs, and times all but their first and last tenth
//	delay    adds --jobs jobs that become due at --rate from --lead seconds on, and processes them
//
// --producers is the number of concurrent enqueue calls, and --batch that of the jobs in one of
// BullMQ's calls. --workers is the number of workers, and each runs --concurrency jobs at once.
//
// The rows over HTTP run ./bullmq/chronos.js against ChronosDB. It has the command work,
// and shares one more command with BullMQ's driver:
//
//	add      is like enqueue, but each of the --producers waits for one job at a time
//
// Only BullMQ's driver has the commands for reminders and timeouts:
//
//	mix       sends the mix at --rate for --seconds, and counts from its longest delay on
//	fill      adds --jobs delayed jobs with IDs
//	timeouts  sends --jobs timeouts after a fill of --pending jobs, of which the last --open are open

// driverQueue is the name of the queue in the JavaScript drivers.
const driverQueue = "bench"

// driverResult is the output of a driver.
type driverResult struct {
	Jobs    int             `json:"jobs"`
	Elapsed time.Duration   `json:"elapsed"`
	Overran time.Duration   `json:"overran"` // by how much adding the jobs has exceeded the lead time
	Late    []time.Duration `json:"late"`    // from each job's due time to its start, or a run's latency
}

// driverTuning has the flags with which each peer did best. BullMQ starts delayed jobs sooner with
// a lower concurrency than a backlog needs.
var driverTuning = map[string]map[string]string{
	chronosName: {"add": "--producers 64", "work": "--concurrency 256"},
	bullMQName: {
		"add":      "--producers 64",
		"enqueue":  "--producers 4 --batch 250",
		"work":     "--workers 1 --concurrency 256",
		"delay":    "--producers 4 --batch 250 --workers 1 --concurrency 16",
		"mix":      "--workers 1 --concurrency 16",
		"fill":     "--producers 4 --batch 250",
		"timeouts": "--producers 4 --batch 250 --workers 1 --concurrency 64",
	},
	asynqName: {
		"enqueue": "--producers 512",
		"work":    "--workers 128 --concurrency 4",
		"delay":   "--producers 512 --workers 64 --concurrency 4",
	},
}

// prepareRedis makes t a Redis that syncs before each response. Its snapshots and the rewriting of
// its log are off, because they would only slow it down.
func prepareRedis(t *target) (err error) {
	t.launch.Binary, err = exec.LookPath("redis-server")
	if err != nil {
		return fmt.Errorf("%w; install Debian's redis-server, or leave out -redis", err)
	}
	host, port, _ := net.SplitHostPort(t.addr)
	t.launch.Args = []string{
		"--bind", host, "--port", port, "--dir", t.dir, "--appendonly", "yes", "--appendfsync", "always",
		"--save", "", "--auto-aof-rewrite-percentage", "0",
	}
	t.launch.Ready = func() error { return pingRedis(t.addr) }
	return nil
}

func pingRedis(addr string) error {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second)) // The read reports a broken connection.
	fmt.Fprint(conn, "PING\r\n")
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err == nil && line != "+PONG\r\n" {
		err = fmt.Errorf("the response to PING is %q", line)
	}
	return err
}

// driver returns the command line of a peer's driver, which it builds or installs on first use.
func (b *bench) driver(name string) ([]string, error) {
	if b.drivers[name] != nil {
		return b.drivers[name], nil
	}
	root, err := harness.ModuleRoot()
	if err != nil {
		return nil, fmt.Errorf("find the driver of %s: %w", name, err)
	}
	// The packages are installed outside the repository.
	dir, err := filepath.Abs(filepath.Join(b.dir, "driver-"+name))
	if err != nil {
		return nil, err
	}
	line, err := installDriver(name, filepath.Join(root, "integration", "bench"), dir)
	if err != nil {
		return nil, fmt.Errorf("prepare the driver of %s: %w", name, err)
	}
	b.drivers[name] = line
	return line, nil
}

// installDriver installs a driver from the directory bench in dir, and returns its command.
func installDriver(name, bench, dir string) ([]string, error) {
	bullMQ, engines := filepath.Join(bench, "bullmq"), filepath.Join(bench, "engines")
	source, programs := engines, []string{"dbos.js"}
	switch name {
	case asynqName:
		return []string{dir}, runTool("go", "-C", filepath.Join(bench, name), "build", "-o", dir)
	case chronosName:
		return []string{"node", filepath.Join(dir, "chronos.js")},
			errors.Join(appclients.Node.Install(dir), copyFiles(dir, bullMQ, "chronos.js", "load.js"))
	case pythonName:
		return []string{"python3", filepath.Join(dir, "chronos.py")},
			errors.Join(appclients.Python.Install(dir), copyFiles(dir, engines, "chronos.py"))
	case bullMQName:
		source, programs = bullMQ, []string{"driver.js"}
	case temporalName:
		programs = []string{"temporal.js", "temporal-workflow.js"}
	}
	err := errors.Join(copyFiles(dir, bullMQ, "load.js"), copyFiles(dir, source, programs...),
		copyFiles(dir, source, "package.json", "package-lock.json"))
	if err != nil {
		return nil, err
	}
	return []string{"node", filepath.Join(dir, programs[0])}, runTool("npm", "ci", "--prefix", dir,
		"--omit=dev", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund")
}

func copyFiles(to, from string, names ...string) error {
	err := os.MkdirAll(to, 0o755)
	for _, name := range names {
		content, readErr := os.ReadFile(filepath.Join(from, name))
		err = errors.Join(err, readErr, os.WriteFile(filepath.Join(to, name), content, 0o644))
	}
	return err
}

// callDriver runs one command of a target's driver. The usage has the server's CPU time.
func (b *bench) callDriver(
	ctx context.Context, t *target, command string, flags ...any,
) (r driverResult, u usage, _ error) {
	name, addr, tuning := t.name, t.addr, b.driverFlags
	if t.kind == kindChronos {
		name, addr = chronosName, t.web
	}
	line, err := b.driver(name)
	if err != nil {
		return r, u, err
	}
	line = slices.Concat(line,
		[]string{command, addr, "--payload", string(b.contents(jobBytes)[0])},
		strings.Fields(fmt.Sprintln(flags...)+driverTuning[name][command]+" "+tuning))
	before, err := harness.CPU(t.Pid())
	if err != nil {
		return r, u, err
	}
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &r)
	}
	if err != nil {
		return r, u, fmt.Errorf("%s %s: %w\n%s", t.name, command, err, &stderr)
	}
	after, err := harness.CPU(t.Pid())
	return r, usage{cpu: after - before}, err
}
