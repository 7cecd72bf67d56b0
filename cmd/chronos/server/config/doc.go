// Package config makes one Config of the flags, the environment and the configuration file of
// chronos serve.
//
// The way is Default, Register, the command line, ApplySources, Check. A new setting is a field of
// Config with its default and its flag (config.go; groups.go and consumer.go for those of groups);
// its environment variable and its key follow from the flag's name. broker_configs.go shows it to
// Kafka's tools, package main hands it to the part that it is for, and tests want a row in
// docs/configuration.md. Nothing is opened or started here.
package config
