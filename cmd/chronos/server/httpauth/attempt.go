package httpauth

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

const (
	// attemptLifetime is how long a user may take at the identity provider.
	attemptLifetime = 15 * time.Minute
	// spentMax limits the completed attempts that a broker remembers.
	spentMax = 16384
	// attemptCookiePrefix and the start of the state form the name of an attempt's cookie, so that
	// logins in two tabs do not overwrite each other.
	attemptCookiePrefix = "chronos_login_"
)

// attempt is one OpenID Connect login, in the form NODE.PROCESS.BEGUN_MS.REDIRECT.SECRET. Only a
// cookie stores it, so an anonymous client cannot fill a broker's memory. The state, the nonce and
// the PKCE verifier are hashes of all of it, so an attempt that is changed fits no code.
type attempt string

// newAttempt begins a login that returns to the redirect URL with the given index.
func (g *Gate) newAttempt(redirect int) attempt {
	return attempt(fmt.Sprintf("%d.%s.%d.%d.%s", g.o.Node, g.process, g.runningMs(), redirect,
		rand.Text()))
}

func (g *Gate) runningMs() int64 {
	_, running := g.o.Clock.Read()
	return running.Milliseconds()
}

func (a attempt) parse() (spend homeRequest, redirect int, ok bool) {
	parts := strings.Split(string(a), ".")
	if len(parts) != 5 {
		return spend, 0, false
	}
	begun, badBegun := strconv.ParseInt(parts[2], 10, 64)
	index, badIndex := strconv.ParseUint(parts[3], 10, 16)
	spend = homeRequest{Operation: spendAttempt, Process: parts[1], BegunMs: begun}
	return spend, int(index), badBegun == nil && badIndex == nil
}

func (a attempt) state() string    { return a.derive("state") }
func (a attempt) nonce() string    { return a.derive("nonce") }
func (a attempt) verifier() string { return a.derive("verifier") }

func (a attempt) derive(purpose string) string {
	sum := sha256.Sum256([]byte(purpose + " " + string(a)))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

func attemptCookie(state string) string { return fmt.Sprintf("%s%.8s", attemptCookiePrefix, state) }

// spentAttempts holds the attempts of this process that have led to a session.
type spentAttempts struct {
	lockorder.Mutex[lockorder.Leaf]
	all []spentAttempt // at most spentMax
	// floorMs is later than the start of every attempt that was dropped at the limit.
	floorMs int64
}

type spentAttempt struct {
	key     cookieKey
	begunMs int64
}

// add reports whether an attempt is current and has not been added before.
func (s *spentAttempts) add(key cookieKey, begunMs, nowMs int64) bool {
	s.Lock()
	defer s.Unlock()
	oldestMs := max(s.floorMs, nowMs-attemptLifetime.Milliseconds())
	s.floorMs = oldestMs // A caller that read the clock earlier must not revive a dropped attempt.
	s.all = slices.DeleteFunc(s.all, func(one spentAttempt) bool { return one.begunMs < oldestMs })
	added := spentAttempt{key, begunMs}
	if begunMs < oldestMs || begunMs > nowMs || slices.Contains(s.all, added) {
		return false
	}
	if len(s.all) == spentMax {
		s.floorMs = s.all[0].begunMs + 1
		s.all = slices.Delete(s.all, 0, 1)
	}
	s.all = append(s.all, added)
	return true
}
