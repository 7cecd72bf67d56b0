package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// configurationPage returns docs/configuration.md.
func configurationPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "docs", "configuration.md"))
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// TestManualListsTheFlags checks that the manual lists every flag with its default.
func TestManualListsTheFlags(t *testing.T) {
	page := configurationPage(t)
	c := Default()
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(flags)
	flags.VisitAll(func(flag *pflag.Flag) {
		row := "| `--" + flag.Name + "` | "
		if flag.DefValue != "" {
			row += "`" + flag.DefValue + "` |"
		}
		if !strings.Contains(page, row) {
			t.Errorf("docs/configuration.md has no row %q", row)
		}
	})
}

// TestManualListsTopicConfigs checks that every topic config is in exactly one row of the manual's
// table. Configs that have no effect must be in the corresponding row, and none is read-only.
func TestManualListsTopicConfigs(t *testing.T) {
	page := configurationPage(t)
	rows := map[string]string{} // row title by config name
	for line := range strings.Lines(page) {
		cells := strings.Split(line, "|")
		if len(cells) != 4 {
			continue
		}
		for name := range strings.SplitSeq(cells[2], "`") {
			if _, ok := metadata.LookupConfig(name); ok {
				if rows[name] != "" {
					t.Errorf("%s is listed in two rows", name)
				}
				rows[name] = strings.TrimSpace(cells[1])
			}
		}
	}
	for _, def := range metadata.ConfigDefs {
		idle := strings.Contains(def.Doc, "without effect")
		switch row := rows[def.Name]; {
		case row == "":
			t.Errorf("%s is not in the table", def.Name)
		case strings.HasPrefix(row, "accepted without effect") != idle, strings.HasPrefix(row, "read-only"):
			t.Errorf("%s is listed under %q; without effect: %v", def.Name, row, idle)
		}
	}
}
