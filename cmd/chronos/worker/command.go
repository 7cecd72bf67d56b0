package worker

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// keyBytesMax limits CHRONOS_JOB_KEY. It is well below Linux's limit of 128 KiB per environment
	// variable.
	keyBytesMax = 64 << 10
	// headBytes is the number of bytes that Linux reads to detect the format of an executable.
	headBytes = 256
	// pipesMax is how long the worker waits for the children of an exited command to close its pipes.
	pipesMax = time.Second
)

// CheckCommand returns an error if it can determine, without running the program, that the program
// cannot be started. Finding that out after acquiring a record would cost the record a delivery
// attempt.
func CheckCommand(name string) error {
	path, err := exec.LookPath(name)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCannotStart, err)
	}
	head := headOf(path)
	line, _, _ := bytes.Cut(head, []byte("\n"))
	line, isScript := bytes.CutPrefix(line, []byte("#!"))
	words := bytes.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' })
	switch {
	case isScript && len(words) > 0:
		if _, err := exec.LookPath(string(words[0])); err != nil {
			return fmt.Errorf("%w: the interpreter of %s: %w", ErrCannotStart, name, err)
		}
	case head != nil && bytes.IndexByte(head, 0) < 0:
		return fmt.Errorf("%w: %s is text; begin it with a line such as #!/bin/sh", ErrCannotStart, name)
	}
	return nil
}

// headOf returns the first headBytes of a file. It returns nil if the file cannot be read, as with
// an execute-only program.
func headOf(path string) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // The file was only read.
	head, err := io.ReadAll(io.LimitReader(f, headBytes))
	if err != nil {
		return nil
	}
	return head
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

// commandFor returns a command that gets the record's value once guarded is closed. If the worker
// dies before the watchdog knows the command, the command has not received its job.
func (w *worker) commandFor(j *job, guarded <-chan struct{}) *exec.Cmd {
	key := j.Key
	if len(key) > keyBytesMax || bytes.IndexByte(key, 0) >= 0 {
		// Such a key would keep the command from starting, so one record would stop every worker.
		w.logf("%s: CHRONOS_JOB_KEY is empty: the key contains a zero byte or exceeds %d bytes", j,
			keyBytesMax)
		key = nil
	}
	cmd := exec.Command(w.Command[0], w.Command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = gatedReader{bytes.NewReader(j.Value), guarded}, w.Out, w.Err
	cmd.WaitDelay, cmd.SysProcAttr = pipesMax, jobProcAttr()
	cmd.Env = append(os.Environ(),
		"CHRONOS_JOB_TOPIC="+j.Topic,
		"CHRONOS_JOB_PARTITION="+strconv.Itoa(int(j.Partition)),
		"CHRONOS_JOB_OFFSET="+strconv.FormatInt(j.Offset, 10),
		"CHRONOS_JOB_KEY="+string(key),
		"CHRONOS_JOB_DELIVERY="+strconv.Itoa(int(j.delivery)))
	return cmd
}

// hasNoReader reports whether w is a pipe whose read end is closed.
func hasNoReader(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLOUT}}
	_, err := unix.Poll(fds, 0)
	return err == nil && fds[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}
