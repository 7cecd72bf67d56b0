package appclients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// form is one way to write a workflow with a library.
type form struct {
	client *Client
	name   string // as the interpreter knows it
}

// interpreterFiles has the program of each library that plays the workflows of a script.
var interpreterFiles = map[string]string{"node": "testdata/interpreter.mts", "python": "testdata/interpreter.py"}

// cast says who plays a scenario. Its forms take turns at each line `want`, so that one language goes on
// from what the other has stored.
type cast struct {
	name  string
	forms []form
	// needsBranches is set if another cast does the same in a scenario without branches.
	needsBranches bool
}

var (
	typeScript = form{Node, "promises"}
	blocking   = form{Python, "threads"}
	gathering  = form{Python, "gather"}

	mixedCasts = []cast{
		{name: "mixed-node-first", forms: []form{typeScript, blocking}},
		{name: "mixed-python-first", forms: []form{gathering, typeScript}},
	}
	casts = append([]cast{
		{name: "node", forms: []form{typeScript}},
		{name: "python-threads", forms: []form{blocking}},
		{name: "python-asyncio-gather", forms: []form{gathering}},
		{name: "python-asyncio-group", forms: []form{{Python, "group"}}, needsBranches: true},
	}, mixedCasts...)
)

func (c cast) plays(scenario scriptLine) bool {
	for _, l := range scenario.Body {
		isNamed := slices.ContainsFunc(l.Args, func(prefix string) bool { return strings.HasPrefix(c.name, prefix) })
		if l.Op == "only" && !isNamed {
			return false
		}
	}
	return !c.needsBranches || scenario.uses("all")
}

const scriptsDir = "testdata/workflows/"

// releasedServerScript needs a server that lacks restarts.
const releasedServerScript = scriptsDir + "released-server.txt"

func TestWorkflowTable(t *testing.T) {
	paths, err := filepath.Glob(scriptsDir + "*.txt")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, path := range paths {
		if path != releasedServerScript {
			playScript(t, path, casts, "")
		}
	}
}

func TestWorkflowTableWithReleasedServer(t *testing.T) {
	binary := harness.BuildReleased(t, releasedCommit)
	playScript(t, releasedServerScript, casts, binary)
	playScript(t, scriptsDir+"undos.txt", mixedCasts, binary)
	playScript(t, scriptsDir+"failures.txt", mixedCasts, binary)
}

// playScript plays one scenario at a time, because they share the clock of one server.
func playScript(t *testing.T, path string, players []cast, binary string) {
	t.Run(strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) {
		harness.Parallel(t)
		scenarios := readScenarios(t, path)
		server := harness.Prepare(t, harness.Options{IsDev: true})
		if binary != "" {
			server.UseBinary(binary)
		}
		server.Up()
		shared := &theater{
			t: t, url: "http://" + server.HTTPAddr(), isReleased: binary != "", interpreters: map[*Client]*interpreter{},
		}
		for _, scenario := range scenarios {
			t.Run(scenario.text, func(t *testing.T) { playScenario(t, shared, scenario, players) })
		}
	})
}

// playScenario compares what each cast stores with what the first one has stored.
func playScenario(t *testing.T, shared *theater, scenario scriptLine, players []cast) {
	var model *play
	for _, c := range players {
		if !c.plays(scenario) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			p := newPlay(t, shared, c, model)
			p.perform(scenario.Body)
			if model == nil && !t.Failed() {
				model = p
			}
		})
	}
	if !slices.ContainsFunc(casts, func(c cast) bool { return c.plays(scenario) }) {
		t.Errorf("%s: no cast plays it", scenario.place)
	}
}

// TestWorkflowOfReleasedReadme runs the example of the last release's README with the checkout's library.
func TestWorkflowOfReleasedReadme(t *testing.T) {
	harness.Parallel(t)
	needHistory(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	readme, err := exec.CommandContext(t.Context(), "git", "show", releasedCommit+":README.md").Output()
	must(err)
	example := regexp.MustCompile("```python\n([^`]*@workflow[^`]*)```").FindSubmatch(readme)
	if example == nil {
		t.Fatal("the README has no workflow")
	}
	// This stands in for pytest's two fixtures.
	const frame = `
import contextlib, io, types
from chronosdb.testing import Server
with Server() as server, contextlib.redirect_stdout(io.StringIO()) as out:
    test_a_workflow(server, types.SimpleNamespace(readouterr=lambda: types.SimpleNamespace(out=out.getvalue())))
print(out.getvalue(), end="")
`
	dir := t.TempDir()
	must(os.WriteFile(filepath.Join(dir, "readme.py"), append(example[1], frame...), 0o644))
	binary, err := harness.Binary()
	must(err)
	must(os.Symlink(binary, filepath.Join(dir, "chronos")))
	cmd := Python.Command(t.Context(), t, filepath.Join(dir, "readme.py"))
	cmd.Env = append(cmd.Env, "PATH="+dir+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "please pay invoice-7\n" {
		t.Fatalf("%v\n%s", err, out)
	}
}
