package peer

import (
	"net"
	"net/netip"
	"time"
)

// keepAlive ends connections whose other side has vanished without a word. TCP_NODELAY needs no
// setting: package net turns it on for every connection.
var keepAlive = net.KeepAliveConfig{
	Enable: true, Idle: 5 * time.Second, Interval: time.Second, Count: 5,
}

// checkPlaintext refuses an IP address with port if frames would cross a network unprotected and
// nobody has asked for that.
func (n *Network) checkPlaintext(addr string) error {
	if n.o.TLS != nil || n.o.AllowPlaintext {
		return nil
	}
	if parsed, err := netip.ParseAddrPort(addr); err == nil {
		// A dial to 0.0.0.0 or :: stays on this machine too.
		if ip := parsed.Addr().Unmap(); ip.IsLoopback() || ip.IsUnspecified() {
			return nil
		}
	}
	return faultf("plain text", "%s is not a loopback address, and this broker has no TLS for "+
		"peers; set %s, or --peer-allow-plaintext if everybody on the network is trusted",
		addr, tlsFlags)
}
