package server

import (
	"fmt"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpserver"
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
