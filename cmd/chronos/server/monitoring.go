package server

import (
	"fmt"
	"net"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpserver"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
)

// openMonitoring serves --metrics-addr, with the protocol and the permissions of the HTTP server.
func (s *Server) openMonitoring(web httpserver.Options) error {
	if s.config.MetricsAddr == "" {
		return nil
	}
	listener, err := listen(nil, s.config.MetricsAddr)
	if err != nil {
		return fmt.Errorf("%w; choose another address with --metrics-addr", err)
	}
	web.API, web.MonitorsOnly = s.api.Monitoring(), true
	// The workers' share of the file descriptors belongs to the other port.
	web.ConnectionsMax = httpserver.ConnectionsFor(int64(web.ConnectionsMax))
	s.monitoring = httpserver.Start(listener, web)
	return nil
}

// anonymousAccess says what other machines may do over HTTP without a login, unless ACLs decide.
func anonymousAccess(c *config.Config) string {
	switch {
	case c.HTTPLocalReads && c.HTTPRemoteWrites:
		return "produce to every topic"
	case c.HTTPRemoteWrites:
		return "read metrics and the records of every topic, produce, cancel and move records, and " +
			"create and delete topics"
	case c.HTTPLocalReads:
		return ""
	}
	return "read metrics and the records of every topic"
}

// exposureReading reports an HTTP port that gives anonymous clients data which no Kafka listener
// gives them.
func exposureReading(c *config.Config, web net.Addr) condition.Reading {
	r := condition.Reading{Name: "http_exposure"}
	host, may := hostOf(c.HTTPAddr), anonymousAccess(c)
	isAsOpen := func(l config.Listener) bool {
		own := hostOf(l.Addr)
		return !l.Authenticates && (own == host || own == "" || net.ParseIP(own).IsUnspecified())
	}
	if may == "" || httpserver.IsLoopback(web) || c.Authorization() == authz.Enforce ||
		slices.ContainsFunc(c.Listeners(), isAsOpen) {
		return r
	}
	r.Level = condition.Near
	r.Summary = fmt.Sprintf("the HTTP port is more open than the Kafka port: anyone who can connect "+
		"to %s can %s", web, may)
	r.Remedy = "keep --http-addr on loopback and monitor through --metrics-addr, or set " +
		"--http-allow-remote-reads=false without --http-allow-remote-writes, or enforce ACLs"
	return r
}
