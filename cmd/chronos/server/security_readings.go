package server

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// certificateWarnPeriod is how long before its expiry a certificate is reported.
const certificateWarnPeriod = 14 * 24 * time.Hour

// securityReadings returns the health readings for the files and keys that clients' logins need.
func (s *Server) securityReadings() []condition.Reading {
	if !s.config.UsesSecurity() {
		return nil
	}
	return []condition.Reading{
		certificateReading("tls_certificate", "of clients", s.access.TLS.State(), s.clock.Now()),
		authenticationReading(s.access.Authenticator.Stats()),
	}
}

// certificateReading reports a certificate that has expired, expires soon or cannot be reloaded.
// whose says which connections use it. c is nil without TLS.
func certificateReading(name, whose string, c *certs.State, now time.Time) condition.Reading {
	r := condition.Reading{
		Name:   name,
		Remedy: "replace the certificate files; the broker reloads them without a restart",
	}
	if c == nil {
		return r
	}
	which := fmt.Sprintf("the certificate %q in %s", c.Subject, c.Flag)
	switch left, end := c.Expires.Sub(now), c.Expires.UTC().Format(time.RFC3339); {
	case left < 0 && c.IsPartial: // The server still serves the other clients.
		r.Level = condition.Near
		r.Summary = fmt.Sprintf("%s expired at %s, so its clients cannot connect", which, end)
	case left < 0:
		r.Level = condition.Failing
		r.Summary = fmt.Sprintf("%s expired at %s, so new connections %s fail", which, end, whose)
	case left < certificateWarnPeriod || c.ReloadErr != nil:
		r.Level, r.Summary = condition.Near, fmt.Sprintf("%s expires at %s", which, end)
	}
	if c.ReloadErr != nil {
		r.Summary += fmt.Sprintf(", and the files on disk cannot be used: %v", c.ReloadErr)
	}
	if len(c.Warnings) > 0 {
		problems := c.Warnings
		if r.Summary != "" {
			problems = slices.Concat([]string{r.Summary}, problems)
		} else {
			r.Remedy = "correct what is named; the broker reloads files without a restart"
		}
		r.Level, r.Summary = max(r.Level, condition.Near), strings.Join(problems, "; ")
	}
	return r
}

// authenticationReading reports that the OAuth keys or the admin password cannot be refreshed, or
// that a login may have had the wrong rights.
func authenticationReading(s auth.Stats) condition.Reading {
	r := condition.Reading{Name: "authentication"}
	switch {
	case s.KeysErr != nil:
		r.Level, r.Remedy = condition.Near, "check the identity provider, --oauth-jwks-url and --oauth-ca"
		r.Summary = fmt.Sprintf("the last fetch of the OAuth keys failed: %v", s.KeysErr)
	case s.ReloadErr != nil:
		r.Level, r.Remedy = condition.Near, "repair the file; the server cannot restart without it"
		r.Summary = fmt.Sprintf("the previous admin password stays in use: %v", s.ReloadErr)
	case s.Doubt != "":
		r.Level, r.Summary = condition.Near, "at a login in the last hour: "+s.Doubt
		r.Remedy = "let the identity provider give the console and other clients access tokens with " +
			"the same audience, scopes (--oidc-scopes), groups and name"
	}
	return r
}

// securitySettingsReading reports brokers whose listeners or authorization modes differ. The level
// is only Near, because the settings differ during each rolling restart that changes them.
func securitySettingsReading(brokers []topology.BrokerState) condition.Reading {
	r := condition.Reading{
		Name: "security_settings",
		Remedy: "finish the rolling restart, so that all brokers have the same listener names, " +
			"protocols and --authorization",
	}
	for _, b := range brokers {
		if first, own := settingsText(brokers[0].Broker), settingsText(b.Broker); own != first {
			r.Level = condition.Near
			r.Summary = fmt.Sprintf("broker %d has %s, but broker %d has %s", brokers[0].Node, first,
				b.Node, own)
			break
		}
	}
	return r
}

func settingsText(b *metadata.Broker) string {
	var listeners []string
	for _, l := range b.Listeners() {
		listeners = append(listeners, l.Name+"="+l.Protocol)
	}
	slices.Sort(listeners)
	return "authorization " + b.Authorization() + " and the listeners " + strings.Join(listeners, ",")
}
