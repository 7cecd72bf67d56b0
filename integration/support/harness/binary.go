package harness

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/chronosdb/chronosdb/log/base/invariant"
)

// BinaryEnv names a built server binary to test; without it ./cmd/chronos is built once.
const BinaryEnv = "CHRONOS_BIN"

var (
	build       = sync.OnceValues(buildBinary)
	watchSource = sync.OnceFunc(listSource)
)

// Binary returns the path of the server binary. The first call builds it in a temporary directory,
// which RemoveBinary deletes.
func Binary() (string, error) {
	watchSource()
	if path := os.Getenv(BinaryEnv); path != "" {
		return filepath.Abs(path)
	}
	return build()
}

// RemoveBinary deletes the binary that Binary built, if any. Main calls it after all tests.
func RemoveBinary() error {
	return os.RemoveAll(buildDir())
}

// buildDir is unique to the process, so that two test binaries never run each other's build.
func buildDir() string {
	return filepath.Join(os.TempDir(), fmt.Sprintf("chronos-build-%d", os.Getpid()))
}

func buildBinary() (string, error) {
	root, err := ModuleRoot()
	if err != nil {
		return "", err
	}
	path := filepath.Join(buildDir(), "chronos")
	// Omit debug information, as go test does. It accounts for much of the link time.
	cmd := exec.Command("go", "build", "-ldflags=-w", "-o", path)
	if invariant.Enabled {
		cmd.Args = append(cmd.Args, "-tags", "assertions")
	}
	cmd.Args = append(cmd.Args, "./cmd/chronos")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build ./cmd/chronos in %s: %w\n%s", root, err, out)
	}
	return path, nil
}

// listSource lists each directory of the server's source. That makes go test discard its cached
// result when a file changes, although it cannot see what go build reads.
func listSource() {
	root, err := ModuleRoot()
	if err != nil {
		return // A benchmark can run a given binary anywhere.
	}
	for _, name := range []string{
		"go.mod", "cmd", "kafkaproto", "groups", "replication", "timer", "log",
	} {
		// The build reports unreadable files.
		_ = filepath.WalkDir(filepath.Join(root, name),
			func(string, fs.DirEntry, error) error { return nil })
	}
}

// ModuleRoot returns the directory of the server's go.mod. It searches upward from the working
// directory, because each test runs in its own package directory.
func ModuleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("find the working directory: %w", err)
	}
	for {
		mod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		first, _, _ := strings.Cut(string(mod), "\n")
		if err == nil && strings.TrimSpace(first) == "module github.com/chronosdb/chronosdb" {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", errors.New("no go.mod of github.com/chronosdb/chronosdb above the " +
				"working directory; set " + BinaryEnv + " to a built binary")
		}
		dir = parent
	}
}
