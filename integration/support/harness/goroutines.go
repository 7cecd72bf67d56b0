package harness

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	// dumpMax is how long a program may take to print its goroutines. One in Java does not exit then.
	dumpMax      = 20 * time.Second
	dumpBytesMax = 32 << 20
)

var (
	goroutineHeader = regexp.MustCompile(`^goroutine \d+ .*?(\[.*\]):\n`)
	// stackDetails matches what differs between goroutines that wait at the same place.
	stackDetails = regexp.MustCompile(`(?m)\([^()]*\)$| \+0x.*| fp=0x.*| in goroutine \d+`)
	runtimeFrame = regexp.MustCompile(`(?m)^(created by )?runtime\..*\n\t.*\n?`)
)

// HasHung reports whether a test has failed late enough for a wait to have reached its bound. That
// wait's context may be older than began.
func HasHung(tb testing.TB, began time.Time) bool {
	return tb.Failed() && time.Since(began) > testenv.Patience/2
}

// Quit ends a program that hangs, and returns the stacks of its goroutines.
func (p *Process) Quit() string {
	var dump bytes.Buffer
	p.logs.divert(&dump)
	// The program may have exited, or be frozen.
	_ = p.cmd.Process.Signal(syscall.SIGQUIT)
	_ = p.cmd.Process.Signal(syscall.SIGCONT)
	select {
	case <-p.exited:
	case <-time.After(dumpMax):
	}
	p.Kill()
	return groupStacks(dump.String())
}

// groupStacks shortens a dump of Go's runtime. It prints equal stacks once, with their number,
// and without the runtime's own frames.
func groupStacks(dump string) string {
	var stacks []string
	counts := map[string]int{}
	for part := range strings.SplitSeq(dump, "\n\n") {
		if !goroutineHeader.MatchString(part) {
			continue
		}
		stack := stackDetails.ReplaceAllString(goroutineHeader.ReplaceAllString(part, "$1\n"), "")
		stack = strings.TrimSpace(runtimeFrame.ReplaceAllString(stack, ""))
		if counts[stack] == 0 {
			stacks = append(stacks, stack)
		}
		counts[stack]++
	}
	var text strings.Builder
	for _, stack := range stacks {
		fmt.Fprintf(&text, "goroutines: %d %s\n", counts[stack], stack)
	}
	return text.String()
}
