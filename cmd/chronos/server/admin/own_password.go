package admin

import (
	"maps"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// passwordChangePause is the shortest time between a user's changes at one broker. A change needs
// no permission, but costs two key derivations and a write of the metadata.
const passwordChangePause = 10 * time.Second

// passwordChanges holds the time of each recent change. It has at most one entry per stored user.
type passwordChanges struct {
	lockorder.Mutex[lockorder.Leaf]
	at map[string]time.Duration
}

func (p *passwordChanges) admit(user string, now time.Duration) bool {
	p.Lock()
	defer p.Unlock()
	isOld := func(_ string, at time.Duration) bool { return now-at >= passwordChangePause }
	maps.DeleteFunc(p.at, isOld)
	if _, isRecent := p.at[user]; isRecent {
		return false
	}
	if p.at == nil {
		p.at = map[string]time.Duration{}
	}
	p.at[user] = now
	return true
}

// ChangeOwnPassword changes the password with which the caller has logged in. It needs no
// permission, so it cannot use the Kafka API.
func (c *Client) ChangeOwnPassword(login auth.Identity, password string) (SavedUser, error) {
	name := login.Name()
	if name == c.n.o.AdminUser {
		return SavedUser{}, errorf(Refused,
			"the password of %s is in each broker's --admin-password-file; edit that file", name)
	}
	if err := c.checkPassword(password); err != nil {
		return SavedUser{}, err
	}
	if !c.n.passwordChanges.admit(name, c.n.o.Clock.Elapsed()) {
		return SavedUser{}, errorf(Throttled, "you can change your password once in %v; try again",
			passwordChangePause)
	}
	r, err := accounts.PasswordRequest(name, password)
	if err != nil {
		return SavedUser{}, err
	}
	change := metadata.SetCredentials{Name: name}
	for _, u := range r.Upsertions {
		change.Set = append(change.Set,
			metadata.NewCredential(metadata.Mechanism(u.Mechanism), u.Iterations, u.Salt, u.SaltedPassword))
	}
	// The holder of a leaked password must not undo a reset or a deletion that overtakes the request.
	err = c.n.o.Replicas.SetCredentialsIf(change, func(u *metadata.User) error {
		if !login.HasPasswordOf(u) {
			return errorf(Refused, "your password was changed during the request; log in again")
		}
		return nil
	})
	return SavedUser{User: name}, err
}
