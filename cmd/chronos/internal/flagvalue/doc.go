// Package flagvalue parses and formats flag values, such as addresses, sizes, durations and
// enumerations.
//
// Value implements pflag.Value. The command line, the environment and the configuration file all
// set values through it, so an invalid value gets the same error from every source. The package
// defines no flags itself. It imports usage and, for durations, log/batch.
package flagvalue
