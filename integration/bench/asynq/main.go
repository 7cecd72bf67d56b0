package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"time"
)

// load holds the command line.
type load struct {
	addr, payload                   string
	jobs, rate                      int
	seconds, lead                   float64
	producers, workers, concurrency int
}

// result is the output of a command.
type result struct {
	Jobs    int             `json:"jobs,omitempty"`
	Elapsed time.Duration   `json:"elapsed,omitempty"`
	Overran time.Duration   `json:"overran,omitempty"`
	Late    []time.Duration `json:"late,omitempty"`
}

var commands = map[string]func(load) (result, error){
	"enqueue": func(l load) (result, error) { return enqueue(l, nil) }, "work": work, "delay": delay,
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "asynq:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) < 2 || commands[args[0]] == nil {
		return errors.New("usage: asynq enqueue|work|delay HOST:PORT [flags]")
	}
	l, f := load{addr: args[1]}, flag.NewFlagSet(args[0], flag.ExitOnError)
	f.StringVar(&l.payload, "payload", "", "the content of each job")
	f.IntVar(&l.jobs, "jobs", math.MaxInt, "the number of jobs")
	f.Float64Var(&l.seconds, "seconds", math.Inf(1), "how long to enqueue")
	f.IntVar(&l.rate, "rate", 1, "delayed jobs that become due per second")
	f.Float64Var(&l.lead, "lead", 0, "seconds until the first delayed job is due")
	f.IntVar(&l.producers, "producers", 1, "concurrent calls of Enqueue")
	f.IntVar(&l.workers, "workers", 1, "asynq servers")
	f.IntVar(&l.concurrency, "concurrency", 1, "concurrent jobs of each server")
	_ = f.Parse(args[2:]) // Parse exits on an error.
	r, err := commands[args[0]](l)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}
