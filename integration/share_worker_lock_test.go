package integration

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// runningJob is a worker whose only job has started a child process that never ends by itself.
type runningJob struct {
	*shareOperator
	worker *exec.Cmd
	stderr *bufio.Scanner
	fifo   *os.File // Only the child has it open for writing.
}

func startEndlessJob(d *shareOperator) *runningJob {
	d.t.Helper()
	path := d.t.TempDir() + "/fifo"
	err := syscall.Mkfifo(path, 0o600)
	fifo, openErr := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err := errors.Join(err, openErr); err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { _ = fifo.Close() })
	script := "cat; (echo begun >&2; exec sleep 600) >" + path + " & wait"
	d.put("a")
	cmd := d.command("share", "work", d.group, d.topic, "--count", "1", "--", "sh", "-c", script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stderr, err := cmd.StderrPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	j := &runningJob{shareOperator: d, worker: cmd, stderr: bufio.NewScanner(stderr), fifo: fifo}
	d.awaitLine(j.stderr, "begun")
	return j
}

func (j *runningJob) send(signal syscall.Signal) {
	j.t.Helper()
	if err := syscall.Kill(-j.worker.Process.Pid, signal); err != nil {
		j.t.Fatal(err)
	}
}

// suspend returns when all threads of the worker have stopped, which is some time after the signal.
func (j *runningJob) suspend() {
	j.t.Helper()
	j.send(syscall.SIGSTOP)
	j.eventually(func() error {
		_, err := syscall.Wait4(j.worker.Process.Pid, nil, syscall.WUNTRACED, nil)
		return err
	})
}

// awaitKilled waits until the job's child process has exited. Its timeout is much shorter than
// longLock.
func (j *runningJob) awaitKilled() {
	j.t.Helper()
	j.eventually(func() error {
		_ = j.fifo.SetReadDeadline(time.Now().Add(time.Second)) // On macOS the read does not block.
		_, err := io.ReadAll(j.fifo)
		return err
	})
}

func TestShareWorkerKillsTheCommandOfALostLock(t *testing.T) {
	harness.Parallel(t)
	const shortLock, killed = "share.record.lock.duration.ms=3000", "killed and not accepted"
	for name, test := range map[string]func(*shareOperator){
		"killed-worker": func(d *shareOperator) {
			j := startEndlessJob(d)
			j.send(syscall.SIGKILL)
			j.awaitKilled()
		},
		"suspended-worker": func(d *shareOperator) {
			d.configure(shortLock)
			j := startEndlessJob(d)
			j.suspend()
			j.awaitKilled()
			d.metric("expired_locks_total{group=%q}", 1)
			d.metric("waiting_records{group=%q}", 1)
			j.send(syscall.SIGCONT)
			d.awaitLine(j.stderr, killed)
		},
		"second-signal": func(d *shareOperator) {
			j := startEndlessJob(d)
			j.send(syscall.SIGINT)
			d.awaitLine(j.stderr, "stopping")
			j.send(syscall.SIGINT)
			j.awaitKilled()
			d.metric(`acknowledged_records_total{group=%q,how="released"}`, 1)
		},
		"crashed-server": func(d *shareOperator) {
			j := startEndlessJob(d)
			d.brokers[0].Kill()
			d.brokers[0].Up()
			j.awaitKilled()
			d.awaitLine(j.stderr, killed)
		},
		"frozen-server": func(d *shareOperator) {
			d.configure(shortLock)
			j := startEndlessJob(d)
			d.brokers[0].Pause()
			defer d.brokers[0].Resume()
			j.awaitKilled()
			d.awaitLine(j.stderr, killed)
		},
		"late-finish": func(d *shareOperator) {
			d.configure(shortLock)
			d.put("a")
			cmd, stderr, gate := d.startJob([]string{"--count", "1"})
			defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
			j := &runningJob{shareOperator: d, worker: cmd, stderr: stderr}
			j.suspend()
			_ = gate.Close()
			d.work("echo $CHRONOS_JOB_DELIVERY", "2")
			j.send(syscall.SIGCONT)
			d.awaitLine(j.stderr, "finished, but probably not accepted")
		},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			s := harness.Start(t, harness.Options{Args: []string{"--group-share-min-record-lock-duration=1s", allowLongLocks}})
			test(newShareOperator(t, []*harness.Server{s}, longLock))
		})
	}
}

// The server is silent for longer than franz-go's default timeout of 10 s.
func TestShareWorkerOutlastsASlowServer(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	d := newShareOperator(t, []*harness.Server{s})
	d.put("a")
	cmd, _, gate := d.startJob([]string{"--count", "1"})
	s.Pause()
	<-time.After(12 * time.Second)
	s.Resume()
	if err := errors.Join(gate.Close(), cmd.Wait()); err != nil {
		t.Fatal(err)
	}
	d.metric(`acknowledged_records_total{group=%q,how="accepted"}`, 1)
}

// A frozen leader keeps its connections open, and cannot say that the lock is at its successor.
func TestShareWorkerNoticesThatAFrozenLeaderWasReplaced(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartSettledCluster(t, 3)
	d := newShareOperator(t, c.Brokers)
	c.AwaitPreferred()
	d.put("a")
	cmd, stderr, gate := d.startJob([]string{"--count", "1"})
	leader := c.Broker(c.Leader(d.topic, 0))
	leader.Pause()
	defer leader.Resume()
	d.brokers = slices.DeleteFunc(slices.Clone(c.Brokers), func(b *harness.Server) bool { return b == leader })
	d.metric("in_flight_records{group=%q}", 1)
	_ = gate.Close()
	d.metric(`acknowledged_records_total{group=%q,how="accepted"}`, 1)
	leader.Resume()
	d.wantQuietEnd(cmd, stderr)
}

// wantQuietEnd waits until a worker has ended, without an error or a lost job.
func (d *shareOperator) wantQuietEnd(cmd *exec.Cmd, stderr *bufio.Scanner) {
	d.t.Helper()
	for stderr.Scan() {
		if strings.Contains(stderr.Text(), "accepted") {
			d.t.Errorf("the worker says %q", stderr.Text())
		}
	}
	if err := cmd.Wait(); err != nil {
		d.t.Fatal(err)
	}
}

// One job ends while the server is down, and the other one after the restart.
func TestShareWorkerKeepsItsJobThroughARestart(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	d := newShareOperator(t, []*harness.Server{s})
	d.put("a")
	early, earlyLog, earlyGate := d.startJob([]string{"--count", "1"})
	d.put("b")
	late, lateLog, lateGate := d.startJob([]string{"--count", "1"})
	s.Stop()
	_ = earlyGate.Close()
	s.Up()
	d.wantQuietEnd(early, earlyLog)
	_ = lateGate.Close()
	d.wantQuietEnd(late, lateLog)
	d.metric(`acknowledged_records_total{group=%q,how="accepted"}`, 2)
	d.metric("delivered_records_total{group=%q}", 0)
}
