package httpserver

import (
	"crypto/tls"
	"net"
	"net/http"
)

// watchCertificate is part of the http.Server.ConnState hook. It lets a reload of the certificates
// end a connection that is kept alive, or whose response takes long.
func (o *Options) watchCertificate(conn net.Conn, state http.ConnState) {
	encrypted, ok := conn.(*tls.Conn)
	if !ok || !o.Certificates.HasClientCA() {
		return
	}
	switch clients := o.Certificates.Clients(); state {
	case http.StateActive:
		clients.Add(conn, encrypted.ConnectionState(), func(cause error) {
			o.Gate.ConnectionEnded(conn.RemoteAddr().String(), cause)
			_ = encrypted.NetConn().Close() // Closing a TLS connection sends an alert, which may block.
		})
	case http.StateClosed, http.StateHijacked:
		clients.Remove(conn)
	case http.StateNew, http.StateIdle:
	}
}
