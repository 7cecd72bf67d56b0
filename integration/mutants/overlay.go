package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/format"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// These constants define package mutant, which exists only in the overlay.
const (
	switchDir    = "integration/mutants/mutant"
	switchImport = `import "github.com/chronosdb/chronosdb/` + switchDir + `"`
	switchSource = `package mutant

import "os"

var enabled = os.Getenv("CHRONOS_MUTANT")

func On(name string) bool { return name == enabled }
`
)

// writeOverlay writes the mutated files to dir, and returns the argument for go build -overlay.
func writeOverlay(dir string, mutants []*mutant) (string, error) {
	files, err := mutate(os.DirFS("."), mutants)
	if err != nil {
		return "", err
	}
	files[switchDir+"/mutant.go"] = []byte(switchSource)
	copies := make(map[string]string)
	for name, text := range files {
		copies[name] = filepath.Join(dir, strings.ReplaceAll(name, "/", "-"))
		if err := os.WriteFile(copies[name], text, 0o600); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": copies})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o600)
}

// mutate returns the new content of each file that the mutants edit.
func mutate(root fs.FS, mutants []*mutant) (map[string][]byte, error) {
	edits := make(map[string][]edit)
	for _, m := range mutants {
		for _, e := range m.edits {
			edits[e.file] = append(edits[e.file], e)
		}
	}
	files := make(map[string][]byte)
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(edits)) {
		text, err := fs.ReadFile(root, name)
		if err == nil {
			files[name], err = applyEdits(string(text), edits[name])
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("edit %s: %w", name, err))
		}
	}
	return files, errors.Join(errs...)
}

// sourceLine is a line of a file, together with the changes that edits have made to it.
type sourceLine struct {
	original  string // without indentation
	inserted  string // the lines that were added before it
	text      string // the line itself, or its replacement
	removedBy string // the position of the edit that has removed it
}

// applyEdits returns a file with its edits applied, and with the import of package mutant.
func applyEdits(text string, edits []edit) ([]byte, error) {
	var all, code []*sourceLine
	for line := range strings.Lines(text) {
		l := &sourceLine{original: strings.TrimSpace(line), text: line}
		all = append(all, l)
		if l.original != "" && !strings.HasPrefix(l.original, "//") {
			code = append(code, l)
		}
	}
	end := &sourceLine{} // It takes the insertions after the last line.
	all, code = append(all, end), append(code, end)
	for _, e := range edits {
		if err := e.apply(code); err != nil {
			return nil, fmt.Errorf("%s: %w", e.where, err)
		}
	}
	if slices.ContainsFunc(edits, edit.hasSwitch) {
		code[0].text += switchImport + "\n" // The first line of code is the package clause.
	}
	var result []byte
	for _, l := range all {
		result = append(result, l.inserted+l.text...)
	}
	result, err := format.Source(result)
	if err != nil {
		return nil, fmt.Errorf("the result does not parse: %w", err)
	}
	return result, nil
}

func (e edit) hasSwitch() bool {
	return slices.ContainsFunc(e.lines, func(l editLine) bool {
		return strings.Contains(l.text, "mutant.On(")
	})
}

func (e edit) apply(code []*sourceLine) error {
	starts := e.matches(code)
	if len(starts) != 1 {
		return fmt.Errorf("the - and = lines match %d times; make them match once", len(starts))
	}
	i := starts[0]
	added := &code[i].inserted
	for _, l := range e.lines {
		switch l.op {
		case "+":
			*added += l.text + "\n"
		case "=":
			i++
			added = &code[i].inserted
		case "-":
			if other := code[i].removedBy; other != "" {
				return fmt.Errorf("%s removes the same line; put both switches into one edit", other)
			}
			code[i].text, code[i].removedBy = "", e.where
			added = &code[i].text
			i++
		}
	}
	return nil
}

// matches returns each index at which the edit's original text begins.
func (e edit) matches(code []*sourceLine) (starts []int) {
	original := slices.DeleteFunc(slices.Clone(e.lines), func(l editLine) bool { return l.op == "+" })
	isSame := func(a *sourceLine, b editLine) bool { return a.original == b.text }
	for i := range len(code) - len(original) {
		if slices.EqualFunc(code[i:i+len(original)], original, isSame) {
			starts = append(starts, i)
		}
	}
	return starts
}
