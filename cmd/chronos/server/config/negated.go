package config

import (
	"strconv"

	"github.com/spf13/pflag"
)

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
