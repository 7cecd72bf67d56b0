package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// preparePostgres makes t a PostgreSQL with its defaults, which sync each commit.
func preparePostgres(t *target) error {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // The pattern is valid.
	if len(found) == 0 {
		return errors.New("install Debian's postgresql, or leave out -dbos")
	}
	bin := slices.Max(found)
	var asUser []string
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root.
		const nobody = "65534"
		asUser = []string{
			"setpriv", "--reuid", nobody, "--regid", nobody, "--clear-groups", "--pdeathsig=keep",
		}
		err := errors.Join(runTool("chown", nobody, t.dir), os.Chmod(filepath.Dir(t.dir), 0o711))
		if err != nil {
			return err
		}
	}
	host, port, _ := net.SplitHostPort(t.addr)
	line := slices.Concat(asUser,
		[]string{bin + "/postgres", "-D", t.dir, "-h", host, "-p", port, "-k", ""})
	t.launch.Binary, t.launch.Args = line[0], line[1:]
	t.launch.Ready = func() error {
		return runTool(bin+"/pg_isready", "-h", host, "-p", port, "-U", "postgres")
	}
	return runTool(slices.Concat(asUser,
		[]string{bin + "/initdb", "-D", t.dir, "--username=postgres", "--auth=trust"})...)
}

// prepareTemporal makes t Temporal's development server, on an SQLite that syncs each commit.
func prepareTemporal(t *target) (err error) {
	t.launch.Binary, err = exec.LookPath("temporal")
	if err != nil {
		return fmt.Errorf("%w; install conda-forge's temporalio-cli, or leave out -temporal", err)
	}
	host, port, _ := net.SplitHostPort(t.addr)
	t.launch.Args = []string{
		"server", "start-dev", "--headless", "--ip", host, "--port", port,
		"--db-filename", filepath.Join(t.dir, "temporal.db"),
		"--sqlite-pragma", "journal_mode=WAL", "--sqlite-pragma", "synchronous=FULL",
		"--dynamic-config-value", "frontend.enableServerVersionCheck=false",
		"--dynamic-config-value", "system.enableEagerWorkflowStart=true",
		"--dynamic-config-value", "system.enableActivityEagerExecution=true",
	}
	t.launch.Env = []string{"TEMPORAL_VERSION_CHECK_DISABLED=1"}
	t.launch.Ready = func() error {
		return runTool(t.launch.Binary, "operator", "namespace", "describe", "--namespace", "default",
			"--address", t.addr)
	}
	return nil
}

func runTool(line ...string) error {
	cmd := exec.Command(line[0], line[1:]...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

// runningDriver is a driver of the workflow rows that has warmed up.
type runningDriver struct {
	cmd    *exec.Cmd
	cancel context.CancelFunc
	input  io.Closer
	output *json.Decoder
	stderr bytes.Buffer
}

// startDriver starts a command of a target's driver, and waits for the end of its warm-up.
func (b *bench) startDriver(
	ctx context.Context, t *target, command string, flags ...any,
) (*runningDriver, error) {
	name, addrs := t.name, []string{t.addr}
	if t.kind == kindChronos {
		addrs = nil
		for _, n := range t.nodes() {
			addrs = append(addrs, n.web)
		}
		if name != pythonName {
			name = chronosName
		}
	}
	line, err := b.driver(name)
	if err != nil {
		return nil, err
	}
	line = slices.Concat(line,
		[]string{command, strings.Join(addrs, ","), "--concurrency", strconv.Itoa(runsInFlight)},
		strings.Fields(fmt.Sprintln(flags...)+b.driverFlags))
	ctx, cancel := context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	d := &runningDriver{cmd: cmd, cancel: cancel}
	cmd.Stderr, cmd.SysProcAttr, cmd.WaitDelay = &d.stderr, harness.NewGroup(), 5*time.Second
	// After SIGKILL, node would not write the profile of --cpu-prof.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, cmd.Start()); err != nil {
		cancel()
		return nil, err
	}
	d.input, d.output = input, json.NewDecoder(output)
	if _, err := d.next(); err != nil {
		return nil, d.stop(err)
	}
	return d, nil
}

// next waits for the driver's next result.
func (d *runningDriver) next() (r driverResult, _ error) {
	err := d.output.Decode(&r)
	return r, err
}

// measure is next with the resources that the server and the driver use meanwhile.
func (d *runningDriver) measure(t *target) (r driverResult, _ usage, _ error) {
	before, beforeErr := exactCPU(d.cmd.Process.Pid)
	used, err := t.usedDuring(func() (err error) {
		r, err = d.next()
		return err
	})
	after, afterErr := exactCPU(d.cmd.Process.Pid)
	used.client = after - before
	return r, used, errors.Join(beforeErr, err, afterErr)
}

// stop ends the driver, and returns the failure, if there is one, with the driver's messages.
func (d *runningDriver) stop(failure error) error {
	d.cancel()
	_ = d.cmd.Wait() // The signal makes this an error.
	if failure != nil {
		return fmt.Errorf("%s: %w\n%s", d.cmd, failure, &d.stderr)
	}
	return nil
}

// usedDuring returns the usage during a call. The server's CPU time is exact, and includes its
// child processes, in which PostgreSQL does its work.
func (t *target) usedDuring(do func() error) (usage, error) {
	before, beforeErr := t.procUsage()
	cpuBefore := t.cpuByProcess()
	err := do()
	cpuAfter := t.cpuByProcess()
	after, afterErr := t.procUsage()
	used := after.minus(before)
	used.cpu = 0
	for pid, cpu := range cpuAfter {
		used.cpu += cpu - cpuBefore[pid]
	}
	return used, errors.Join(beforeErr, err, afterErr)
}

// cpuByProcess omits the processes that have just exited.
func (t *target) cpuByProcess() map[int]time.Duration {
	times := map[int]time.Duration{}
	for _, n := range t.nodes() {
		children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", n.Pid()))
		for text := range strings.FieldsSeq(fmt.Sprint(n.Pid(), " ", string(children))) {
			pid, _ := strconv.Atoi(text) // The kernel writes only numbers.
			if cpu, err := exactCPU(pid); err == nil {
				times[pid] = cpu
			}
		}
	}
	return times
}
