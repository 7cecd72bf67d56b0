package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

func TestNoFlagDropsAValue(t *testing.T) {
	t.Parallel()
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		path := strings.Fields(cmd.CommandPath())[1:]
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			check := func(a, b string) error {
				return usage.CheckRepeats(cmd.Root(), append(path, "--"+f.Name+"="+a, "--"+f.Name+"="+b))
			}
			_, isList := f.Value.(pflag.SliceValue)
			isRefused := check("1", "2") != nil
			if isList && isRefused || !isList && !isRefused && f.Annotations["repeatable"] == nil || check("1", "1") != nil {
				t.Errorf("%s --%s: two values are refused: %v", cmd.CommandPath(), f.Name, isRefused)
			}
		})
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(newRoot())
	for _, line := range []string{"cluster recover --lost 1 --lost 2", "queue work q -- echo --count 1 --count 2"} {
		if err := usage.CheckRepeats(newRoot(), strings.Fields(line)); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestInputThatWouldNotBeObeyedIsAUsageError(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"schedule cancel -t a --id a --id b":                             `--id is given as "a" and as "b"`,
		"schedule cancel -t a --topic b --id a":                          `--topic is given as "a" and as "b"`,
		"schedule put -t a --at 1 --due 2":                               `--at is given as "1" and as "2"`,
		"serve --topic-defaults a=1 --topic-defaults b=1":                "--topic-defaults is given as",
		"topic create a --config retention.ms=1 --config retention.ms=2": `retention.ms is given as "1" and as "2"`,
		"topic alter a --config retention.ms=1 --partitions 0":           "--partitions is 0",
		"schedule put -t a --value x --in 30":                            `--in: "30" has no unit; write one`,
		"produce a --jitter 30":                                          `--jitter: "30" has no unit`,
		"produce a --key-delimiter=":                                     "--key-delimiter is empty",
		"produce a -n -1":                                                "--count is -1",
		"consume a -n -1":                                                "--count is -1",
		"consume a -o json -f %s":                                        "--format would have no effect",
		"consume a --until=":                                             "--until is empty",
		"schedule count --topic=":                                        "the name is empty",
		"doctor --data-dir=":                                             "not an empty value",
		"schedule put -t a --in 1s -H chronos-job-deadline=1":            "the server sets this header",
		"queue create a --ordered --key-concurrency 2":                   "has no effect with --ordered",
		"backup create bucket/a --s3-region eu":                          "write s3://bucket/a, or ./bucket/a",
		"clock advance 30":                                               "has no unit",
		"queue create a --dead-letter-retention 6M":                      "could be minutes or months; write 6m",
		"queue create a --rate 100/M":                                    "could be minutes or months; write 100/m",
		"serve --dedup-ttl 1H30M":                                        "could be minutes or months",
	} {
		wantOutput(t, exitUsage, want, strings.Fields(line)...)
	}
}

func TestMisspelledNamesAreRefused(t *testing.T) {
	t.Parallel()
	at := " --bootstrap " + start(t, t.TempDir()).kafka
	expect(t, nil, "schedule put -t a --id b --in 1h --value x"+at, 0, "accepted")
	expect(t, nil, "schedule get -t a --id b --raw -o json"+at, exitUsage, "--raw and -o json")
	expect(t, nil, "topic alter a --default retention.m"+at, exitFailed, "did you mean retention.ms?")
	expect(t, nil, "share config a --default share.isolation"+at, exitFailed, `no config "share.isolation"`)
	expect(t, nil, "group list --state Stabel"+at, exitUsage, "did you mean Stable?")
	expect(t, nil, "group list --type shared"+at, exitUsage, "did you mean share?")
	expect(t, nil, "txn list --state open"+at, exitUsage, `--state "open"`)
}
