package shell

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/cmd/chronos/worker"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file is the worker's side of the relay. relay.go describes the protocol.

const (
	// relayExitWait is how long a stopping worker waits for the relay.
	relayExitWait = 200 * time.Millisecond
	// stalledAfter is how long an aborted job waits for its output to be read.
	stalledAfter = 3 * time.Second
)

var (
	errRelayDied = errors.New("the process " + relayName + " has died")
	errStalled   = errors.New("the worker's output is not being read")
)

// outputs gives commands their standard output and standard error.
type outputs struct {
	out, errOut *os.File
	isOneFile   bool // whether out and errOut are the same file
	// isDirect is set once the relay has been unable to write. The relay hides such an error from a
	// command, and only the command knows whether it matters. Later commands therefore bypass it.
	isDirect atomic.Bool

	mu      lockorder.Mutex[lockorder.Leaf]
	control *net.UnixConn // to the relay; nil if that is not running
	exited  chan struct{} // closed when the latest relay has exited
}

func startOutputs(out, errOut *os.File) (*outputs, error) {
	outInfo, outErr := out.Stat()
	errInfo, errErr := errOut.Stat()
	o := &outputs{out: out, errOut: errOut}
	o.isOneFile = outErr == nil && errErr == nil && os.SameFile(outInfo, errInfo)
	return o, o.restartLocked()
}

func (o *outputs) restartLocked() (err error) {
	o.closeLocked()
	// ForkLock keeps a command that is starting from inheriting the sockets.
	syscall.ForkLock.RLock()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err == nil {
		unix.CloseOnExec(fds[0])
		unix.CloseOnExec(fds[1])
	}
	syscall.ForkLock.RUnlock()
	var cmd *exec.Cmd
	if err == nil {
		ours, theirs := os.NewFile(uintptr(fds[0]), relayName), os.NewFile(uintptr(fds[1]), relayName)
		defer closeAll(ours, theirs)
		if cmd, err = helperCommand(relayName); err == nil {
			cmd.Stdin, cmd.Stdout, cmd.Stderr = theirs, o.out, o.errOut
			err = cmd.Start()
		}
		if err == nil {
			exited := make(chan struct{})
			o.exited = exited
			// The goroutine ends with the relay, which may outlive the worker. close waits for a moment.
			go func() {
				defer close(exited)
				_ = cmd.Wait() // The reports have had any errors.
			}()
			o.control, err = unixConn(ours)
		}
	}
	if err != nil {
		return fmt.Errorf("starting the process %s: %w", relayName, err)
	}
	return nil
}

func unixConn(f *os.File) (*net.UnixConn, error) {
	conn, err := net.FileConn(f)
	if own, ok := conn.(*net.UnixConn); ok {
		return own, nil
	}
	return nil, cmp.Or(err, errors.New("the file is not a Unix socket"))
}

// close lets the relay exit once the children of all commands have closed their output. Usually
// there are none, and close then leaves no process behind.
func (o *outputs) close(c clock.Clock) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closeLocked()
	if o.exited == nil {
		return
	}
	task.Sleep(c, relayExitWait, o.exited)
}

func (o *outputs) closeLocked() {
	if o.control != nil {
		_ = o.control.Close() // Everything has been sent.
		o.control = nil
	}
}

// send passes the pipes of a command to the relay. It restarts the relay if that has died.
func (o *outputs) send(pipes []*os.File) error {
	var fds []int
	for _, f := range pipes {
		fds = append(fds, int(f.Fd()))
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	write := func() error {
		_, _, err := o.control.WriteMsgUnix([]byte{0}, unix.UnixRights(fds...), nil)
		return err
	}
	if o.control != nil && write() == nil {
		return nil
	}
	if err := o.restartLocked(); err != nil {
		return err
	}
	return write()
}

// capture holds the worker's ends of the pipes of one command.
type capture struct {
	out, errOut *os.File // for the command
	report      *os.File
	writeEnds   []*os.File
}

// open returns the files for a command. The caller must call finish unless there is an error.
func (o *outputs) open() (_ *capture, err error) {
	c := new(capture)
	var theirs, ours [pipesPerCommand]*os.File
	for i := 0; i < pipesPerCommand && err == nil; i++ {
		theirs[i], ours[i], err = os.Pipe()
	}
	theirs[reportPipe], ours[reportPipe] = ours[reportPipe], theirs[reportPipe]
	defer closeAll(theirs[:]...)
	if err == nil {
		err = o.send(theirs[:])
	}
	if err != nil {
		closeAll(ours[:]...)
		return nil, err
	}
	c.out, c.errOut, c.report = ours[outPipe], ours[errPipe], ours[reportPipe]
	c.writeEnds = []*os.File{ours[outPipe], ours[errPipe], ours[endPipe]}
	// A command gets a closed pipe directly. It then finds out for itself, and may not care.
	isDirect := o.isDirect.Load()
	if isDirect || hasNoReader(o.out) {
		c.out = o.out
	}
	if o.isOneFile {
		c.errOut = c.out // One pipe keeps the order of the command's lines.
	} else if isDirect || hasNoReader(o.errOut) {
		c.errOut = o.errOut
	}
	return c, nil
}

// finish waits until all output of the ended command has been passed on, and returns its ends. It
// does not wait for the command's children. An error means that some output may be lost.
func (c *capture) finish(ctx context.Context, clk clock.Clock) (ends worker.Ends, err error) {
	closeAll(c.writeEnds...)
	defer closeAll(c.report)
	defer context.AfterFunc(ctx, func() {
		clk.AfterFunc(stalledAfter, func() { closeAll(c.report) })
	})()
	report, err := io.ReadAll(c.report)
	problem, text, isComplete := bytes.Cut(report, []byte("\n"))
	_, _ = ends.Write(text) // It cannot fail.
	switch {
	case errors.Is(err, os.ErrClosed):
		return ends, errStalled
	case !isComplete:
		return ends, cmp.Or(err, errRelayDied)
	case len(problem) > 0:
		return ends, errors.New(string(problem))
	}
	return ends, nil
}

// closeAll closes pipes and sockets, which lose nothing if that fails. A file may be nil.
func closeAll(files ...*os.File) {
	for _, f := range files {
		_ = f.Close()
	}
}

// hasNoReader reports whether f is a pipe whose read end is closed.
func hasNoReader(f *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLOUT}}
	_, err := unix.Poll(fds, 0)
	return err == nil && fds[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}
