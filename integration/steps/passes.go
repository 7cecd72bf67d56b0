package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"text/tabwriter"
	"time"
)

// passes has a file for each step and hash with which the step has passed. It holds the duration.
type passes struct {
	dir    string
	hashes map[string]string // of the checkout at the start, by step
}

// toolsDir is the cache that all clones share. The scripts in .ci install their programs there.
func toolsDir() string {
	return cmp.Or(os.Getenv("CHRONOS_TEST_TOOLS"), os.Getenv("HOME")+"/.cache/chronosdb-tools")
}

func (p passes) file(s step) string { return filepath.Join(p.dir, s.name+"-"+p.hashes[s.name]) }

// duration returns how long the step took when it passed with these inputs, if it has.
func (p passes) duration(s step) (time.Duration, bool) {
	text, err := os.ReadFile(p.file(s))
	if err != nil {
		return 0, false
	}
	took, err := time.ParseDuration(string(text))
	return took, err == nil
}

// record keeps a pass, or withdraws an earlier one. hash is that of the step's inputs at its end.
// If they have changed, nobody knows which version was tested.
func (p passes) record(r result, hash string) error {
	switch {
	case hash != p.hashes[r.step.name]:
		fmt.Printf("==> %s is not recorded, because its inputs have changed\n", r.step.name)
		return nil
	case r.err != nil:
		return os.RemoveAll(p.file(r.step))
	}
	if err := os.MkdirAll(p.dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(p.file(r.step), []byte(r.took.String()), 0o644)
}

func (p passes) list(out io.Writer, table []step) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "step\ttier\tinputs\tpassed in")
	for _, s := range table {
		state := "-"
		if took, ok := p.duration(s); ok {
			state = took.String()
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", s.name, s.tier, p.hashes[s.name], state)
	}
	return w.Flush()
}
