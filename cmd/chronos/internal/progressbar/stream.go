package progressbar

import (
	"os"

	"golang.org/x/term"
)

// Kind classifies the destination of a standard stream.
type Kind int

// The kinds of streams.
const (
	Terminal Kind = iota + 1
	Pipe          // a pipe, a socket, or a stream for which Stat fails
	File          // a file, or a device such as /dev/null
)

// KindOf returns the kind of f.
func KindOf(f *os.File) Kind {
	if term.IsTerminal(int(f.Fd())) {
		return Terminal
	}
	info, err := f.Stat()
	if err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0 {
		return Pipe
	}
	return File
}

// Output specifies when a command writes to standard output.
type Output int

// The times at which a command prints.
const (
	AtEnd     Output = iota + 1 // after the bar is cleared
	Meanwhile                   // while the bar is shown
)

// Fits reports whether a bar can be drawn on standard error without mixing with other output. It
// returns false if standard output is a pipe, because the program that reads the pipe may print to
// the same terminal at any time.
func Fits(stdout, stderr Kind, prints Output) bool {
	return stderr == Terminal && stdout != Pipe && (stdout != Terminal || prints == AtEnd)
}
