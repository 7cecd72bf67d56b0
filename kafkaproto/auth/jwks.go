package auth

import (
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"go.uber.org/zap"
)

const (
	// keysFreshFor is how long a key that the issuer has withdrawn stays in use.
	keysFreshFor = 5 * time.Minute
	// fetchInterval is the shortest time between two fetches. Any client can cause a fetch, by
	// sending a token that no cached key verifies.
	fetchInterval = time.Second
	// retryInterval is the time from a failed fetch to the next one.
	retryInterval = 5 * time.Second
)

// keySet caches the issuer's public keys. oidc.RemoteKeySet does not fit: it has no limit on its
// fetches, and keeps a withdrawn key until a signature fails.
type keySet struct {
	o        Options
	fetching chan struct{} // a semaphore, whose holder may replace current
	started  atomic.Int64  // the number of fetches that have started
	current  atomic.Pointer[fetchedKeys]
}

// fetchedKeys is immutable. The keys survive a failed fetch, so that an outage of the issuer does
// not lock out clients with valid tokens.
type fetchedKeys struct {
	keys []jose.JSONWebKey
	// The other fields describe the last fetch.
	number  int64
	endedAt time.Duration
	err     error
}

func newKeySet(o Options) *keySet {
	s := &keySet{o: o, fetching: make(chan struct{}, 1)}
	s.current.Store(&fetchedKeys{endedAt: runningTime(o.Clock) - keysFreshFor})
	return s
}

// KeepKeysFresh fetches the issuer's keys at once, and again whenever they are stale or a fetch has
// failed, until ctx ends. Without OAuth it returns at once.
func (a *Authenticator) KeepKeysFresh(ctx context.Context) {
	if len(a.issuers) == 0 {
		return
	}
	for s := a.issuers[0].keys; ctx.Err() == nil; wait(ctx, a.o.Clock, fetchInterval) {
		if last := s.current.Load(); last.err != nil || s.age(last) >= keysFreshFor {
			s.fetchAfter(ctx, ctx, last.number)
		}
	}
}

func (s *keySet) age(f *fetchedKeys) time.Duration { return runningTime(s.o.Clock) - f.endedAt }

// renewed returns the result of a fetch that has started after the call. Only such a fetch proves
// that the issuer has not published the key of a token.
func (s *keySet) renewed(ctx context.Context) (*fetchedKeys, error) {
	before := s.started.Load()
	// Other logins depend on this fetch, so it continues if its own client disconnects.
	s.fetchAfter(ctx, context.WithoutCancel(ctx), before)
	switch last := s.current.Load(); {
	case last.err != nil:
		return nil, unavailable("the server cannot fetch the keys of the token issuer")
	case last.number <= before:
		return nil, unavailable("the keys of the token issuer are being fetched")
	default:
		return last, nil
	}
}

// fetchAfter fetches the keys, unless a fetch with a higher number has ended or the issuer has just
// failed. It waits for its turn until ctx ends. fetchCtx applies to the fetch itself.
func (s *keySet) fetchAfter(ctx, fetchCtx context.Context, number int64) {
	select {
	case s.fetching <- struct{}{}:
		defer func() { <-s.fetching }()
	case <-ctx.Done():
		return
	}
	next := *s.current.Load()
	if next.number > number || next.err != nil && s.age(&next) < retryInterval ||
		!wait(ctx, s.o.Clock, fetchInterval-s.age(&next)) {
		return
	}
	next.number = s.started.Add(1)
	keys, err := s.fetch(fetchCtx)
	if err == nil {
		next.keys = keys
	} else if next.err == nil && fetchCtx.Err() == nil {
		s.o.Logger.Warn("the keys at --oauth-jwks-url cannot be fetched; only tokens that are signed "+
			"with a cached key are accepted", zap.Int("cached_keys", len(next.keys)), zap.Error(err))
	}
	next.err, next.endedAt = err, runningTime(s.o.Clock)
	s.current.Store(&next)
}

// matching returns the keys that may have signed a token with the given key ID.
func (f *fetchedKeys) matching(id string) (keys []crypto.PublicKey) {
	for _, key := range f.keys {
		if id == "" || key.KeyID == id {
			keys = append(keys, key.Key)
		}
	}
	return keys
}

func (f *fetchedKeys) verify(signed *jose.JSONWebSignature) ([]byte, error) {
	for _, key := range f.matching(signed.Signatures[0].Header.KeyID) {
		if payload, err := signed.Verify(key); err == nil {
			return payload, nil
		}
	}
	return nil, invalidToken("no key of the issuer verifies the token's signature")
}

func (s *keySet) fetch(ctx context.Context) ([]jose.JSONWebKey, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.o.OAuth.JWKSURL, nil)
	if err != nil {
		return nil, err
	}
	response, err := s.o.OAuth.httpClient().Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the response has HTTP status %d; the URL must return the keys "+
			"without a redirect or a login", response.StatusCode)
	}
	return parseKeys(response.Body)
}

// base64Padding matches a number of a key that is padded. RFC 7518 forbids it, but issuers do it.
var base64Padding = regexp.MustCompile(`("[nexy]"\s*:\s*"[\w-]+)=+"`)

// parseKeys returns the public signing keys of a key set, and skips all other keys (RFC 7517).
func parseKeys(r io.Reader) (keys []jose.JSONWebKey, _ error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.NewDecoder(r).Decode(&set); err != nil {
		return nil, fmt.Errorf("the response is not a JSON Web Key Set of at most 1 MiB: %w", err)
	}
	if set.Keys == nil {
		return nil, errors.New(`the response has no field "keys"; give the issuer's jwks_uri`)
	}
	for _, text := range set.Keys {
		var key jose.JSONWebKey
		text = base64Padding.ReplaceAll(text, []byte(`${1}"`))
		if key.UnmarshalJSON(text) == nil && key.IsPublic() && (key.Use == "" || key.Use == "sig") {
			keys = append(keys, key)
		}
	}
	return keys, nil
}
