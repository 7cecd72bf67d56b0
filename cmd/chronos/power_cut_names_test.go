package main

import (
	"github.com/chronosdb/chronosdb/cmd/chronos/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/health"
)

// What power_cut_test.go calls the constructors of packages config and health.
var (
	defaultConfig = config.Default
	newHealth     = health.NewProbes
)
