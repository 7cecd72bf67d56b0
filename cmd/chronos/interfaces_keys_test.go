package main

import "testing"

func TestGrowingAQueueThatControlsKeysWarns(t *testing.T) {
	var cases []interfaceCase
	for flag, warns := range map[string]bool{
		"--ordered": true, "--key-concurrency 1": true, "--key-rate 5/s": true, "--concurrency 1": false,
	} {
		c := interfaceCase{
			name: flag, given: []string{"queue create NAME --partitions 1 " + flag}, command: "topic alter NAME --partitions 2",
		}
		if warns {
			c.want.warnings = []string{"partitioner=murmur2_random"}
		}
		cases = append(cases, c)
	}
	compareInterfaces(t, cases)
}
