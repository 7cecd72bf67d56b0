package httpserver

import (
	"io"
	"strings"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
)

// handshakeLog filters the error log of an http.Server, which has no other hook for failed TLS
// handshakes. It sends them to the audit log, which counts repeats, so that a client cannot flood
// the server's log.
type handshakeLog struct {
	gate   *httpauth.Gate
	others io.Writer
	failed atomic.Int64
}

// Write handles one line of the log.
func (l *handshakeLog) Write(line []byte) (int, error) {
	rest, ok := strings.CutPrefix(string(line), "http: TLS handshake error from ")
	if !ok {
		return l.others.Write(line)
	}
	// A TCP probe connects and disconnects without a handshake.
	if remote, cause, _ := strings.Cut(strings.TrimSpace(rest), ": "); cause != io.EOF.Error() {
		l.failed.Add(1)
		l.gate.HandshakeFailed(remote, cause)
	}
	return len(line), nil
}
