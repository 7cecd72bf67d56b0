package main

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
)

// output runs a program in the current directory, and returns what it has printed.
func output(program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	var messages bytes.Buffer
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", cmd, err, &messages)
	}
	return string(out), nil
}

// gitFiles returns the paths that a command of Git lists.
func gitFiles(subcommand string, args ...string) ([]string, error) {
	out, err := output("git", append([]string{subcommand, "-z"}, args...)...)
	return strings.FieldsFunc(out, func(r rune) bool { return r == 0 }), err
}

// listPackages returns a tree that has only the packages of the table's modules. It needs no Git.
func listPackages(table []step) (tree, error) {
	t, modules := tree{packages: map[string]goPackage{}}, map[string]bool{}
	for _, s := range table {
		for _, c := range s.commands {
			modules[cmp.Or(c.module, ".")] = true
		}
	}
	for module := range modules {
		out, err := output("go", "-C", module, "list", "-e", "-tags", "assertions", "-json", "./...")
		if err != nil {
			return t, err
		}
		for decoder := json.NewDecoder(strings.NewReader(out)); decoder.More(); {
			var p goPackage
			if err := decoder.Decode(&p); err != nil {
				return t, fmt.Errorf("read the output of go list in %s: %w", module, err)
			}
			t.packages[strings.TrimPrefix(p.ImportPath, modulePath)] = p
		}
	}
	return t, nil
}

// readTree reads the checkout in the current directory.
func readTree(table []step) (tree, error) {
	t, err := listPackages(table)
	if err != nil {
		return t, err
	}
	files, err := gitFiles("ls-files", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return t, err
	}
	t.sums = map[string]string{}
	for _, file := range files {
		info, err := os.Stat(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue // Its deletion is not committed yet.
		}
		content, err := os.ReadFile(file)
		if err != nil {
			return t, err
		}
		t.sums[file] = fmt.Sprintf("%t %x", info.Mode()&0o100 != 0, sha256.Sum256(content))
	}
	// A missing language fails the steps that need it. A shallow clone skips the tests of releases.
	t.tools, err = output("sh", "-c",
		"go version; node --version; python3 --version; java --version; git rev-parse --is-shallow-repository")
	return t, err
}

// readText returns the content of a file that readTree has read.
func readText(file string) string {
	text, _ := os.ReadFile(file) // If it has gone since, it has no tests.
	return string(text)
}

// changedFiles returns the files that differ from the commit CI_BASE. The default is the upstream
// branch, or else the previous commit. If the base is unknown, as after a forced push, only the
// gate's own steps run, and they do not depend on it.
func changedFiles() []string {
	changed, _ := gitFiles("ls-files", "--others", "--exclude-standard") // readTree reports it.
	for _, base := range []string{"@{upstream}", "HEAD^"} {
		base = cmp.Or(os.Getenv("CI_BASE"), base)
		files, err := gitFiles("diff", "--name-only", "--no-renames", "--merge-base", base, "--")
		if err == nil && len(files) > 0 {
			return append(changed, files...)
		}
	}
	return changed
}
