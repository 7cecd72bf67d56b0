package main

import (
	"encoding/json"
	"fmt"
	"os"
)

// commands maps the first argument to its command.
var commands = map[string]func(args []string) error{
	"serve": serve, "accept": withClient("accept", accept), "fill": withClient("fill", fill),
	"deliver": withClient("deliver", deliver), "probe": withClient("probe", probe),
	"traffic": traffic, "consume": withClient("consume", consume),
	"sync": withClient("sync", publishSync),
}

func main() {
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr,
			"usage: nats serve|accept|fill|deliver|probe|traffic|consume|sync ADDR ...")
		os.Exit(2)
	}
	if err := commands[os.Args[1]](os.Args[2:]); err != nil {
		fmt.Fprintf(os.Stderr, "nats %s: %v\n", os.Args[1], err)
		os.Exit(1)
	}
}

// printJSON writes v to stdout as one line of JSON.
func printJSON(v any) error {
	if err := json.NewEncoder(os.Stdout).Encode(v); err != nil {
		return fmt.Errorf("print the result: %w", err)
	}
	return nil
}
