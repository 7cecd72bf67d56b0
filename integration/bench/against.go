package main

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// turnPause lets the disk end what a turn has left: freed blocks are discarded behind a sync.
const turnPause = 500 * time.Millisecond

// compareServers runs all chosen works on this server, on another one, and on that again, in turns,
// and prints how far they are apart.
func (b *bench) compareServers(ctx context.Context) error {
	this, err := harness.Binary()
	if err != nil {
		return err
	}
	var servers [contendersMax]string
	// Copies on the disk that is measured: a build meanwhile changes nothing, and both are read from
	// the same place.
	if servers[thisServer], err = copyServer(this, b.dir, "this"); err != nil {
		return err
	}
	if servers[otherServer], err = copyServer(b.against, b.dir, "other"); err != nil {
		return err
	}
	servers[otherAgain] = servers[otherServer]
	if err := b.printBuilds(servers); err != nil {
		return err
	}
	ran := 0
	for _, w := range b.works() {
		if !b.chosen(w) {
			continue
		}
		ran++
		turns, err := b.workTurns(ctx, w, servers)
		if err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		if err := b.printCompared(w, turns); err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
	}
	if ran == 0 {
		return fmt.Errorf("no row of the sections %s has %q in its name", b.sections, b.only)
	}
	return nil
}

// workTurns has every server do the work once in each round, in changing orders.
func (b *bench) workTurns(
	ctx context.Context, w work, servers [contendersMax]string,
) ([][contendersMax][]figure, error) {
	turns := make([][contendersMax][]figure, b.runs)
	for i := range turns {
		for _, who := range orders[i%len(orders)] {
			figures, err := b.workOnce(ctx, w, servers[who])
			if err != nil {
				return nil, fmt.Errorf("turn %d, %s: %w", i+1, filepath.Base(servers[who]), err)
			}
			turns[i][who] = figures
		}
	}
	return turns, nil
}

// workOnce does the work on a fresh server in a folder of its own, which is gone afterwards, and so
// is what the disk and this process had left to do for it.
func (b *bench) workOnce(ctx context.Context, w work, server string) (figures []figure, err error) {
	dir, err := os.MkdirTemp(b.dir, "turn-")
	if err != nil {
		return nil, fmt.Errorf("make a folder for a turn: %w", err)
	}
	if err := os.Setenv(harness.BinaryEnv, server); err != nil {
		return nil, err
	}
	one := *b
	one.dir, one.out, one.runs, one.figures = dir, io.Discard, 1, &figures
	err = errors.Join(w.run(ctx, &one), os.RemoveAll(dir))
	runtime.GC()
	flushDisk()
	return figures, errors.Join(err, wait(ctx, turnPause))
}

func copyServer(from, dir, name string) (string, error) {
	raw, err := os.ReadFile(from)
	if err != nil {
		return "", fmt.Errorf("read the server %s: %w", from, err)
	}
	to := filepath.Join(dir, name)
	if err := os.WriteFile(to, raw, 0o755); err != nil {
		return "", fmt.Errorf("copy the server %s: %w", from, err)
	}
	return to, nil
}

// printBuilds says what is compared. Servers that were built in different ways differ for that.
func (b *bench) printBuilds(servers [contendersMax]string) error {
	var how [contendersMax]string
	for _, who := range []int{thisServer, otherServer} {
		info, err := buildinfo.ReadFile(servers[who])
		if err != nil {
			return fmt.Errorf("%s is no server built by Go: %w", filepath.Base(servers[who]), err)
		}
		how[who] = info.GoVersion
		revision := "built without its revision"
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				revision = s.Value
			case "-race", "-gcflags", "-tags", "GOAMD64", "GOARM64", "GOEXPERIMENT", "CGO_ENABLED":
				how[who] += " " + s.Key + "=" + s.Value
			}
		}
		fmt.Fprintf(b.out, "%s: %s, %s\n", filepath.Base(servers[who]), revision, how[who])
	}
	if how[thisServer] != how[otherServer] {
		fmt.Fprintln(b.out, "They were built in different ways, which alone can make a difference.")
	}
	return nil
}

// printCompared prints a work's figures. All of its turns must have measured the same.
func (b *bench) printCompared(w work, turns [][contendersMax][]figure) error {
	t := newTable(fmt.Sprintf("%s: this server, the other one, and that one again, %d turns each",
		w.section, b.runs), "row", "figure", "this", "other", "this/other", "other/itself",
		"itself apart", "worst, best", "verdict")
	if err := checkSameFigures(turns); err != nil {
		return err
	}
	first := turns[0][thisServer]
	for i, f := range first {
		values := make([][contendersMax]float64, len(turns))
		for j := range turns {
			for who := range turns[j] {
				values[j][who] = turns[j][who][i].value
			}
		}
		c := compare(values, f.more)
		t.add(append([]string{f.row, f.what}, c.cells(f.show)...)...)
		if c.verdict == verdictWorse {
			b.worse = append(b.worse, f.row+", "+f.what)
		}
	}
	b.print(t)
	return nil
}

// checkSameFigures says which figure one run has and another has not. A run leaves out what it
// cannot tell, such as the cost of a record when none was acknowledged.
func checkSameFigures(turns [][contendersMax][]figure) error {
	first := turns[0][thisServer]
	for j := range turns {
		for who, figures := range turns[j] {
			if slices.EqualFunc(first, figures, figure.isSame) {
				continue
			}
			if f, ok := firstMissing(first, figures); ok {
				return missingFigure(f, j, who)
			}
			if f, ok := firstMissing(figures, first); ok {
				return missingFigure(f, 0, thisServer)
			}
			return fmt.Errorf("turn %d of %s has its figures in another order than the first",
				j+1, contenderNames[who])
		}
	}
	if len(first) == 0 {
		return errors.New("nothing was measured")
	}
	return nil
}

// firstMissing returns a figure of some that others lack.
func firstMissing(some, others []figure) (figure, bool) {
	for _, f := range some {
		if !slices.ContainsFunc(others, f.isSame) {
			return f, true
		}
	}
	return figure{}, false
}

func missingFigure(f figure, turn, who int) error {
	return fmt.Errorf("turn %d of %s has no figure %q in the row %q, probably because nothing was "+
		"acknowledged in so short a run: raise -seconds", turn+1, contenderNames[who], f.what, f.row)
}

// printWorse sums the comparison up.
func (b *bench) printWorse() {
	if b.runs < comparedRunsMin {
		fmt.Fprintf(b.out, "\nThere is no verdict below %d turns; see -runs.\n", comparedRunsMin)
		return
	}
	if len(b.worse) == 0 {
		fmt.Fprintln(b.out, "\nNo figure is worse than the other server's.")
		return
	}
	fmt.Fprintf(b.out, "\nWorse than the other server: %s.\nOne in twenty is so by chance; "+
		"see whether it stays with -only and more -runs.\n", strings.Join(b.worse, "; "))
}
