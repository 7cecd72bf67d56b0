package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

func TestRelayRefusesBadArguments(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	const alone, beside = "--to localhost:1 ", "--kafka localhost:1 --chronos localhost:2 "
	for args, want := range map[string]string{
		"":                               "name at least one topic",
		alone:                            "name at least one topic",
		alone + "a":                      "--from is required",
		alone + "a,b":                    "with spaces between topics",
		alone + "a:":                     "write SOURCE or SOURCE:TARGET",
		alone + "a:b:c":                  "write SOURCE or SOURCE:TARGET",
		alone + "a --name x/y":           "--name: ",
		alone + "a:b --rejected-topic b": "is also a target",
		alone + "a --rejected-topic x/y": "--rejected-topic: ",
		"a --from localhost":             "an address needs a port",
		"a --from SSL://localhost:9093":  "TLS and SASL are settings of",
		"-t a":                           "--kafka is required",
		"a --kafka localhost:1":          "--chronos is required",
		beside + alone + "a":             "use either",
		beside + "a,b":                   "with spaces between topics",
		beside + "a:b:c:d":               "write TOPIC or INPUT:TOPIC:OUTPUT",
		beside + "a:a":                   "would circle forever",
		beside + "a --name x/y":          "--name: ",
		beside + "a --rejected-topic a":  "is also a target",
		beside + "a --start soon":        "neither earliest nor latest",
	} {
		root := newRoot()
		root.SetArgs(strings.Fields("relay " + args))
		if err := root.Execute(); !errors.As(err, new(*usage.Error)) || !strings.Contains(err.Error(), want) {
			t.Errorf("relay %s: %v, want a usage error with %q", args, err, want)
		}
	}
}
