// Package config builds a Config from the flags, the environment and the configuration file of
// chronos serve. It opens and starts no part of the server.
//
// Call Default and Register, parse the command line, and then call Resolve.
//
// To add a setting:
//  1. Add a field in config.go or in the file for its subject.
//  2. Add a row to its help section in a flags_*.go file, with its bounds, default and broker
//     config. The environment variable and the YAML key are derived from the flag's name. Add a
//     row in limits.go if the setting can contradict another.
//  3. Pass it to its component in package server.
//  4. Run make docs. If Kafka has the setting, add a row to docs/kafka/differences.md. Tests check
//     both.
package config
