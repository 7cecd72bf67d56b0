package shell

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/cmd/chronos/worker"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// The relay is a process that copies the commands' output to the worker's own, and keeps its end.
// If the worker did that itself, output would stall while the worker is suspended, and the children
// of a command could not outlive the worker.
//
// For each command, the worker sends one byte with four pipes over the socket that is the relay's
// standard input.
const (
	outPipe    = iota // the command's standard output
	errPipe           // its standard error
	endPipe           // closed by the worker when the command has ended
	reportPipe        // from the relay: a line with any write error, and then both ends of the output
	pipesPerCommand
)

const (
	// chunkBytes is what a pipe holds by default. A read then ends where a write has ended, so the
	// lines of concurrent commands stay whole.
	chunkBytes = 64 << 10
	// drainBytesMax is the most that a pipe can hold, unless root has raised the limit. It ends the
	// draining of a pipe that a surviving child keeps filling.
	drainBytesMax = 1 << 20
	fdBytes       = 4
)

// runRelay is the main function of the relay. It returns when the worker has closed the socket, and
// no process has a command's output open.
func runRelay() {
	control, err := unixConn(os.Stdin)
	if err != nil {
		return
	}
	var commands sync.WaitGroup
	streams := [endPipe]stream{outPipe: {to: os.Stdout}, errPipe: {to: os.Stderr}}
	defer func() {
		// The reader of one stream must not wait for a child that has only the other one open.
		for i := range streams {
			commands.Go(func() {
				streams[i].copies.Wait()
				closeAll(streams[i].to)
			})
		}
		commands.Wait()
	}()
	for space := make([]byte, unix.CmsgSpace(pipesPerCommand*fdBytes)); ; {
		_, n, _, _, err := control.ReadMsgUnix(make([]byte, 1), space)
		if err != nil || n == 0 {
			return
		}
		if pipes := receivedFiles(space[:n]); len(pipes) == pipesPerCommand {
			r := startRelayed(pipes, streams[:])
			commands.Go(r.report)
		} else {
			closeAll(pipes...) // The relay is out of file descriptors, and the job fails.
		}
	}
}

func receivedFiles(control []byte) (files []*os.File) {
	messages, _ := unix.ParseSocketControlMessage(control) // The caller counts the files.
	for i := range messages {
		fds, _ := unix.ParseUnixRights(&messages[i])
		for _, fd := range fds {
			_ = unix.SetNonblock(fd, true) // Deadlines need this mode, which every pipe supports.
			files = append(files, os.NewFile(uintptr(fd), "pipe"))
		}
	}
	return files
}

// stream is the worker's standard output or standard error.
type stream struct {
	to     *os.File
	copies sync.WaitGroup // one goroutine for each open pipe
}

// relayed is the output of one command.
type relayed struct {
	pipes   []*os.File
	drained sync.WaitGroup // done when all that the command itself has written was copied

	mu   lockorder.Mutex[lockorder.Leaf]
	ends worker.Ends
	err  error // of the first write that has failed
}

func startRelayed(pipes []*os.File, streams []stream) *relayed {
	r := &relayed{pipes: pipes}
	for i := range streams {
		r.drained.Add(1)
		streams[i].copies.Go(func() {
			from, to := pipes[i], streams[i].to
			defer closeAll(from) // After an error, the command's next write fails too.
			err := r.copy(to, from)
			r.drained.Done()
			if err == nil && from.SetReadDeadline(time.Time{}) == nil {
				_, _ = io.Copy(to, from) // This is the output of children that outlive the command.
			}
		})
	}
	return r
}

// report waits for the end of the command, and writes to its reportPipe.
func (r *relayed) report() {
	pipes := r.pipes
	_, _ = io.Copy(io.Discard, pipes[endPipe]) // The pipe carries no data.
	for _, from := range pipes[:endPipe] {
		_ = from.SetReadDeadline(time.Unix(1, 0)) // This fails only if the pipe is closed already.
	}
	r.drained.Wait()
	problem := ""
	if r.err != nil {
		problem = r.err.Error()
	}
	fmt.Fprintf(pipes[reportPipe], "%s\n%s", problem, &r.ends)
	closeAll(pipes[endPipe:]...)
}

// copy returns nil once the pipe's deadline has passed and the pipe is empty. It returns an error
// at the end of the pipe, and if it cannot write.
func (r *relayed) copy(to, from *os.File) error {
	buffer, read := make([]byte, chunkBytes), from.Read
	for left, isDraining := drainBytesMax, false; left > 0; {
		n, err := read(buffer)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			read, isDraining = func(p []byte) (int, error) { return readBuffered(from, p) }, true
			continue
		case errors.Is(err, unix.EAGAIN):
			return nil
		case err != nil:
			return err
		case isDraining:
			left -= n
		}
		_, err = to.Write(buffer[:n])
		r.mu.Lock()
		_, _ = r.ends.Write(buffer[:n]) // It cannot fail.
		r.err = cmp.Or(r.err, err)
		r.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// readBuffered is like f.Read, but ignores the deadline, and returns EAGAIN instead of waiting.
func readBuffered(f *os.File, p []byte) (n int, err error) {
	raw, rawErr := f.SyscallConn()
	if rawErr == nil {
		rawErr = raw.Control(func(fd uintptr) { n, err = unix.Read(int(fd), p) })
	}
	if err = cmp.Or(rawErr, err); err == nil && n == 0 {
		err = io.EOF
	}
	return n, err
}
