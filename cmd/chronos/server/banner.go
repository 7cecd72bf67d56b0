package server

import (
	"fmt"
	"io"
	"net"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpserver"
)

// banner is the start-up text on the terminal. It shows the listen addresses, the data directory
// and a command to try. Warnings about unsafe settings go to the log instead.
type banner struct {
	kafka      net.Addr
	web        net.Addr
	advertised string
	dataDir    string
	version    string

	remoteWrites bool // the HTTP API accepts writes from other machines
	dev          bool
}

func (b banner) print(w io.Writer) {
	fmt.Fprintf(w, "%s\n", b.version)
	fmt.Fprintf(w, "Kafka clients: %s   data: %s\n", b.kafka, b.dataDir)
	web := advertisedFor("", b.web.String(), b.web)
	fmt.Fprintf(w, "health, metrics and schedules: http://%s/health http://%s/metrics "+
		"http://%s/v1/schedules\n", web, web, web)
	fmt.Fprintf(w, "try: echo hello | kcat -b %s -P -t demo -H chronos-schedule-delay=10s && "+
		"kcat -b %s -C -t demo -u\n", b.advertised, b.advertised)
	if b.dev {
		fmt.Fprintln(w, "--dev: data is not kept after exit; to skip ahead: chronos clock advance 14d")
	}
}

// warnings returns a warning for each unauthenticated listener that other machines can reach, and
// for a loopback address that is advertised to remote clients.
func (b banner) warnings() []string {
	var all []string
	if !httpserver.IsLoopback(b.kafka) {
		all = append(all, fmt.Sprintf("%s is open to other machines and there is no authentication "+
			"yet: anyone who can connect can read and write every topic", b.kafka))
		if host, _, err := net.SplitHostPort(b.advertised); err == nil && isLocalHost(host) {
			all = append(all, fmt.Sprintf("the advertised address %s is a loopback address, which clients "+
				"on other machines cannot use; set --advertised-addr to an address of this machine",
				b.advertised))
		}
	}
	if !httpserver.IsLoopback(b.web) {
		may := "read metrics and scheduled records"
		if b.remoteWrites {
			may += ", cancel and move records, and pause deliveries"
		}
		all = append(all, fmt.Sprintf("%s is open to other machines and there is no authentication "+
			"yet: anyone who can connect can %s", b.web, may))
	}
	return all
}

// advertisedFor returns the address to advertise to clients. Unless an address is configured, it
// combines the listen host with the bound port. A wildcard host becomes 127.0.0.1, which works only
// for local clients; banner.warnings reports that case.
func advertisedFor(configured, listen string, bound net.Addr) string {
	if configured != "" {
		return configured
	}
	host, _, err := net.SplitHostPort(listen)
	_, port, err2 := net.SplitHostPort(bound.String())
	if err != nil || err2 != nil {
		return bound.String()
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

// isLocalHost reports whether host is "localhost" or a loopback address.
func isLocalHost(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
