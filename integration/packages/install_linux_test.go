package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// TestGoInstall installs the server by its module path from a private clone, as the manual
// describes, and starts it. Go accepts the module only if it has no replace directives and all its
// file names are portable.
func TestGoInstall(t *testing.T) {
	t.Parallel() // Run beside TestPackages, after the serial tests have compiled the dependencies.
	root, err := harness.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	clone, bin := filepath.Join(t.TempDir(), "clone"), t.TempDir()
	if err := run(exec.Command("git", "clone", "--quiet", "--bare", root, clone), commandMax, nil); err != nil {
		t.Fatal(err)
	}
	cache, err := exec.Command("go", "env", "GOMODCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	settings := t.TempDir()
	cmd := exec.Command("sh", "-ec", strings.Replace(manualLine(t, "git config"), "/srv/git/chronosdb", clone, 1)+
		manualLine(t, "go env")+manualLine(t, "go install github"))
	cmd.Dir = bin // outside of the module
	cmd.Env = append(os.Environ(),
		"GIT_CONFIG_GLOBAL="+filepath.Join(settings, "git"), "GOENV="+filepath.Join(settings, "go"),
		"GOPRIVATE=", "GONOPROXY=",
		// Use a temporary module cache, and take the dependencies from the user's cache.
		"GOMODCACHE="+t.TempDir(), "GOSUMDB=off",
		"GOPROXY=file://"+filepath.Join(strings.TrimSpace(string(cache)), "cache", "download"),
		"GOFLAGS="+buildFlags+" -modcacherw", "CGO_ENABLED=0", "GOBIN="+bin)
	if err := run(cmd, buildMax, nil); err != nil {
		t.Fatal(err)
	}
	checkStarts(t, bin)
}

func TestGoInstallInAClone(t *testing.T) {
	bin := t.TempDir()
	cmd := exec.Command("sh", "-ec", manualLine(t, "go install ."))
	cmd.Dir = "../.."
	cmd.Env = append(os.Environ(), "GOFLAGS="+buildFlags, "CGO_ENABLED=0", "GOBIN="+bin)
	if err := run(cmd, buildMax, nil); err != nil {
		t.Fatal(err)
	}
	checkStarts(t, bin)
}

// checkStarts starts and stops the server that is installed in the directory bin.
func checkStarts(t *testing.T, bin string) {
	t.Helper()
	addr, err := harness.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	process, err := harness.Launch{
		Binary: filepath.Join(bin, "chronos"), HTTPAddr: addr, AnyHealth: true,
		Args: []string{"serve", "--data-dir", t.TempDir(), "--kafka-addr", "127.0.0.1:0", "--http-addr", addr},
	}.Start()
	if err != nil {
		t.Fatal(err)
	}
	if err := process.Stop(); err != nil {
		t.Error(err)
	}
}
