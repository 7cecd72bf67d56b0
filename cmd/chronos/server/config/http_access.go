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
	if c.HTTPRemoteReads != "" {
		return c.HTTPRemoteReads == "true"
	}
	webHost, _, _ := net.SplitHostPort(c.HTTPAddr)
	return c.hasListener(func(l Listener) bool {
		host, _, _ := net.SplitHostPort(l.Addr)
		return !l.Authenticates && (host == "" || net.ParseIP(host).IsUnspecified() ||
			host == webHost && !IsLoopback(web.String()))
	})
}

// optionalSwitch returns a value for "true" or "false", which is empty until it is set.
func optionalSwitch(target *string) *flagvalue.Value[string] {
	boolean := flagvalue.Boolean(new(bool))
	return flagvalue.Optional(&flagvalue.Value[string]{
		Target: target, Kind: boolean.Kind, Format: func(text string) string { return text },
		Parse: func(text string) (string, error) {
			isOn, err := boolean.Parse(text)
			return strconv.FormatBool(isOn), err
		},
	})
}
