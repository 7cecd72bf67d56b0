//go:build !linux

package main

import (
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func exactCPU(pid int) (time.Duration, error) { return harness.CPU(pid) }
