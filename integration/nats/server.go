package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// The sync modes of the serve command.
const (
	syncDefault = "default"
	syncAlways  = "always"
)

// readyMax is the start-up timeout. It is long because the server may load millions of schedules.
const readyMax = 5 * time.Minute

// serve runs a server until SIGTERM.
func serve(args []string) error {
	if len(args) != 4 {
		return fmt.Errorf("want a NATS and an HTTP address, a directory and a sync mode, got %q", args)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, os.Interrupt)
	s, err := start(args[0], args[2], args[3])
	if err != nil {
		return err
	}
	// The exit of the process ends this goroutine.
	go func() { _ = http.ListenAndServe(args[1], health{}) }()
	<-stop
	s.Shutdown()
	s.WaitForShutdown()
	return nil
}

// health always responds with OK, because the HTTP listener opens only after NATS is ready.
type health struct{}

func (health) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	_, _ = io.WriteString(w, "OK\n") // The benchmark retries.
}

// start starts a server that stores its JetStream data in dir.
func start(addr, dir, sync string) (*server.Server, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("address: %w", err)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		return nil, fmt.Errorf("port: %w", err)
	}
	o := &server.Options{
		Host: host, Port: n, JetStream: true, StoreDir: dir, NoSigs: true, NoLog: true,
	}
	switch sync {
	case syncDefault: // The zero options select the server's default.
	case syncAlways:
		// This is equivalent to "sync_interval: always".
		o.SyncAlways, o.SyncInterval = true, 2*time.Minute
	default:
		return nil, fmt.Errorf("sync mode %q is neither %s nor %s", sync, syncDefault, syncAlways)
	}
	s, err := server.NewServer(o)
	if err != nil {
		return nil, fmt.Errorf("create the server: %w", err)
	}
	s.Start()
	if !s.ReadyForConnections(readyMax) {
		return nil, errors.New("the server is not ready")
	}
	return s, nil
}
