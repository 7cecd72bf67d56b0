package chronostest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// TB is the part of testing.TB that a server uses. *testing.T and *testing.B implement it.
type TB interface {
	Helper()
	Cleanup(func())
	Failed() bool
	Logf(format string, args ...any)
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Server is a single node that belongs to one test.
type Server struct {
	t      TB
	server *server.Server
}

// Start starts a server on free loopback ports, and returns when clients can use it. The server
// stops and its data is removed when the test ends. Start fails the test if the server cannot
// start.
//
// flags are those of chronos serve, such as "--num-partitions=4". CHRONOS_ environment variables
// are ignored.
func Start(t TB, flags ...string) *Server {
	t.Helper()
	c, err := configOf(flags)
	if err != nil {
		t.Fatalf("chronostest: %v", err)
	}
	log := &testLog{t: t}
	t.Cleanup(log.close)
	logger, err := log.logger(c.LogLevel)
	if err != nil {
		t.Fatalf("chronostest: %v", err)
	}
	s, err := server.Start(context.Background(), server.Options{
		Config: c, Logger: logger, LogLevels: log.levels, Version: "chronostest", OnFailure: log.fail,
	})
	if err != nil {
		t.Fatalf("chronostest: start the server: %v", err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("chronostest: stop the server: %v", err)
		}
	})
	if !s.AwaitCoordinators(context.Background()) {
		t.Fatalf("chronostest: the group and transaction coordinators did not start")
	}
	return &Server{t: t, server: s}
}

// configOf returns the settings of chronos serve --dev with the given flags.
func configOf(args []string) (config.Config, error) {
	c := config.Default()
	c.Dev, c.KafkaAddr, c.HTTPAddr = true, "127.0.0.1:0", "127.0.0.1:0"
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	c.Register(flags)
	switch err := flags.Parse(args); {
	case err != nil:
		return c, usage.FlagError(flags, err)
	case flags.NArg() > 0:
		return c, fmt.Errorf("%q is not a flag; write flags as --name=value", flags.Arg(0))
	case !c.Dev:
		return c, errors.New("the server always runs with --dev; remove that flag")
	}
	err := c.Resolve(flags, nil)
	return c, err
}

// Addr returns the bootstrap address for Kafka clients, as host:port.
func (s *Server) Addr() string { return s.server.KafkaAddr().String() }

// HTTPAddr returns the address of /v1, /health and /metrics, as host:port.
func (s *Server) HTTPAddr() string { return s.server.HTTPAddr().String() }

// Now returns the server's time, which is the real time plus all advances.
func (s *Server) Now() time.Time { return s.server.Now().Round(0) }

// Advance moves the server's clock forward by d. It stops at each due time on the way, so a daily
// record runs 14 times in 14 days. When it returns, consumers can read every record that has become
// due, except in paused topics. Advance(0) only waits for the records that are already due.
//
// Advance covers the records whose produce requests or transactions have completed, so flush
// asynchronous producers first. It does not wait for consumers.
//
// Advance fails the test if d is negative, if the clock would be more than 100 years ahead, if
// there are more than 25,000 due times on the way, or if the deliveries of one due time take more
// than 15 seconds. Like t.Fatal, it must be called from the test's goroutine.
func (s *Server) Advance(d time.Duration) {
	s.t.Helper()
	if err := s.server.Advance(context.Background(), d); err != nil {
		s.t.Fatalf("chronostest: Advance: %v", err)
	}
}
