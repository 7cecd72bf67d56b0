package main

import (
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"
	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/outbox"
	"github.com/chronosdb/chronosdb/cmd/chronos/relay"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/metrics"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file generates the manual's reference. As a test of package main, it sees the tree of commands,
// and adds nothing to the binary.

var updateReference = flag.Bool("reference.update", false, "rewrite the generated pages in docs/reference")

// TestReference checks that the generated pages match the code. make docs rewrites them.
func TestReference(t *testing.T) {
	for name, text := range map[string]string{
		"commands.md": commandsPage(), "flags.md": flagsPage(), "configs.md": configsPage(),
		"metrics.md": metricsPage(), "routes.md": routesPage(t),
	} {
		text = "<!-- Generated from the code by make docs. Do not edit. -->\n\n" + text
		file := filepath.Join("../../docs/reference", name)
		if *updateReference {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(file); err != nil {
			t.Error(err)
		} else if string(got) != text {
			t.Errorf("docs/reference/%s is out of date; run make docs", name)
		}
	}
}

func TestManualNamesOnlyExportedMetrics(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../../docs/*/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages under docs/: %v", err)
	}
	exported, metric := metricsPage(), regexp.MustCompile("`(chronos|kafka)_[a-z_]+")
	scrape := httptest.NewRecorder()
	relay.New(relay.Options{Routes: make([]relay.Route, 1), Clock: clock.Real(), Logger: zap.NewNop()}).
		Handler().ServeHTTP(scrape, httptest.NewRequest("GET", "/metrics", nil))
	exported += strings.ReplaceAll(scrape.Body.String(), "# TYPE ", "`")
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range metric.FindAllString(string(text), -1) {
			// A standby is not a server, and has its own metrics.
			if !strings.Contains(exported, name) && !strings.HasPrefix(name, "`chronos_standby_") {
				t.Errorf("%s names %s, which is not exported", page, name[1:])
			}
		}
	}
}

// markdownText escapes the characters of plain text that would be taken for markup.
var markdownText = strings.NewReplacer("*", `\*`, "<", `\<`, "$", `\$`, `\`, `\\`).Replace

func markdownCode(text string) string {
	if text == "" {
		return ""
	}
	return "`" + text + "`"
}

func markdownRow(cells ...string) string {
	row := "|"
	for _, cell := range cells {
		row += " " + strings.NewReplacer("|", `\|`, "\n", " ").Replace(cell) + " |"
	}
	return row + "\n"
}

func markdownTable(titles ...string) string {
	return "\n" + markdownRow(titles...) + strings.Repeat("|---", len(titles)) + "|\n"
}

func flagRow(f *pflag.Flag) string {
	name, value := "--"+f.Name, f.DefValue
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	kind, meaning := pflag.UnquoteUsage(f)
	if f.NoOptDefVal == "" {
		name += " " + kind
	}
	if value == "0" || value == "false" { // The help omits these too, because they mean that a flag is not set.
		value = ""
	}
	return markdownRow(markdownCode(name), markdownCode(value), markdownText(meaning))
}

func commandsPage() string {
	root := newRoot()
	index, sections := markdownTable("command", "purpose"), ""
	eachCommand(root, func(cmd *cobra.Command) {
		if cmd == root || cmd.Hidden || cmd.Parent().Name() == "completion" {
			return
		}
		heading := "###"
		if cmd.Parent() == root {
			heading = "##"
			index += markdownRow(fmt.Sprintf("[`%s`](#chronos-%[1]s)", cmd.Name()), cmd.Short)
		}
		sections += "\n" + heading + " " + cmd.CommandPath() + "\n\n" + commandHelp(cmd)
	})
	return "# Commands\n\n`chronos COMMAND --help` prints the same texts. " +
		"[The command line](../tools/command-line.md) explains the common flags.\n" + index + sections
}

// modelOf returns the command whose text and flags the section of cmd does not repeat, or else an empty command.
func modelOf(cmd *cobra.Command) *cobra.Command {
	var names []string
	switch {
	case cmd.Parent().Name() == "share":
		names = []string{"queue", cmd.Name()}
	case cmd.Flags().Lookup("s3-region") != nil:
		names = []string{"backup", "create"}
	}
	model, _, err := cmd.Root().Find(names)
	if err != nil || names == nil || model == cmd || model.Name() != names[len(names)-1] {
		return &cobra.Command{}
	}
	return model
}

func commandHelp(cmd *cobra.Command) string {
	model := modelOf(cmd)
	_, _ = cmd.UsageString(), model.UsageString() // Printing the help gives the flags their plain types and defaults.
	link := fmt.Sprintf("[`%s`](#%s)", strings.TrimPrefix(model.CommandPath(), "chronos "),
		strings.ReplaceAll(model.CommandPath(), " ", "-"))
	text, worksAlike := strings.TrimSpace(cmd.Long), cmd.Long != "" && cmd.Long == model.Long
	if text == "" || worksAlike {
		text = cmd.Short + "."
	}
	text = cmd.UseLine() + "\n\n" + text
	if cmd.Example != "" {
		text += "\n\nExamples:\n" + cmd.Example
	}
	text = "```text\n" + text + "\n```\n"
	if cmd.Name() == "serve" {
		return text + "\nThe server's flags have [their own page](flags.md).\n"
	}
	if worksAlike {
		text += "\nIt works like " + link + ".\n"
	}
	var rows, shared, common []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		// These two commands give the common names another meaning.
		savesProfile := cmd.Name() == "secure" || cmd.CommandPath() == "chronos profile set"
		switch {
		case f.Hidden:
		case !savesProfile && slices.Contains([]string{"output", "bootstrap", "profile", "http"}, f.Name):
			common = append(common, markdownCode("--"+f.Name))
		case model.Flag(f.Name) != nil && !model.Flag(f.Name).Hidden && flagRow(model.Flag(f.Name)) == flagRow(f):
			shared = append(shared, markdownCode("--"+f.Name))
		default:
			rows = append(rows, flagRow(f))
		}
	})
	if len(rows) > 0 {
		text += markdownTable("flag", "default", "meaning") + strings.Join(rows, "")
	}
	if len(shared) > 0 {
		text += "\nFlags as for " + link + ": " + strings.Join(shared, ", ") + ".\n"
	}
	if len(common) > 0 {
		text += "\nCommon flags: " + strings.Join(common, ", ") + ".\n"
	}
	return text
}

// flagsPage has every flag of the server, because TestServeHelpGroupsEveryFlag demands a section for each.
func flagsPage() string {
	text := "# Server flags\n\nEach flag of `chronos serve` can also be " +
		"[an environment variable or a key of the configuration file](../operate/run.md#configure-it).\n"
	flags, listed := newServe().Flags(), map[string]bool{}
	for _, section := range config.HelpSections {
		text += "\n## " + section.Title + "\n" + markdownTable("flag", "default", "meaning")
		for _, pattern := range section.Flags {
			flags.VisitAll(func(f *pflag.Flag) {
				if matches, _ := path.Match(pattern, f.Name); matches && !f.Hidden && !listed[f.Name] {
					text += flagRow(f)
					listed[f.Name] = true
				}
			})
		}
	}
	return text
}

func configsPage() string {
	section := func(title, introduction string, defs []metadata.ConfigDef) string {
		text := "\n## " + title + "\n\n" + introduction + "\n" + markdownTable("config", "default", "meaning")
		for _, def := range defs {
			text += markdownRow(markdownCode(def.Name), markdownCode(def.Default), markdownText(def.Doc))
		}
		return text
	}
	return "# Configs\n\nConfigs change at run time. `kafka-configs.sh` and any admin client can set them too.\n" +
		section("Topic configs", "Set these with `chronos topic alter`, and their defaults with `--topic-defaults`. "+
			"In a cluster, `min.insync.replicas` is 2 by default.", metadata.ConfigDefs) +
		section("Group configs", "Set these with `chronos queue config --config` or `chronos share config`, within the bounds of "+
			"[the server's flags](flags.md). `chronos queue create` sets "+
			"[other defaults](commands.md#chronos-queue-create).", metadata.GroupConfigDefs) +
		section("Broker configs", "Set these with `chronos cluster throttle`. With a rate of 0, a copy never ends.",
			metadata.BrokerConfigDefs)
}

func metricsPage() string {
	var rows []string
	metrics.Each(func(name, labels, kind, help string) {
		if labels != "" {
			name += "{" + labels + "}"
		}
		rows = append(rows, markdownRow(markdownCode(name), kind, markdownText(help)))
	})
	slices.Sort(rows)
	forwarder := "\n## The outbox\n\n[`chronos outbox`](../operate/outbox.md) serves these at its `--http-addr`. " +
		"Those of the table are absent while the database is away.\n" + markdownTable("metric", "kind", "meaning")
	for _, m := range outbox.Metrics {
		forwarder += markdownRow(markdownCode(m.Name), strings.ToLower(m.Kind.ToDTO().String()), markdownText(m.Help))
	}
	return "# Metrics\n\n`/metrics` serves these metrics, and those of the Go runtime and the process. " +
		"[Alert rules and a dashboard](../operate/run.md#alerts-and-dashboard) use them.\n" +
		markdownTable("metric", "kind", "meaning") + strings.Join(rows, "") + forwarder
}

// routesPage groups the routes by the first part of their paths, in the order of the OpenAPI document.
func routesPage(t *testing.T) string {
	t.Helper()
	const source = "server/httpapi/openapi.yaml"
	var document struct{ Paths yaml.Node }
	data, err := os.ReadFile(source)
	if err == nil {
		err = yaml.Unmarshal(data, &document)
	}
	if err != nil {
		t.Fatal(err)
	}
	subjects, rows := []string{}, map[string]string{}
	for route := range slices.Chunk(document.Paths.Content, 2) {
		subject := strings.Split(route[0].Value, "/")[2]
		if !slices.Contains(subjects, subject) {
			subjects = append(subjects, subject)
		}
		for method := range slices.Chunk(route[1].Content, 2) {
			if method[0].Value == "parameters" {
				continue
			}
			var operation struct {
				Summary, Description string
				Permission           string `yaml:"x-permission"`
			}
			if err := method[1].Decode(&operation); err != nil {
				t.Fatal(err)
			}
			purpose := strings.Join(strings.Fields(operation.Summary+". "+operation.Description), " ")
			rows[subject] += markdownRow(markdownCode(strings.ToUpper(method[0].Value)+" "+route[0].Value),
				markdownText(purpose), operation.Permission)
		}
	}
	text := "# HTTP routes\n\n[The HTTP API](http.md) has the rules that these routes share, and " +
		"[`openapi.yaml`](../../cmd/chronos/" + source + ") has their fields.\n" +
		"[The health probes](../operate/run.md#health) need no permission. " +
		"Their reasons, `/health/details` and `/metrics` need Describe on the cluster.\n"
	for _, subject := range subjects {
		text += "\n## " + subject + "\n" + markdownTable("route", "purpose", "permission") + rows[subject]
	}
	return text
}
