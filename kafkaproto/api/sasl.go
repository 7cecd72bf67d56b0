package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// SaslHandshake (key 17) always fails with ILLEGAL_SASL_STATE, as on a Kafka PLAINTEXT listener.
// Clients then report that their security.protocol is wrong.
func (s *Service) saslHandshake(c *call, _ *kmsg.SASLHandshakeRequest) (Reply, error) {
	out := kmsg.NewPtrSASLHandshakeResponse()
	out.Version = c.Version
	out.ErrorCode = c.codeOf(refusef(kerr.IllegalSaslState,
		"this server does not use SASL authentication; set security.protocol=PLAINTEXT"), aboutAll)
	return ready{Response: out}, nil
}

// SaslAuthenticate (key 36) always fails with ILLEGAL_SASL_STATE.
func (s *Service) saslAuthenticate(c *call, _ *kmsg.SASLAuthenticateRequest) (Reply, error) {
	out := kmsg.NewPtrSASLAuthenticateResponse()
	out.Version = c.Version
	err := refusef(kerr.IllegalSaslState,
		"SaslAuthenticate request received after successful authentication")
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
	return ready{Response: out}, nil
}
