package auth

import (
	"context"
	"net/netip"
	"strings"
)

const otherAuthorizationID = "the authorization ID must be empty or equal to the user name"

// Exchange is the server's side of one SASL authentication. It is not safe for concurrent use.
type Exchange struct {
	a         *Authenticator
	mechanism string
	addr      netip.Addr
	scram     *scramChallenge // set between the two steps of SCRAM
	ended     bool
	identity  Identity
}

// Begin starts an exchange. The caller checks that its listener offers the mechanism. With an
// unknown mechanism, the first step fails.
func (a *Authenticator) Begin(mechanism string, addr netip.Addr) *Exchange {
	return &Exchange{a: a, mechanism: mechanism, addr: addr}
}

// Identity returns the client's identity after Step has reported done.
func (e *Exchange) Identity() Identity { return e.identity }

// TakesToken reports whether the client's next message has a bearer token. e may be nil.
func (e *Exchange) TakesToken() bool { return e != nil && e.mechanism == OAuthBearer }

// Step takes the client's next message and returns the server's reply. done means that the client
// is authenticated. After done or an error, every further step fails. Step blocks for the delays
// that the package comment describes, or until ctx ends. It does not keep token.
func (e *Exchange) Step(ctx context.Context, token []byte) (reply []byte, done bool, err error) {
	message, response := string(token), ""
	switch {
	case e.ended:
		e.identity, err = e.fail(ctx, refused("the SASL exchange has already ended"))
	case e.mechanism == Plain:
		e.identity, err = e.plain(ctx, message)
	case e.mechanism == OAuthBearer:
		e.identity, err = e.bearer(ctx, message)
	case e.scram != nil:
		check := func(*attempt) (_ Identity, err error) {
			if response, err = e.scram.verify(message); err != nil {
				return Identity{}, err
			}
			return e.a.confirm(e.scram.account, e.mechanism)
		}
		e.identity, err = e.a.passwordAttempt(ctx, e.addr, e.scram.account.name, check)
	default:
		e.scram, err = e.a.challenge(e.mechanism, message)
		if err == nil {
			return []byte(e.scram.serverFirst), false, nil
		}
		e.identity, err = e.fail(ctx, err)
	}
	e.ended, e.scram = true, nil
	if err != nil {
		return nil, false, err
	}
	return []byte(response), true, nil
}

// fail counts and delays a malformed message like wrong credentials.
func (e *Exchange) fail(ctx context.Context, err error) (Identity, error) {
	return e.a.attempt(ctx, e.addr, func(*attempt) (Identity, error) { return Identity{}, err })
}

// plain handles the message of RFC 4616.
func (e *Exchange) plain(ctx context.Context, message string) (Identity, error) {
	authorizationID, rest, _ := strings.Cut(message, "\x00")
	user, password, _ := strings.Cut(rest, "\x00")
	switch {
	case user == "" || password == "" || strings.Contains(password, "\x00"):
		return e.fail(ctx, refused("the PLAIN message must contain a user name and a password"))
	case authorizationID != "" && authorizationID != user:
		return e.fail(ctx, refused(otherAuthorizationID))
	}
	return e.a.Password(ctx, e.addr, user, password)
}

// bearer handles the message of RFC 7628, and ignores its extensions. It reports an invalid token
// at once. The RFC's error challenge would cost a round trip, and some clients hide its content.
func (e *Exchange) bearer(ctx context.Context, message string) (Identity, error) {
	authorizationID, pairs, ok := cutGS2Header(message)
	const key = "\x01auth="
	_, value, _ := strings.Cut(pairs, key)
	value, _, _ = strings.Cut(value, "\x01")
	scheme, token, _ := strings.Cut(value, " ")
	if !ok || !strings.HasPrefix(pairs, "\x01") || !strings.HasSuffix(pairs, "\x01\x01") ||
		strings.Count(pairs, key) != 1 || !strings.EqualFold(scheme, "Bearer") {
		return e.fail(ctx, refused("the OAUTHBEARER message is malformed"))
	}
	return e.a.tokenAttempt(ctx, e.addr, func(t *attempt) (Identity, error) {
		id, err := e.a.verifyToken(ctx, t, strings.TrimSpace(token))
		if err == nil && authorizationID != "" && authorizationID != id.Name() {
			return Identity{}, refused(otherAuthorizationID)
		}
		return id, err
	})
}

// cutGS2Header parses the header that starts SCRAM and OAUTHBEARER (RFC 5801). It refuses a client
// that requires channel binding, which Kafka's protocol does not have.
func cutGS2Header(message string) (authorizationID, rest string, ok bool) {
	binding, rest, _ := strings.Cut(message, ",")
	field, rest, ok := strings.Cut(rest, ",")
	if !ok || binding != "n" && binding != "y" {
		return "", "", false
	}
	if field != "" {
		authorizationID, ok = parseName(field, "a=")
	}
	return authorizationID, rest, ok
}

var nameEscapes = strings.NewReplacer("=2C", ",", "=3D", "=")

// parseName decodes a field that consists of prefix and an escaped user name.
func parseName(field, prefix string) (name string, ok bool) {
	name, ok = strings.CutPrefix(field, prefix)
	escapes := strings.Count(name, "=2C") + strings.Count(name, "=3D")
	return nameEscapes.Replace(name), ok && strings.Count(name, "=") == escapes
}
