package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

func TestRelayRefusesBadArguments(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	for args, want := range map[string]string{
		"":                              "name at least one topic",
		"a":                             "--from is required",
		"a,b":                           "with spaces between topics",
		"a:":                            "write SOURCE or SOURCE:TARGET",
		"a:b:c":                         "write SOURCE or SOURCE:TARGET",
		"a --name x/y":                  "--name: ",
		"a:b --rejected-topic b":        "is also a target",
		"a --rejected-topic x/y":        "--rejected-topic: ",
		"a --from localhost":            "an address needs a port",
		"a --from SSL://localhost:9093": "TLS and SASL are settings of",
	} {
		root := newRoot()
		root.SetArgs(strings.Fields("relay " + args))
		if err := root.Execute(); !errors.As(err, new(*usage.Error)) || !strings.Contains(err.Error(), want) {
			t.Errorf("relay %s: %v, want a usage error with %q", args, err, want)
		}
	}
}
