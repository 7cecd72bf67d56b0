package harness

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// unknownTopicPatience is how long kgo's defaults wait for an unknown topic: four retries, with
	// five seconds between refreshes of the metadata.
	unknownTopicPatience = 20 * time.Second
	dialMax              = 10 * time.Second // kgo's default
	// reapMax is how long a server that has died may take to be reaped after its sockets have closed.
	reapMax = 2 * time.Second
)

// processes has the latest process of each Server, by Kafka address.
var processes sync.Map

// Quick returns options that make kgo retry after pause, followed by more. The client reacts sooner
// than one with default settings, but tolerates nothing more, except as DialClient says.
func Quick(pause time.Duration, more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.MetadataMinAge(pause), kgo.RetryBackoffFn(func(int) time.Duration { return pause }),
		kgo.UnknownTopicRetries(int(unknownTopicPatience / pause)), kgo.Dialer(DialClient),
	}, more...)
}

// DialClient is a dialer for kgo in tests that kill servers. If a server dies before its first
// response on a connection, kgo blames its own settings and gives up, as it does with Kafka. The
// connection therefore reports the death of its server as a reset, which kgo retries. It hides
// nothing that a running server does, and nothing of this version's orderly stop. The stop of an
// earlier release leaves requests unanswered, and so counts as a death.
func DialClient(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: dialMax}).DialContext(ctx, network, addr)
	if p, ok := processes.Load(addr); ok && err == nil {
		return mortalConn{conn, p.(*Process)}, nil
	}
	return conn, err
}

// DialTLS replaces kgo.DialTLSConfig, which kgo refuses beside a dialer.
func DialTLS(config *tls.Config) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialMax)
		defer cancel()
		plain, err := DialClient(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		own := config.Clone()
		if own.ServerName == "" {
			own.ServerName, _, _ = net.SplitHostPort(addr) // DialClient has accepted the address.
		}
		conn := tls.Client(plain, own)
		if err := conn.HandshakeContext(ctx); err != nil {
			_ = plain.Close()
			return nil, err
		}
		return conn, nil
	})
}

type mortalConn struct {
	net.Conn
	server *Process
}

// Read implements net.Conn.
func (c mortalConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, io.EOF) && (c.server.launch.isReleased || !c.server.isStopping.Load()) {
		select {
		case <-c.server.exited:
			return n, os.NewSyscallError("read", syscall.ECONNRESET)
		case <-time.After(reapMax):
		}
	}
	return n, err
}
