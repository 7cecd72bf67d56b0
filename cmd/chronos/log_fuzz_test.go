package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	// mangleRounds is the number of mangled files that the test dumps.
	mangleRounds = 100
	// mangledAllocMax limits the bytes allocated to dump one small file, whatever its length fields
	// claim.
	mangledAllocMax = 400 << 20
)

// inProcess runs a command in this process and returns its output and error.
func inProcess(args ...string) (string, error) {
	var out bytes.Buffer
	root := newRoot()
	root.SetArgs(args)
	root.SetOut(&out)
	root.SetErr(&bytes.Buffer{})
	err := root.Execute()
	return out.String(), err
}

// mangle returns a copy of p with a random corruption, such as a disk fault or an operator error
// could cause.
func mangle(rng *rand.Rand, p []byte) []byte {
	p = slices.Clone(p)
	if len(p) == 0 {
		return bytes.Repeat([]byte{byte(rng.IntN(256))}, rng.IntN(100))
	}
	at := rng.IntN(len(p))
	switch rng.IntN(7) {
	case 0:
		return p[:at]
	case 1:
		return nil
	case 2:
		p[at] ^= 1 << rng.IntN(8)
	case 3: // Write a huge or negative length or count.
		extreme := []uint32{0x7fffffff, 0x80000000, 0xffffffff, 0x40000000}[rng.IntN(4)]
		at = min(at, 80) &^ rng.IntN(4)
		if at+4 <= len(p) {
			binary.BigEndian.PutUint32(p[at:], extreme)
		}
	case 4:
		clear(p[at:min(len(p), at+4096)])
	case 5:
		for i := at; i < min(len(p), at+64); i++ {
			p[i] = byte(rng.Uint32())
		}
	default: // Duplicate a range of bytes.
		p = slices.Insert(p, at, p[at:min(len(p), at+1+rng.IntN(200))]...)
	}
	return p
}

// mangleBatch corrupts one batch of a segment and recomputes its checksum, so that only decoding
// the records can detect the change.
func mangleBatch(rng *rand.Rand, p []byte) []byte {
	p = slices.Clone(p)
	rest := p
	for skip := rng.IntN(4); ; skip-- {
		b, after, err := batch.Next(rest)
		if err != nil {
			return p
		}
		if skip <= 0 || len(after) == 0 {
			for range 1 + rng.IntN(3) {
				from := 21 + rng.IntN(len(b)-21) // The attributes start at byte 21.
				b[from] = byte(rng.Uint32())
			}
			b.SealCRC()
			return p
		}
		rest = after
	}
}

// TestLogCommandsOnMangledFiles checks that log dump terminates, uses bounded memory and prints
// valid JSON with -o json, whatever a file contains.
func TestLogCommandsOnMangledFiles(t *testing.T) {
	testenv.Slow(t)
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	dir, r := startWithRecords(t)
	r.stop(t, syscall.SIGKILL) // A kill leaves entries in the commit journal.
	files := contents(t, dir)
	var names []string
	for name := range files {
		top, _, _ := strings.Cut(name, string(filepath.Separator))
		if top == "topics" || top == "metadata" || top == "journal" && strings.Contains(files[name], "value of") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for range mangleRounds {
		name := names[rng.IntN(len(names))]
		path := filepath.Join(dir, name)
		change := mangle
		if strings.HasSuffix(name, ".log") && rng.IntN(2) == 0 {
			change = mangleBatch
		}
		if err := os.WriteFile(path, change(rng, []byte(files[name])), 0o600); err != nil {
			t.Fatal(err)
		}
		shown := path
		if rng.IntN(4) == 0 {
			shown = filepath.Dir(path)
		}
		dumpMangled(t, shown)
		if err := os.WriteFile(path, []byte(files[name]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// dumpMangled dumps a file or directory in both output formats. It counts the allocations of the whole process, so
// its test is not parallel.
func dumpMangled(t *testing.T, path string) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, format := range []string{"json", "text"} {
		out, _ := inProcess("log", "dump", "--records", "--verify", "-o", format, path)
		for line := range strings.Lines(out) {
			if format == "json" && !json.Valid([]byte(line)) {
				t.Errorf("dump of %s: invalid JSON: %.200q", path, line)
			}
		}
	}
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > mangledAllocMax {
		t.Errorf("dump of %s has allocated %d MiB", path, n>>20)
	}
}
