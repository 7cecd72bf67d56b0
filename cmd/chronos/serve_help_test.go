package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

func TestServeHelpGroupsEveryFlag(t *testing.T) {
	t.Parallel()
	_, help, _ := run(t, command(t, "serve", "--help"))
	if _, rest, found := strings.Cut(help, usage.OtherFlags); found {
		t.Errorf("give these flags a row in package config%s", rest)
	}
	newServe().Flags().VisitAll(func(flag *pflag.Flag) {
		entry := regexp.MustCompile(`(?m)^  --` + flag.Name + `\s`)
		if n := len(entry.FindAllString(help, -1)); n != 1 && !flag.Hidden {
			t.Errorf("--%s is listed %d times", flag.Name, n)
		}
	})
	for line := range strings.SplitSeq(help, "\n") {
		if len(line) > 100 {
			t.Errorf("this line has %d columns: %s", len(line), line)
		}
	}
}

func TestUnrelatedNamesGetNoSuggestion(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"migrate":                  `unknown command "migrate"; see chronos --help`,
		"--version":                "unknown flag --version; remove it, or see --help",
		"consume orders --group g": "unknown flag --group; remove it, or see --help",
		"serve --log-format=xml":   `--log-format "xml": want one of auto, console, json`,
		"serve --config=unread.yml": "unknown environment variable CHRONOS_COLOUR; unset it, or see chronos serve --help. " +
			"The server takes every variable that begins with CHRONOS_ for its own, so rename it if it is your application's",
	} {
		cmd := command(t, strings.Fields(line)...)
		cmd.Env = append(cmd.Env, "CHRONOS_COLOUR=red")
		if code, _, stderr := run(t, cmd); code != exitUsage || stderr != "chronos: "+want+"\n" {
			t.Errorf("chronos %s: exit %d, %q; want %q", line, code, stderr, want)
		}
	}
}

func TestHelpHasNoGoTypesOrDoubledDefaults(t *testing.T) {
	t.Parallel()
	bad := regexp.MustCompile(`.*(--\S+ (u?int\d+|\w+(Slice|Array))\b|\(default \[\]|\(default.*\(default).*`)
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		for _, line := range bad.FindAllString(cmd.UsageString(), -1) {
			// The help must keep every default of the released version, so consume explains its empty list.
			if !strings.HasSuffix(line, " read only these partitions; an empty list means all (default [])") {
				t.Errorf("%s: %s", cmd.CommandPath(), line)
			}
		}
		for _, sub := range cmd.Commands() {
			check(sub)
		}
	}
	check(newRoot())
	expect(t, nil, "consume --help", 0, "--partition ints ")
	expect(t, nil, "consume --help", 0, "(default 127.0.0.1:9092)\n")
	expect(t, nil, "doctor --help", 0, "(default 127.0.0.1:8080)\n")
	expect(t, nil, "produce --help", 0, "retriable error (default 30)\n")
}

func TestRootHelpGroupsTheCommands(t *testing.T) {
	t.Parallel()
	_, help, _ := run(t, command(t, "--help"))
	for _, want := range []string{
		`\[command\]\n\nBasics:\n  serve .*\n  produce .*\n  consume .*\n  schedule .*\n\n`,
		`\nAdditional Commands:\n(  (profile|version|completion|help) .*\n)+\n`,
	} {
		if !regexp.MustCompile(want).MatchString(help) {
			t.Errorf("nothing matches %s in\n%s", want, help)
		}
	}
}

func TestHelpShowsSwitchesWithoutValues(t *testing.T) {
	t.Parallel()
	eachCommand(newRoot(), func(cmd *cobra.Command) {
		cmd.InitDefaultHelpFlag()
		help := cmd.UsageString()
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			if flag.Hidden || flag.NoOptDefVal != "true" {
				return
			}
			name := "--" + flag.Name
			if !strings.Contains(help, name+"  ") && !strings.Contains(help, name+"\n") {
				t.Errorf("%s shows a value after %s", cmd.CommandPath(), name)
			}
			if flag.DefValue == "true" && !strings.Contains(help, name+"=false") {
				t.Errorf("%s does not say how to turn %s off", cmd.CommandPath(), name)
			}
		})
	})
	expect(t, nil, "version --help=false", 0, "chronos "+version)
}
