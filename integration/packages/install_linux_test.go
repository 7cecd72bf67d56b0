package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// quickCompiler lets the compiler trade memory for CPU time.
const quickCompiler = "GOGC=400"

// TestGoInstall installs the server by its module path from a private clone, as the manual
// describes, and runs the README's first example. Go accepts the module only if it has no replace
// directives and all its file names are portable.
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
		manualLine(t, "go env")+manualLine(t, "CGO_ENABLED=0 go install github"))
	cmd.Dir = bin // outside of the module
	cmd.Env = append(os.Environ(),
		"GIT_CONFIG_GLOBAL="+filepath.Join(settings, "git"), "GOENV="+filepath.Join(settings, "go"),
		"GOPRIVATE=", "GONOPROXY=",
		// Use a temporary module cache, and take the dependencies from the user's cache.
		"GOMODCACHE="+t.TempDir(), "GOSUMDB=off",
		"GOPROXY=file://"+filepath.Join(strings.TrimSpace(string(cache)), "cache", "download"),
		"GOFLAGS="+buildFlags+" -modcacherw", quickCompiler, "CGO_ENABLED=0", "GOBIN="+bin)
	if err := run(cmd, buildMax, nil); err != nil {
		t.Fatal(err)
	}
	checkVersion(t, bin)
	checkFirstExample(t, bin)
}

func TestGoInstallInAClone(t *testing.T) {
	bin := t.TempDir()
	cmd := exec.Command("sh", "-ec", manualLine(t, "CGO_ENABLED=0 go install ."))
	cmd.Dir = "../.."
	cmd.Env = append(os.Environ(), "GOFLAGS="+buildFlags, "CGO_ENABLED=0", "GOBIN="+bin)
	if err := run(cmd, buildMax, nil); err != nil {
		t.Fatal(err)
	}
	checkVersion(t, bin)
	startInstalled(t, bin)
}

// startInstalled runs the server that is installed in the directory bin until the test ends, and
// returns its Kafka address.
func startInstalled(t *testing.T, bin string) string {
	t.Helper()
	kafka, err := harness.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	web, err := harness.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	process, err := harness.Launch{
		Binary: filepath.Join(bin, "chronos"), HTTPAddr: web, AnyHealth: true,
		Args: []string{"serve", "--data-dir", t.TempDir(), "--kafka-addr", kafka, "--http-addr", web},
	}.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := process.Stop(); err != nil {
			t.Error(err)
		}
	})
	return kafka
}

// examplePrelude points the README's commands at the test's server, makes the consumer exit after
// one record, and saves the values that are produced and consumed.
const examplePrelude = `
chronos() {
	case $1 in
	produce) tee produced | ./chronos "$@" --bootstrap "$KAFKA" ;;
	consume) ./chronos consume -n 1 "${@:2}" --bootstrap "$KAFKA" | tee consumed ;;
	esac
}
`

// checkFirstExample runs the README's first produce and consume commands with the binary in the
// directory bin. The consumer must print the value that was produced.
func checkFirstExample(t *testing.T, bin string) {
	t.Helper()
	script := examplePrelude + readmeCommand(t, "chronos produce") + readmeCommand(t, "chronos consume") +
		`[ -s produced ]; grep -qFf produced consumed`
	cmd := exec.Command("bash", "-exo", "pipefail", "-c", script)
	cmd.Dir = bin
	cmd.Env = append(os.Environ(), "KAFKA="+startInstalled(t, bin))
	if err := run(cmd, commandMax, nil); err != nil {
		t.Error(err)
	}
}

// readmeCommand returns the first line in the README's code blocks that contains command, without
// a prompt.
func readmeCommand(t *testing.T, command string) string {
	t.Helper()
	page, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	inBlock := false
	for line := range strings.Lines(string(page)) {
		line = strings.TrimLeft(line, " ")
		if strings.HasPrefix(line, "```") {
			inBlock = !inBlock
		} else if inBlock && strings.Contains(line, command) {
			return strings.TrimPrefix(line, "$ ")
		}
	}
	t.Fatalf("README.md has no command %q", command)
	return ""
}
