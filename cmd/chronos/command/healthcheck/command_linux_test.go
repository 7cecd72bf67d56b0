package healthcheck

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/log/clock"
)

func newSocket() string { return "@chronosdb-test-" + cryptorand.Text() }

func checkIn(t *testing.T, socket, first string) error {
	root, cmd := &cobra.Command{Use: "chronos", Args: cobra.ArbitraryArgs}, New()
	root.AddCommand(cmd, &cobra.Command{Use: "serve"}, &cobra.Command{Use: "relay"})
	cmd.SetContext(t.Context())
	cmd.SetOut(io.Discard)
	return check(cmd, socket, strings.Fields(first))
}

func TestCheckFollowsItsOwnServer(t *testing.T) {
	socket := newSocket()
	expect := func(when string, want error) {
		t.Helper()
		if err := checkIn(t, socket, "/chronos serve"); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", when, err, want)
		}
	}
	r := Listen(socket, clock.Real())
	expect("during the start", errUnready)
	for _, name := range []string{socket, newSocket(), ""} {
		other := Listen(name, clock.Real())
		other.Follow(func() bool { return true })
		expect("beside a ready server", errUnready)
		other.Close()
	}
	if err := checkIn(t, socket, "/chronos relay"); !errors.Is(err, errUnready) {
		t.Errorf("beside another command: %v", err)
	}
	r.Follow(func() bool { return true })
	expect("after the start", nil)
	r.Close()
	expect("after the stop", errNoServer)
}

func TestOnlyAnotherCommandPassesWithoutAServer(t *testing.T) {
	for first, want := range map[string]error{
		"/chronos relay --from kafka serve":     nil,
		"/sbin/docker-init -- /chronos relay":   nil,
		"/chronos serve --data-dir relay":       errNoServer,
		"/chronos --config relay serve":         errNoServer,
		"/sbin/docker-init -- /chronos serve":   errNoServer,
		"/chronos healthcheck":                  errNoServer,
		"/bin/sh /start.sh --name chronos nope": errNoServer,
		"/sbin/init":                            errNoServer,
		"":                                      errNoServer,
	} {
		if err := checkIn(t, newSocket(), first); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", first, err, want)
		}
	}
}

func TestAFrozenServerFails(t *testing.T) {
	socket := newSocket()
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error)
	go func() { result <- ask(ctx, socket) }()
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	cancel()
	if err := <-result; err == nil || !strings.Contains(err.Error(), "does not respond") {
		t.Errorf("got %v", err)
	}
}
