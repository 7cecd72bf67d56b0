package config

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const day = 24 * time.Hour

// row has all facts about one flag.
type row struct {
	name, help string
	value      pflag.Value // parses the text, checks its bounds, and sets the field
	isSwitch   bool        // needs no value on the command line
	reset      func()      // gives the field its default; nil if that is the zero value
	configs    []flagConfig
}

// typedRow is a row whose default the compiler checks.
type typedRow[T any] struct {
	*row
	field *T
}

// setting is a row or a typedRow.
type setting interface{ untyped() *row }

func (r *row) untyped() *row { return r }

func newFlag[T any](name string, value *flagvalue.Value[T], help string) typedRow[T] {
	_, isSwitch := any(value.Target).(*bool)
	return typedRow[T]{&row{name: name, help: help, value: value, isSwitch: isSwitch}, value.Target}
}

// preset sets the flag's default.
func (r typedRow[T]) preset(value T) typedRow[T] {
	r.reset = func() { *r.field = value }
	return r
}

// config makes DescribeConfigs report the flag's value as a broker config.
func (r *row) config(name string, kind metadata.ConfigType) *row {
	r.configs = append(r.configs, flagConfig{name, kind})
	return r
}

func (r *row) register(f *pflag.FlagSet) {
	flag := f.VarPF(r.value, r.name, "", r.help)
	if r.isSwitch {
		flag.NoOptDefVal = "true"
	}
}

// rowsOf returns the flags that another package defines.
func rowsOf(register func(*pflag.FlagSet)) (all []setting) {
	flags := new(pflag.FlagSet)
	register(flags)
	flags.VisitAll(func(f *pflag.Flag) {
		all = append(all,
			&row{name: f.Name, help: f.Usage, value: f.Value, isSwitch: f.NoOptDefVal != ""})
	})
	return all
}
