package appclients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// Client is one library. The tests of a process share one installation of it.
type Client struct {
	Name    string // its directory in packaging/clients
	program string
	probe   string // command that fails if a required program is missing
	debian  string // package that provides the required programs
	install string // script that builds the package from ./source, and installs it in .
	commit  string // of a release; empty for the checkout

	once sync.Once
	dir  string
	err  error
}

// The libraries.
var (
	Node = &Client{
		Name: "node", program: "node", probe: "command -v node && command -v npm", debian: "npm",
		install: `export npm_config_audit=false npm_config_fund=false npm_config_prefer_offline=true
			(cd source && npm ci --ignore-scripts && npm pack --pack-destination ..)
			echo '{"type": "module"}' >package.json
			npm install ./chronosdb-*.tgz`,
	}
	Python = &Client{
		Name: "python", program: "python3", probe: "python3 -c 'import pip'", debian: "python3-pip",
		install: `export PIP_DISABLE_PIP_VERSION_CHECK=1
			python3 -m pip wheel --no-deps ./source
			python3 -m pip install --target . chronosdb-*.whl`,
	}
)

// releasedCommit is that of version 0.7.0.
const releasedCommit = "6dbec8cc1007f21966b8f3ef92ae4a72a98cadc0"

// released has the last release of each library.
var released = map[*Client]*Client{Node: Node.at(releasedCommit), Python: Python.at(releasedCommit)}

func (c *Client) at(commit string) *Client {
	return &Client{
		Name: c.Name, program: c.program, probe: c.probe, debian: c.debian, install: c.install,
		commit: commit,
	}
}

// Install builds the package from the files that Git does not ignore, and installs it for the
// programs in dir.
func (c *Client) Install(dir string) error {
	root, err := harness.ModuleRoot()
	if err != nil {
		return err
	}
	archive := "git ls-files --cached --others --exclude-standard | tar -cf - -T -"
	if c.commit != "" {
		archive = "git archive " + c.commit
	}
	script := `mkdir -p "$2/source" && cd "$1"
		` + archive + ` | tar -C "$2/source" -xf -
		cd "$2"
		` + c.install + "\nrm -r source"
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	source := filepath.Join(root, "packaging", "clients", c.Name)
	cmd := exec.Command("bash", "-eo", "pipefail", "-c", script, "bash", source, dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("install the %s client: %w\n%s", c.Name, err, out)
	}
	return nil
}

// Need installs the library on first use. TestMain must pass Remove to harness.Main.
func (c *Client) Need(tb testing.TB) {
	tb.Helper()
	if err := exec.Command("sh", "-c", c.probe).Run(); err != nil {
		harness.Missing(tb, "%s: %v (Debian: apt-get install %s)", c.probe, err, c.debian)
	}
	if c.commit != "" {
		needHistory(tb)
	}
	c.once.Do(func() {
		c.dir, c.err = os.MkdirTemp("", "chronos-client-") //nolint:usetesting // outlives the test
		if c.err == nil {
			c.err = c.Install(c.dir)
		}
	})
	if c.err != nil {
		tb.Fatal(c.err)
	}
}

func needHistory(tb testing.TB) {
	tb.Helper()
	if err := exec.Command("git", "cat-file", "-e", releasedCommit).Run(); err != nil {
		harness.Skip(tb, "this needs Git and a clone with its full history: %v", err)
	}
}

// Command returns a command that runs a copy of a program with the installed library.
func (c *Client) Command(
	ctx context.Context, tb testing.TB, source string, args ...string,
) *exec.Cmd {
	tb.Helper()
	c.Need(tb)
	text, readErr := os.ReadFile(source)
	dir, err := os.MkdirTemp(c.dir, "program-")
	if err = errors.Join(readErr, err); err != nil {
		tb.Fatal(err)
	}
	name := filepath.Base(source)
	if err := os.WriteFile(filepath.Join(dir, name), text, 0o644); err != nil {
		tb.Fatal(err)
	}
	cmd := exec.CommandContext(ctx, c.program, append([]string{name}, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "PYTHONPATH="+c.dir)
	return cmd
}

// Remove deletes what Need has installed.
func Remove() (err error) {
	for current, old := range released {
		err = errors.Join(err, os.RemoveAll(current.dir), os.RemoveAll(old.dir))
	}
	return err
}
