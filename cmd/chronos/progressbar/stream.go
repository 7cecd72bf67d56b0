package progressbar

import (
	"os"

	"golang.org/x/term"
)

// Kind is what a standard stream leads to.
type Kind int

// The kinds of streams.
const (
	Terminal Kind = iota + 1
	Pipe          // another program, or what cannot be asked
	File          // a file, or a device such as /dev/null
)

// KindOf asks the system.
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

// Output is when a command prints.
type Output int

// The times at which a command prints.
const (
	AtEnd     Output = iota + 1 // once the bar is gone
	Meanwhile                   // while the bar is there
)

// Fits says whether a bar on standard error disturbs no output. The program at the other end of a
// pipe may print to the same terminal at any time, so there is none beside a pipe.
func Fits(stdout, stderr Kind, prints Output) bool {
	return stderr == Terminal && stdout != Pipe && (stdout != Terminal || prints == AtEnd)
}
