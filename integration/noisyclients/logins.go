package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// floodAddresses is the number of loopback addresses that unauthenticated clients come from.
	floodAddresses = 10
	// refusalMax is far below the server's login timeout, and stallMax is a little above it.
	refusalMax = 5 * time.Second
	stallMax   = 15 * time.Second
)

// logins returns the scenarios in which clients never authenticate. Their server is always secure.
func logins() []scenario {
	return []scenario{
		{
			name: "failed-logins", clients: 500, secure: true, strict: true,
			about: "500 clients at 10 addresses try wrong passwords and unknown users without a pause",
			setup: unauthenticated(0, failLogin),
		},
		{
			name: "stalled-handshakes", clients: 2000, secure: true,
			about: "2,000 clients stop at various points of the TLS handshake and the SASL exchange",
			setup: unauthenticated(reconnectBackoff, stallLogin),
		},
		{
			name: "frames-before-login", clients: 4, secure: true,
			about: "four clients send oversized, malformed and out-of-order frames instead of logging in",
			setup: unauthenticated(5*time.Millisecond, sendBeforeLogin),
		},
	}
}

// unauthenticated returns the setup for clients that repeatedly open a TCP connection and call act.
// They do not share the probe's address, because the server delays all logins from an address at
// which many have failed.
func unauthenticated(
	interval time.Duration, act func(c *noisyClients, s *conn, n int) error,
) func(context.Context, *noisyClients) (clientFunc, error) {
	return func(_ context.Context, c *noisyClients) (clientFunc, error) {
		return func(ctx context.Context, i int) error {
			from := &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+i%floodAddresses))}
			for n := i; ctx.Err() == nil; n++ {
				s, err := dial(ctx, from, c.addr)
				if err != nil {
					return err
				}
				err = act(c, s, n)
				_ = s.Close() // the connection is no longer needed
				if err != nil {
					return err
				}
				pause(ctx, interval)
			}
			return nil
		}, nil
	}
}

func failLogin(c *noisyClients, s *conn, n int) error {
	s.startTLS(c.tls)
	switch err := s.login([]string{user, "nobody"}[n%2], "guess-"+strconv.Itoa(n)); {
	case err == nil:
		return errors.New("a wrong password was accepted")
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		c.count("logins refused")
	default:
		c.count("logins unfinished")
	}
	return nil
}

// helloRecord is a full TLS record that starts a ClientHello of almost 64 KiB.
var helloRecord = append([]byte{0x16, 3, 1, 0x40, 0, 1, 0, 0xff, 0}, make([]byte, 16<<10-4)...)

// partialLogins holds what a client sends before it stalls.
var partialLogins = []struct {
	inTLS bool
	sent  []byte
}{
	{false, nil},
	{false, helloRecord[:100]},
	{false, slices.Repeat(helloRecord, 3)},
	{true, plainHandshake},
	{true, slices.Concat(plainHandshake,
		frame(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: make([]byte, 60_000)})[:30_000])},
}

func stallLogin(c *noisyClients, s *conn, n int) error {
	partial := partialLogins[n%len(partialLogins)]
	if partial.inTLS {
		s.startTLS(c.tls)
	}
	c.count("logins begun")
	return s.expectClose(partial.sent, stallMax)
}

// forbiddenFrames holds byte sequences that must close a connection that has not authenticated.
var forbiddenFrames = [][]byte{
	{0, 1, 0, 1}, // one byte above the limit
	{0x7f, 0xff, 0xff, 0xff},
	{0xff, 0xff, 0xff, 0xff},
	{0, 0, 0, 15, 0, 18, 0, 3, 0, 0, 0, 1, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f}, // 4 billion tags
	[]byte("GET / HTTP/1.1\r\n\r\n"),
	frame(kmsg.NewPtrMetadataRequest()),
	frame(kmsg.NewPtrSASLAuthenticateRequest()),
	slices.Repeat(plainHandshake, 2),
	slices.Concat(plainHandshake, frame(fetch(victimTopic, 1000))),
	slices.Repeat(frame(kmsg.NewPtrApiVersionsRequest()), 100),
}

func sendBeforeLogin(c *noisyClients, s *conn, n int) error {
	s.startTLS(c.tls)
	c.count("frames sent")
	return s.expectClose(forbiddenFrames[n%len(forbiddenFrames)], refusalMax)
}

// expectClose sends bytes and checks that the server closes the connection within the given time.
func (c *conn) expectClose(sent []byte, within time.Duration) error {
	_ = c.SetDeadline(time.Now().Add(within)) // this fails only on a closed connection
	_, err := c.Write(sent)
	if err == nil {
		_, err = io.Copy(io.Discard, c)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("the connection is still open %v after the bytes %.20x", within, sent)
	}
	return nil
}
