package auth

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"net/netip"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

const (
	// passwordCacheTime is how long a verified password is accepted without a key derivation. An
	// HTTP client sends its password with every request.
	passwordCacheTime  = time.Minute
	cachedPasswordsMax = 16384
)

// Password checks a password against each of the user's SCRAM credentials. It blocks for the
// delays that the package comment describes, or until ctx ends.
func (a *Authenticator) Password(
	ctx context.Context, addr netip.Addr, user, password string,
) (Identity, error) {
	acc, err := a.lookup(user)
	if err != nil {
		return a.count(Identity{}, err)
	}
	digest := mac(sha256.New, mac(sha256.New, a.secret, acc.storedKeys()), password)
	if hit, contested := a.verified.check(user, digest, runningTime(a.o.Clock)); hit && !contested {
		a.regulars.add(addr, user)
		return a.count(acc.identity(Plain), nil)
	}
	return a.passwordAttempt(ctx, addr, user, func(t *attempt) (Identity, error) {
		isCached := func() bool {
			hit, _ := a.verified.check(user, digest, runningTime(a.o.Clock))
			return hit
		}
		if !isCached() {
			err := t.compute(ctx, func() error {
				if isCached() { // Another connection of the same client was ahead in the queue.
					return nil
				}
				return a.verifyPassword(acc, password, digest)
			})
			if err != nil {
				return Identity{}, err
			}
		}
		return a.confirm(acc, Plain)
	})
}

func (a *Authenticator) verifyPassword(acc account, password string, digest []byte) error {
	for _, m := range scramMechanisms {
		stored := a.credential(acc, m)
		given, err := derive(stored, password)
		if err == nil && hmac.Equal(given.StoredKey, stored.StoredKey) {
			a.verified.add(acc.name, digest, runningTime(a.o.Clock))
			return nil
		}
	}
	return acc.failure("wrong password")
}

// confirm completes a password login, unless the account has changed since it was looked up.
func (a *Authenticator) confirm(acc account, mechanism string) (Identity, error) {
	id := acc.identity(mechanism)
	if !a.PasswordUnchanged(id) {
		return Identity{}, unavailable("the user's credentials changed during the login")
	}
	return id, nil
}

// passwordCache holds a keyed hash of each user's last verified password and stored keys.
type passwordCache struct {
	mu    lockorder.Mutex[lockorder.Leaf]
	users map[string]*cachedPassword
}

type cachedPassword struct {
	digest  []byte
	expires time.Duration
	// contested is set once another password has been tried. A hit then no longer bypasses the rate
	// limit, because the cache would let an attacker test guesses at full speed.
	contested bool
}

func (c *passwordCache) check(user string, digest []byte, now time.Duration) (hit, contested bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.users[user]
	if entry == nil || now >= entry.expires {
		delete(c.users, user)
		return false, false
	}
	hit = hmac.Equal(entry.digest, digest)
	entry.contested = entry.contested || !hit
	return hit, entry.contested
}

func (c *passwordCache) add(user string, digest []byte, now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users == nil || len(c.users) >= cachedPasswordsMax {
		c.users = make(map[string]*cachedPassword)
	}
	// The name may be a substring of a message that also holds the password.
	c.users[strings.Clone(user)] = &cachedPassword{digest: digest, expires: now + passwordCacheTime}
}
