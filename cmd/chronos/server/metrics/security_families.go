package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// Security holds the statistics that the Kafka listeners and the HTTP API share.
type Security struct {
	TLS              *certs.State // nil without --tls-cert
	Authentications  auth.Stats
	Denials          int64
	FailedHandshakes int64 // of HTTPS
}

var securityFamilies = []family{
	{
		"chronos_listener_connections", "Open Kafka connections by listener.", prometheus.GaugeValue,
		"listener", eachListener(func(l kafkaproto.ListenerStats) int64 { return l.Connections }),
	},
	{
		"chronos_listener_logins_total", "Kafka connections that completed the TLS handshake and the " +
			"SASL exchange that their listener requires.", prometheus.CounterValue,
		"listener", eachListener(func(l kafkaproto.ListenerStats) int64 { return l.Logins }),
	},
	{
		"chronos_listener_reauthentications_total", "SASL sessions that were renewed on an open " +
			"connection.", prometheus.CounterValue,
		"listener", eachListener(func(l kafkaproto.ListenerStats) int64 { return l.Reauthentications }),
	},
	{
		"chronos_listener_failed_logins_total", "Kafka connections that were closed because they did " +
			"not authenticate.", prometheus.CounterValue, "listener,reason",
		func(s Snapshot) map[string]float64 {
			out := map[string]float64{}
			for _, l := range s.Kafka.Listeners {
				for reason, n := range l.Failures {
					out[l.Name+labelSeparator+kafkaproto.LoginFailure(reason).String()] = float64(n)
				}
			}
			return out
		},
	},
	{
		"chronos_http_failed_handshakes_total", "Failed TLS handshakes of HTTPS clients.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Security.FailedHandshakes) }),
	},
	{
		"chronos_authentication_failures_total", "Credentials of Kafka and HTTP clients that were " +
			"rejected.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Security.Authentications.Failures) }),
	},
	{
		"chronos_authentication_throttled_total", "Logins that were delayed because of earlier " +
			"failures from the same address.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Security.Authentications.Throttled) }),
	},
	{
		"chronos_authorization_denials_total", "Operations that the ACLs did not allow, including " +
			"those that the audit mode let through.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Security.Denials) }),
	},
	{
		"chronos_tls_certificate_expiry_timestamp_seconds", "Earliest expiry time among the " +
			"certificates for clients. The label names the flag of that certificate.",
		prometheus.GaugeValue, "flag",
		func(s Snapshot) map[string]float64 {
			if c := s.Security.TLS; c != nil {
				return map[string]float64{c.Flag: float64(c.Expires.Unix())}
			}
			return nil
		},
	},
}

// eachListener builds the read function of a family with one sample for each Kafka listener.
func eachListener(read func(kafkaproto.ListenerStats) int64) func(Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 {
		out := make(map[string]float64, len(s.Kafka.Listeners))
		for _, l := range s.Kafka.Listeners {
			out[l.Name] = float64(read(l))
		}
		return out
	}
}
