package auth

import (
	"context"
	"crypto"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"go.uber.org/zap"
)

const (
	// keysFreshFor is how long a key that the issuer has withdrawn stays in use.
	keysFreshFor = 5 * time.Minute
	// fetchInterval is the shortest time between two fetches. Any client can cause a fetch, by
	// sending an unknown key ID.
	fetchInterval = 5 * time.Second
	fetchTimeout  = 5 * time.Second
	jwksBytesMax  = 1 << 20
)

// keySet caches the issuer's public keys. oidc.RemoteKeySet does not fit: it fetches again for
// every invalid signature, and keeps a withdrawn key until then.
type keySet struct {
	o        Options
	fetching chan struct{} // a semaphore, whose holder may replace current
	current  atomic.Pointer[fetchedKeys]
}

// fetchedKeys is immutable. The keys survive a failed fetch, so that an outage of the issuer does
// not lock out clients with valid tokens.
type fetchedKeys struct {
	keys               []jose.JSONWebKey
	staleAt, nextFetch time.Duration
	err                error // of the last fetch
}

func newKeySet(o Options) *keySet {
	s := &keySet{o: o, fetching: make(chan struct{}, 1)}
	s.current.Store(&fetchedKeys{nextFetch: runningTime(o.Clock)})
	return s
}

// find returns the keys that may have signed a token with the given key ID, at least one.
func (s *keySet) find(ctx context.Context, id string) ([]crypto.PublicKey, error) {
	cached := s.current.Load()
	if len(cached.matching(id)) == 0 {
		select {
		case s.fetching <- struct{}{}:
			s.refreshAndRelease(ctx)
		case <-ctx.Done():
			return nil, unavailable("the keys of the token issuer are being fetched")
		}
	} else if runningTime(s.o.Clock) >= cached.staleAt {
		select {
		case s.fetching <- struct{}{}:
			s.refreshAndRelease(ctx)
		default: // Only one login waits for a routine refresh.
		}
	}
	cached = s.current.Load()
	switch keys := cached.matching(id); {
	case len(keys) > 0:
		return keys, nil
	case cached.err != nil:
		return nil, unavailable("the server cannot fetch the keys of the token issuer")
	}
	return nil, invalidToken("the token's key ID is not among the keys at --oauth-jwks-url")
}

func (f *fetchedKeys) matching(id string) (keys []crypto.PublicKey) {
	for _, key := range f.keys {
		if id == "" || key.KeyID == id {
			keys = append(keys, key.Key)
		}
	}
	return keys
}

func (s *keySet) refreshAndRelease(ctx context.Context) {
	defer func() { <-s.fetching }()
	next := *s.current.Load()
	if runningTime(s.o.Clock) < next.nextFetch {
		return
	}
	// Other logins depend on this fetch, so it continues if its own client disconnects.
	keys, err := s.fetch(context.WithoutCancel(ctx))
	now := runningTime(s.o.Clock)
	if err == nil {
		next.keys, next.staleAt = keys, now+keysFreshFor
	} else if next.err == nil {
		s.o.Logger.Warn("the keys at --oauth-jwks-url cannot be fetched; only tokens that are signed "+
			"with a cached key are accepted", zap.Int("cached_keys", len(next.keys)), zap.Error(err))
	}
	next.err, next.nextFetch = err, now+fetchInterval
	s.current.Store(&next)
}

func (s *keySet) fetch(ctx context.Context) ([]jose.JSONWebKey, error) {
	roots, err := s.o.OAuth.roots()
	if err != nil {
		return nil, err
	}
	client := http.Client{
		Timeout: fetchTimeout,
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots},
			DisableKeepAlives: true,
		},
		// A redirect could lead to a host or a scheme that the operator has not approved.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.o.OAuth.JWKSURL, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the response has HTTP status %d; the URL must return the keys "+
			"without a redirect or a login", response.StatusCode)
	}
	return parseKeys(io.LimitReader(response.Body, jwksBytesMax))
}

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
		if key.UnmarshalJSON(text) == nil && key.IsPublic() && (key.Use == "" || key.Use == "sig") {
			keys = append(keys, key)
		}
	}
	return keys, nil
}
