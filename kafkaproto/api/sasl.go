package api

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
)

// SaslHandshake (key 17) selects the SASL mechanism.
//
// Behavior:
//   - A mechanism that the listener does not offer gets UNSUPPORTED_SASL_MECHANISM with the list of
//     those that it does, and the connection closes.
//   - A client whose session has a limited lifetime sends it again to re-authenticate (KIP-368). It
//     must use the same mechanism.
//   - Any other authenticated client, and any client of a listener without SASL, gets
//     ILLEGAL_SASL_STATE.
//
// Version notes:
//   - v0: the SASL messages follow without a Kafka header; v1: they follow in SaslAuthenticate
func (s *Service) saslHandshake(c *call, r *kmsg.SASLHandshakeRequest) (Reply, error) {
	out := kmsg.NewPtrSASLHandshakeResponse()
	out.Version = c.Version
	l, listener := &c.session.login, c.listener()
	switch {
	case !listener.Protocol.UsesSASL():
		out.ErrorCode = c.codeOf(refusef(kerr.IllegalSaslState,
			"this listener does not use SASL authentication; set security.protocol=%s",
			listener.Protocol.KafkaName()), aboutAll)
	case l.identity != nil && (l.endsAt == 0 || c.Version == 0):
		out.ErrorCode = c.codeOf(refusef(kerr.IllegalSaslState,
			"SaslHandshake request received after successful authentication"), aboutAll)
	default:
		offered := listener.Mechanisms
		if l.identity != nil {
			offered = []string{l.identity.Mechanism}
		}
		out.SupportedMechanisms = offered
		if i := slices.Index(offered, r.Mechanism); i >= 0 {
			l.exchange, l.isBare = s.o.Authenticator.Begin(offered[i], c.client.Addr), c.Version == 0
			break
		}
		out.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		l.err = &LoginError{Kind: BadMechanism, Cause: fmt.Sprintf(
			"the SASL mechanism %.20q is not offered; use %s", r.Mechanism, strings.Join(offered, " or "))}
	}
	return ready{Response: out}, nil
}

// SaslAuthenticate (key 36) carries one message of the SASL exchange.
//
// Behavior:
//   - Invalid credentials get SASL_AUTHENTICATION_FAILED after a delay, and the connection closes.
//   - If the server cannot check the credentials now, it closes the connection without a response.
//     Clients retry after a disconnect, whereas they give up after the error code.
//   - Outside of an exchange, the request gets ILLEGAL_SASL_STATE.
//
// Version notes:
//   - v1: the lifetime of the session; v2: flexible
func (s *Service) saslAuthenticate(c *call, r *kmsg.SASLAuthenticateRequest) (Reply, error) {
	out := kmsg.NewPtrSASLAuthenticateResponse()
	out.Version = c.Version
	l := &c.session.login
	if l.exchange == nil {
		err := refusef(kerr.IllegalSaslState,
			"SaslAuthenticate request received after successful authentication")
		out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
		return ready{Response: out}, nil
	}
	var err error
	out.SASLAuthBytes, err = s.stepLogin(c.ctx, c.session, r.SASLAuthBytes)
	switch {
	case err != nil && auth.FailureOf(err).Temporary:
		return nil, l.err
	case err != nil:
		out.ErrorCode, out.ErrorMessage = kerr.SaslAuthenticationFailed.Code, new(err.Error())
	case l.exchange == nil && l.endsAt != 0:
		// A lifetime of 0 would tell the client that the session never ends.
		out.SessionLifetimeMillis = max(1, (l.endsAt - s.uptime()).Milliseconds())
	}
	return ready{Response: out}, nil
}

// startBareToken handles a SASL message that follows SaslHandshake version 0. That format cannot
// express a failure, so the connection just closes.
func (s *Service) startBareToken(
	ctx context.Context, session *Session, token []byte,
) (Response, error) {
	h := Header{Key: saslAuthenticateKey}
	reply, err := s.stepLogin(ctx, session, token)
	if err != nil {
		return Response{Header: h}, session.login.err
	}
	return Response{Header: h, reply: bareToken(reply), headerless: true}, nil
}

// bareToken is a Reply that consists of a SASL message.
type bareToken []byte

func (bareToken) Ready() bool { return true }

func (t bareToken) Held() int64 { return int64(len(t)) }

func (t bareToken) AppendBody(w *Waiter, dst []byte) ([]byte, error) {
	return append(w.Grow(dst, len(t)), t...), nil
}
