package auth

import (
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// account is what the broker knows about a user name at one moment.
type account struct {
	name  string
	user  *metadata.User  // nil if nobody can log in with this name
	image *metadata.Image // may be nil
}

// lookup fails only while the stored users are not loaded.
func (a *Authenticator) lookup(name string) (account, error) {
	acc := account{name: name}
	switch {
	case a.isAdmin(name):
		acc.user = a.admin.Load().user
	case a.o.Image != nil:
		acc.image = a.o.Image()
		if acc.image == nil {
			return acc, unavailable("the server is starting and has not loaded its users")
		}
		if !IsReserved(name) {
			acc.user = acc.image.User(name)
		}
	}
	return acc, nil
}

// Exists reports false if id logged in with a password and its user has been deleted since, even if
// the name is in use again. It is cheap enough to call for each request.
func (a *Authenticator) Exists(id Identity) bool {
	if id.storedKeys == "" {
		return true
	}
	acc, err := a.lookup(id.Name())
	return err == nil && acc.user != nil && acc.user.Serial == id.serial
}

// PasswordUnchanged is like Exists, but also reports false if a credential of the user has changed.
func (a *Authenticator) PasswordUnchanged(id Identity) bool {
	if id.storedKeys == "" {
		return true
	}
	acc, err := a.lookup(id.Name())
	return err == nil && id.HasPasswordOf(acc.user)
}

// HasPasswordOf reports whether id logged in with the current password of a user, who may be nil.
func (id Identity) HasPasswordOf(u *metadata.User) bool {
	return u != nil && u.Serial == id.serial && account{user: u}.storedKeys() == id.storedKeys
}

// storedKeys returns a value that changes whenever a password of the user changes.
func (acc account) storedKeys() (keys string) {
	if acc.user != nil {
		for _, c := range acc.user.Credentials {
			keys += string(c.StoredKey)
		}
	}
	return keys
}

func (acc account) identity(mechanism string) Identity {
	return Identity{
		Principal: principalPrefix + acc.name, Mechanism: mechanism,
		serial: acc.user.Serial, storedKeys: acc.storedKeys(),
	}
}

// failure returns an error whose message is the same for all accounts and causes.
func (acc account) failure(cause string) error {
	f := &Failure{Cause: "unknown user", message: "invalid user name or password"}
	if acc.user != nil {
		f.Principal, f.Cause = principalPrefix+acc.name, cause
	}
	return f
}
