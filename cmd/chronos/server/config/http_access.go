package config

import (
	"net"
	"strconv"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
)

// This file derives from the Kafka listeners who may use the HTTP port without a login.

// HasLogins reports whether the server checks credentials, which it then does at every port.
func (c *Config) HasLogins() bool {
	return c.Authorization() != authz.Off ||
		c.hasListener(func(l Listener) bool { return l.Authenticates })
}

// NeedsLogin reports whether every Kafka listener needs a login.
func (c *Config) NeedsLogin() bool {
	return !c.hasListener(func(l Listener) bool { return !l.Authenticates })
}

// AllowsRemoteReads reports whether other machines may read records over HTTP without a login. By
// default, they may if whoever reaches the bound HTTP address can do so over Kafka's protocol. A
// proxy for an address on loopback may have any clients.
func (c *Config) AllowsRemoteReads(web net.Addr) bool {
	if c.HTTPRemoteReads || c.HTTPLocalReads {
		return !c.HTTPLocalReads
	}
	webHost, _, _ := net.SplitHostPort(c.HTTPAddr)
	return c.hasListener(func(l Listener) bool {
		host, _, _ := net.SplitHostPort(l.Addr)
		return !l.Authenticates && (host == "" || net.ParseIP(host).IsUnspecified() ||
			host == webHost && !IsLoopback(web.String()))
	})
}

// remoteReads is the value of --http-allow-remote-reads, which is empty until it is set.
type remoteReads struct{ c *Config }

func (r remoteReads) Type() string { return flagvalue.Boolean(new(bool)).Type() }

func (r remoteReads) String() string {
	if !r.c.HTTPRemoteReads && !r.c.HTTPLocalReads {
		return ""
	}
	return strconv.FormatBool(!r.c.HTTPLocalReads)
}

func (r remoteReads) Set(text string) error {
	isOn := false
	if text != "" {
		if err := flagvalue.Boolean(&isOn).Set(text); err != nil {
			return err
		}
	}
	r.c.HTTPRemoteReads, r.c.HTTPLocalReads = isOn, !isOn && text != ""
	return nil
}
