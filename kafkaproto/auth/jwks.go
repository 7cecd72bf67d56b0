package auth

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"slices"
	"sync"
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
	issuer   *OAuth
	fetching chan struct{} // a semaphore, whose holder may replace current
	started  atomic.Int64  // the number of fetches that have started
	current  atomic.Pointer[fetchedKeys]
}

// fetchedKeys is immutable. The keys survive a failed fetch, so that an outage of the issuer does
// not lock out clients with valid tokens.
type fetchedKeys struct {
	parsedKeys
	// The other fields describe the last fetch.
	number  int64
	endedAt time.Duration
	err     error
}

func newKeySet(o Options, issuer *OAuth) *keySet {
	s := &keySet{o: o, issuer: issuer, fetching: make(chan struct{}, 1)}
	s.current.Store(&fetchedKeys{endedAt: runningTime(o.Clock) - keysFreshFor})
	return s
}

// KeepKeysFresh fetches each issuer's keys at once, and again whenever they are stale or a fetch
// has failed, until ctx ends. Without OAuth it returns at once.
func (a *Authenticator) KeepKeysFresh(ctx context.Context) {
	var running sync.WaitGroup
	for _, i := range a.issuers {
		running.Go(func() { i.keys.keepFresh(ctx) })
	}
	running.Wait()
}

func (s *keySet) keepFresh(ctx context.Context) {
	for ; ctx.Err() == nil; wait(ctx, s.o.Clock, fetchInterval) {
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
	set, err := s.issuer.fetchKeys(fetchCtx)
	if err == nil && len(set.keys) == 0 {
		// The old keys do not stay, because the issuer may have revoked them.
		next.keys, err = nil, errors.New("the key set has no usable signing key"+set.skipped)
	}
	if err != nil {
		err = fmt.Errorf("issuer %s: %w", s.issuer.Issuer, err)
	}
	if err == nil {
		if set.skipped != "" && set.skipped != next.skipped {
			s.o.Logger.Warn("a token issuer has keys that cannot be used",
				zap.String("issuer", s.issuer.Issuer), zap.String("keys", set.skipped[len("; "):]))
		}
		next.parsedKeys = set
	} else if next.err == nil && fetchCtx.Err() == nil {
		s.o.Logger.Warn("the keys of a token issuer cannot be fetched; only tokens that are signed "+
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

// verify returns the key that has signed a token.
func (f *fetchedKeys) verify(signed *jose.JSONWebSignature) (crypto.PublicKey, error) {
	for _, key := range f.matching(signed.Signatures[0].Header.KeyID) {
		if _, err := signed.Verify(key); err == nil {
			return key, nil
		}
	}
	return nil, invalidToken("no key of the issuer verifies the token's signature")
}

func (f *fetchedKeys) has(key crypto.PublicKey) bool {
	k, ok := key.(interface{ Equal(crypto.PublicKey) bool })
	isSame := func(own jose.JSONWebKey) bool { return k.Equal(own.Key) }
	return ok && slices.ContainsFunc(f.keys, isSame)
}
