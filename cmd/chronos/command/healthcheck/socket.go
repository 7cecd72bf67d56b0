package healthcheck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	wordReady, wordUnready = "ready", "unready"
	// acceptPause follows a failure to accept, such as a lack of file descriptors.
	acceptPause = 100 * time.Millisecond
)

var (
	errNoServer = errors.New("no server runs in this container, or it has only just been started")
	errUnready  = errors.New("the server is not ready; its log and chronos doctor give the reason")
)

// Socket returns the name of this container's socket, or "" on a system without such sockets. The
// name identifies the root directory, because containers can share a network namespace.
func Socket() string {
	var root syscall.Stat_t
	if runtime.GOOS != "linux" || syscall.Stat("/", &root) != nil {
		return ""
	}
	return fmt.Sprintf("@chronosdb-health-%d-%d", root.Dev, root.Ino)
}

// Responder answers chronos healthcheck for a server.
type Responder struct {
	listener net.Listener // nil if the socket is not available
	tasks    *task.Group
	isReady  atomic.Pointer[func() bool]
}

// Listen returns a Responder that reports "not ready" until Follow is called. It does nothing if
// the socket is taken, as it is for a machine's second server. The caller must call Close.
func Listen(socket string, c clock.Clock) *Responder {
	r := &Responder{tasks: task.NewGroup()}
	r.Follow(func() bool { return false })
	if socket == "" {
		return r
	}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return r
	}
	r.listener = listener
	r.tasks.Loop(c, 0, nil, func() time.Duration {
		for {
			conn, err := listener.Accept()
			if err != nil { // Close ends the loop this way.
				return acceptPause
			}
			r.respond(conn)
		}
	})
	return r
}

// Follow makes the Responder report the result of isReady, which must not block.
func (r *Responder) Follow(isReady func() bool) { r.isReady.Store(&isReady) }

func (r *Responder) respond(conn net.Conn) {
	word := wordUnready
	if isReady := *r.isReady.Load(); isReady() {
		word = wordReady
	}
	_, _ = io.WriteString(conn, word) // The word fits into the buffer, and the client may have left.
	_ = conn.Close()
}

// Close frees the socket.
func (r *Responder) Close() {
	if r.listener != nil {
		_ = r.listener.Close() // Nothing is buffered.
	}
	r.tasks.Stop()
}

// ask returns nil if the server at the socket is ready.
func ask(ctx context.Context, socket string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return errNoServer
	} else if err != nil {
		return fmt.Errorf("the server does not respond: %w", err)
	}
	defer func() { _ = conn.Close() }() // Nothing was written.
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	word, err := io.ReadAll(io.LimitReader(conn, int64(len(wordUnready))))
	switch {
	case err != nil:
		return errors.New("the server does not respond; its log may give the reason")
	case string(word) != wordReady:
		return errUnready
	}
	return nil
}
