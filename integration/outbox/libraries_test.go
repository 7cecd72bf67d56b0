package outbox

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chronosdb/chronosdb/integration/appclients"
)

func TestLibraries(t *testing.T) {
	requirements, err := filepath.Abs("testdata/requirements.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		library          *appclients.Client
		program          string
		install, drivers []string
	}{
		{
			appclients.Python, "testdata/shop.py",
			[]string{"python3", "-m", "pip", "install", "--no-compile", "--target", ".", "--requirement", requirements},
			[]string{"psycopg", "django", "sqlalchemy"},
		},
		{
			appclients.Node, "testdata/shop.mjs",
			[]string{"npm", "install", "--prefix", ".", "--ignore-scripts", "--no-audit", "--prefer-offline", "pg@8.23.1"},
			[]string{"node-postgres"},
		},
	} {
		t.Run(c.library.Name, func(t *testing.T) {
			s := newShop(t, c.drivers...)
			dir := c.library.Command(t.Context(), t, c.program).Dir
			run := func(cmd *exec.Cmd) {
				cmd.Dir = dir // The drivers are installed beside this copy of the program.
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Fatalf("%s: %v\n%s", cmd, err, out)
				}
			}
			run(exec.CommandContext(t.Context(), c.install[0], c.install[1:]...))
			for _, driver := range c.drivers {
				server, queue := "http://"+s.brokers[0].HTTPAddr(), driver
				run(c.library.Command(t.Context(), t, c.program, driver, s.db.URL("shop"), server, queue))
				s.wantValues(queue)
				s.chronos("outbox", "--once", s.url)
				s.wantValues(queue, `"100% é\u0000'"`)
				if got := fmt.Sprint(s.pendingValues(queue)); got != "map[invoice-8:[8]]" {
					t.Errorf("with %s, the pending jobs are %s", driver, got)
				}
			}
		})
	}
}
