package config

import (
	"strconv"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
)

func (c *Config) registerMonitoring(f *pflag.FlagSet) {
	f.Var(negated{flagvalue.Boolean(new(bool)), &c.HTTPLocalReads}, "http-allow-remote-reads",
		"let other machines read records over HTTP without a login; with false, they get only\n"+
			"what --metrics-addr serves. Enforced ACLs replace this flag")
	f.Lookup("http-allow-remote-reads").NoOptDefVal = "true"
	f.Var(flagvalue.Optional(flagvalue.Address(&c.MetricsAddr)), "metrics-addr",
		"another listen address that serves only /health, /metrics and the lag of groups")
}

// negated is a boolean flag whose field holds the opposite. A Config that a program has built
// without the field then behaves as the flag's default.
type negated struct {
	pflag.Value
	opposite *bool
}

func (n negated) String() string { return strconv.FormatBool(!*n.opposite) }

func (n negated) Set(text string) error {
	err := n.Value.Set(text)
	if err == nil {
		*n.opposite = n.Value.String() != "true"
	}
	return err
}
