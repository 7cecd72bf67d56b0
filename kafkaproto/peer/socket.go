package peer

import (
	"net"
	"net/netip"
	"time"
)

// keepAlive detects peers that disappear without closing the connection. TCP_NODELAY needs no
// setting, because package net enables it by default.
var keepAlive = net.KeepAliveConfig{
	Enable: true, Idle: 5 * time.Second, Interval: time.Second, Count: 5,
}

// checkPlaintext rejects a non-loopback "ip:port" address unless TLS or AllowPlaintext is set.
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
