package auth

import (
	"crypto"
	"crypto/sha256"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// cachedTokenBytesMax limits the total length of the tokens whose results are cached.
const cachedTokenBytesMax = 16 << 20

// tokenCache holds the results of valid tokens, because an HTTP client sends its token with every
// request. A hit needs no slot of the pool.
type tokenCache struct {
	mu     lockorder.Mutex[lockorder.Leaf]
	tokens map[[sha256.Size]byte]verifiedToken
	bytes  int
}

type verifiedToken struct {
	identity Identity
	keys     *keySet
	signer   crypto.PublicKey
	bytes    int
}

// holdsAt reports whether the token has not expired, and its key has not been withdrawn.
func (v verifiedToken) holdsAt(now time.Time) bool {
	return !now.After(v.identity.Expires) && v.keys.current.Load().has(v.signer)
}

func (c *tokenCache) find(digest [sha256.Size]byte) (verifiedToken, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.tokens[digest]
	return v, ok
}

func (c *tokenCache) add(digest [sha256.Size]byte, v verifiedToken) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tokens == nil || c.bytes+v.bytes > cachedTokenBytesMax {
		c.tokens, c.bytes = map[[sha256.Size]byte]verifiedToken{}, 0
	}
	c.bytes += v.bytes - c.tokens[digest].bytes
	c.tokens[digest] = v
}
