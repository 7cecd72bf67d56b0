package prompt

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/signals"
)

var errNoTerminal = errors.New("there is no terminal to ask for the password")

// Confirm prints a question to out, and reports whether the next line of in agrees.
func Confirm(ctx context.Context, in io.Reader, out io.Writer, question string) bool {
	answer := Ask(ctx, in, out, question+" [y/N]")
	return answer == "y" || answer == "yes"
}

// Ask prints a question to out, and returns the next line of in, trimmed and in lowercase.
func Ask(ctx context.Context, in io.Reader, out io.Writer, question string) string {
	fmt.Fprintf(out, "%s ", question)
	// Without a line, the answer is empty.
	line, _ := await(ctx, func() ([]byte, error) { return bufio.NewReader(in).ReadBytes('\n') })
	return strings.ToLower(strings.TrimSpace(line))
}

// Password reads a line from the terminal without showing it. It does not use the standard input,
// which may hold the command's records.
func Password(question string) (string, error) {
	tty, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return "", errNoTerminal
	}
	defer func() { _ = tty.Close() }() // Nothing is buffered.
	fd := int(tty.Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", errNoTerminal
	}
	// An uncaught signal would end the process while the terminal's echo is off.
	ctx, stop := signals.Context(context.Background())
	defer stop()
	fmt.Fprintf(tty, "%s: ", question)
	password, err := await(ctx, func() ([]byte, error) { return term.ReadPassword(fd) })
	fmt.Fprintln(tty)
	if err = errors.Join(err, term.Restore(fd, state)); err == nil && password == "" {
		err = errors.New("the password is empty")
	}
	return password, err
}

// await returns the result of read, unless ctx ends first.
func await(ctx context.Context, read func() ([]byte, error)) (string, error) {
	var line []byte
	done := make(chan error, 1)
	// The goroutine ends when it has read a line. After a signal it ends with the process.
	go func() {
		var err error
		line, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return string(line), err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}
