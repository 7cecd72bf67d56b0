package shell

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/worker"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// exitReject is the exit code that rejects a record: EX_DATAERR of sysexits.h.
	exitReject = 65
	// exitCannotRun and exitNotFound are a shell's exit codes for a command that it could not start.
	exitCannotRun, exitNotFound = 126, 127
	// inputWaitMax is how long the worker waits for the children of an exited command to read or close
	// its input.
	inputWaitMax = time.Second
)

// ErrCannotStart means that the command did not run. Its record was released.
var ErrCannotStart = errors.New("the command cannot be started")

// ErrNoReader means that a command has failed, and that its output goes into a closed pipe.
var ErrNoReader = errors.New("the output pipe of the command is closed")

// Runner runs one command for each job.
type Runner struct {
	// PutOffCode, unless it is 0, is the exit code that puts a job off for PutOffFor. The caller may
	// set them before the first job.
	PutOffCode int
	PutOffFor  time.Duration

	command   []string
	inherited []string // environment variables
	outputs   *outputs
	watchdog  *watchdog

	mu lockorder.Mutex[lockorder.Leaf]
	// unstarted is the job that has ended last if a shell could not start its program, or nil.
	unstarted *worker.Job
}

// NewRunner starts the helper processes. The command is a program, validated by CheckCommand, and
// its arguments. Its output goes to out and errOut. The caller must call Close.
func NewRunner(command []string, out, errOut *os.File, c clock.Clock) (*Runner, error) {
	d, watchdogErr := startWatchdog(c)
	o, err := startOutputs(out, errOut)
	r := &Runner{command: command, inherited: inheritedEnvironment(), outputs: o, watchdog: d}
	if err = cmp.Or(watchdogErr, err); err != nil {
		r.Close()
		return nil, fmt.Errorf("%w: %w", ErrCannotStart, err)
	}
	return r, nil
}

// Close ends the helper processes.
func (r *Runner) Close() {
	r.watchdog.stop()
	r.outputs.close(r.watchdog.clock)
}

// gatedReader blocks until open is closed.
type gatedReader struct {
	io.Reader
	open <-chan struct{}
}

func (r gatedReader) Read(p []byte) (int, error) {
	<-r.open
	return r.Reader.Read(p)
}

// Handle is a worker.Handler. It runs the command, and decides by its exit code.
func (r *Runner) Handle(ctx context.Context, j *worker.Job) worker.Result {
	result := worker.Result{Status: kgo.AckRelease, Summary: "the command did not start"}
	result.WasAborted = ctx.Err() != nil
	if result.WasAborted {
		return result
	}
	// The command gets the record's value once guarded is closed. If the worker dies before the
	// watchdog knows the command, the command has not received its job.
	guarded := make(chan struct{})
	cmd, output, err := r.start(ctx, j, gatedReader{bytes.NewReader(j.Value), guarded})
	if err != nil {
		result.Fatal = fmt.Errorf("%w: %w", ErrCannotStart, err)
		return result
	}
	lockEnd := r.supervise(ctx, j, cmd, guarded)
	// The watchdog may kill the command before the worker has noticed the end of the lock.
	isLockOver := r.watchdog.clock.Elapsed() >= lockEnd
	state := cmd.ProcessState
	ends, outputErr := output.finish(ctx, r.watchdog.clock)
	if outputErr != nil && !errors.Is(outputErr, errRelayDied) && !r.outputs.isDirect.Swap(true) {
		worker.Logf(r.outputs.errOut, "%s: %v; later commands write their output directly, so the "+
			"reasons for their failures do not include it", j, outputErr)
	}
	result.Summary, result.Output = state.String(), ends
	result.WasAborted = !state.Exited() && (isLockOver || ctx.Err() != nil)
	switch {
	case state.Success() && outputErr != nil: // The command could not see the error.
		result.Summary = "the output was lost: " + outputErr.Error()
	case state.Success():
		result.Status = kgo.AckAccept
	case state.ExitCode() == r.PutOffCode:
		result.IsPutOff, result.RetryAfter = true, r.PutOffFor
	case state.ExitCode() == exitReject:
		result.Status = kgo.AckReject
	}
	result.Fatal = r.checkFatal(j, state.ExitCode(), !state.Success())
	return result
}

func (r *Runner) start(
	ctx context.Context, j *worker.Job, input io.Reader,
) (*exec.Cmd, *capture, error) {
	output, err := r.outputs.open()
	if err != nil {
		return nil, nil, err
	}
	cmd := exec.Command(r.command[0], r.command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env = input, output.out, output.errOut, r.environmentOf(j)
	cmd.WaitDelay, cmd.SysProcAttr = inputWaitMax, jobProcAttr()
	if err = cmd.Start(); err != nil {
		_, _ = output.finish(ctx, r.watchdog.clock) // There was no output.
	}
	return cmd, output, err
}

// supervise waits until the command has ended, and kills its process group when ctx ends. It
// returns the last deadline that it has given to the watchdog.
func (r *Runner) supervise(
	ctx context.Context, j *worker.Job, cmd *exec.Cmd, guarded chan<- struct{},
) time.Duration {
	group, ended := processGroup(cmd.Process.Pid), make(chan struct{})
	guard := func(lockEnd time.Duration) {
		if err := r.watchdog.watch(group, lockEnd); err != nil {
			worker.Logf(r.outputs.errOut,
				"the command may keep running if this worker is killed: %v", err)
		}
	}
	lockEnd := <-j.LockEnd
	guard(lockEnd)
	defer r.watchdog.forget(group)
	close(guarded)
	// The goroutine ends when the process exits, and the loop below waits for that.
	go func() {
		defer close(ended)
		_ = cmd.Wait() // Only the exit code matters, not whether the command read its input.
	}()
	for aborted := ctx.Done(); ; {
		select {
		case lockEnd = <-j.LockEnd:
			guard(lockEnd)
		case <-aborted:
			aborted = nil
			group.kill()
		case <-ended:
			if !cmd.ProcessState.Exited() {
				group.kill() // Its children must not run concurrently with the next attempt.
			}
			return lockEnd
		}
	}
}

// checkFatal returns an error if a job failed for a reason unrelated to its record. Continuing
// would use up the delivery attempts of the whole queue. A single record that names a missing
// program must not stop all workers, so exit codes 126 and 127 are fatal only for the first job, or
// for two different records in a row.
func (r *Runner) checkFatal(j *worker.Job, exitCode int, hasFailed bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.unstarted
	r.unstarted = nil
	switch {
	case hasFailed && (hasNoReader(r.outputs.out) || hasNoReader(r.outputs.errOut)):
		return ErrNoReader
	case exitCode != exitCannotRun && exitCode != exitNotFound:
	case j.IsFirst, last != nil &&
		(last.Topic != j.Topic || last.Partition != j.Partition || last.Offset != j.Offset):
		return fmt.Errorf(
			"%w: it exited with %d, which a shell returns when it cannot find or run a program",
			ErrCannotStart, exitCode)
	default:
		r.unstarted = j
	}
	return nil
}
