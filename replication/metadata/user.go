package metadata

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"hash"
	"slices"
	"strings"
)

// These are the limits of users and their credentials. The range of iterations is Kafka's.
const (
	UsersMax      = 10_000
	IterationsMin = 4096
	IterationsMax = 16384

	userNameBytesMax = 512
	saltBytesMax     = 256
)

// Mechanism is a SCRAM mechanism, with its value in the Kafka protocol.
type Mechanism int8

// These are the mechanisms for which a user can have a credential.
const (
	SCRAMSHA256 Mechanism = 1
	SCRAMSHA512 Mechanism = 2
)

// IsKnown reports whether m is one of the two mechanisms.
func (m Mechanism) IsKnown() bool { return m == SCRAMSHA256 || m == SCRAMSHA512 }

// String returns the SASL name of the mechanism.
func (m Mechanism) String() string {
	switch m {
	case SCRAMSHA256:
		return "SCRAM-SHA-256"
	case SCRAMSHA512:
		return "SCRAM-SHA-512"
	}
	return fmt.Sprintf("mechanism %d", int8(m))
}

// Hash returns the hash function of a known mechanism.
func (m Mechanism) Hash() func() hash.Hash {
	if m == SCRAMSHA256 {
		return sha256.New
	}
	return sha512.New
}

// Credential is the data that a SCRAM server stores to verify a password (RFC 5802, section 3).
type Credential struct {
	Mechanism  Mechanism `json:"mechanism"`
	Iterations int32     `json:"iterations"`
	Salt       []byte    `json:"salt"`
	StoredKey  []byte    `json:"stored_key"`
	ServerKey  []byte    `json:"server_key"`
}

// NewCredential derives a credential from the output of PBKDF2. It retains neither slice.
func NewCredential(m Mechanism, iterations int32, salt, saltedPassword []byte) Credential {
	key := func(label string) []byte {
		mac := hmac.New(m.Hash(), saltedPassword)
		mac.Write([]byte(label))
		return mac.Sum(nil)
	}
	stored := m.Hash()()
	stored.Write(key("Client Key"))
	return Credential{m, iterations, slices.Clone(salt), stored.Sum(nil), key("Server Key")}
}

// User is an immutable user with at least one credential.
type User struct {
	Name        string       `json:"name"`
	Credentials []Credential `json:"credentials"` // ordered by mechanism
	// Serial distinguishes the user from a deleted user who had the same name.
	Serial int64 `json:"serial"`
}

// Credential returns the user's credential for a mechanism, or nil. u may be nil.
func (u *User) Credential(m Mechanism) *Credential {
	for i := 0; u != nil && i < len(u.Credentials); i++ {
		if u.Credentials[i].Mechanism == m {
			return &u.Credentials[i]
		}
	}
	return nil
}

// User returns the user of that name, or nil.
func (m *Image) User(name string) *User { return m.users.get(name) }

// Users returns all users, ordered by name.
func (m *Image) Users() []*User {
	return slices.SortedFunc(m.users.values(), func(a, b *User) int {
		return strings.Compare(a.Name, b.Name)
	})
}

// SaltSecret returns the key from which all brokers derive the same salt for an unknown user. It is
// nil until the first user is created.
func (m *Image) SaltSecret() []byte { return m.saltSecret }

// SetCredentials sets and deletes credentials of one user. The first credential creates the user,
// and deleting the last one deletes the user.
type SetCredentials struct {
	Name   string       `json:"name"`
	Set    []Credential `json:"set,omitempty"`
	Delete []Mechanism  `json:"delete,omitempty"`
	// SaltSecret becomes the image's secret if the image has none.
	SaltSecret []byte `json:"salt_secret,omitempty"`
}

func (c *SetCredentials) check(old *User) error {
	if c.Name == "" || len(c.Name) > userNameBytesMax {
		return fmt.Errorf("%w: a user name has 1 to %d bytes", ErrInvalidCredential, userNameBytesMax)
	}
	for _, mechanism := range c.Delete {
		if !mechanism.IsKnown() {
			return fmt.Errorf("%w: %s", ErrUnknownMechanism, mechanism)
		}
		if old.Credential(mechanism) == nil {
			return fmt.Errorf("%w: user %s has none for %s", ErrUnknownCredential, c.Name, mechanism)
		}
	}
	for _, set := range c.Set {
		switch {
		case !set.Mechanism.IsKnown():
			return fmt.Errorf("%w: %s", ErrUnknownMechanism, set.Mechanism)
		case c.Name == "ANONYMOUS" || c.Name == "*":
			return fmt.Errorf("%w: the user name %s is reserved", ErrInvalidCredential, c.Name)
		case set.Iterations < IterationsMin || set.Iterations > IterationsMax:
			return fmt.Errorf("%w: it has %d iterations; use %d to %d", ErrInvalidCredential,
				set.Iterations, IterationsMin, IterationsMax)
		case len(set.Salt) == 0 || len(set.Salt) > saltBytesMax:
			return fmt.Errorf("%w: a salt has 1 to %d bytes", ErrInvalidCredential, saltBytesMax)
		}
	}
	return nil
}

func applyCredentials(m *Image, c SetCredentials) (*Image, Result, error) {
	old := m.User(c.Name)
	if err := c.check(old); err != nil {
		return m, Result{}, err
	}
	user, changed := &User{Name: c.Name}, &User{Credentials: c.Set}
	for _, mechanism := range [...]Mechanism{SCRAMSHA256, SCRAMSHA512} {
		credential := changed.Credential(mechanism)
		if credential == nil && !slices.Contains(c.Delete, mechanism) {
			credential = old.Credential(mechanism)
		}
		if credential != nil {
			user.Credentials = append(user.Credentials, *credential)
		}
	}
	next := m.clone()
	switch {
	case len(user.Credentials) == 0:
		next.users = m.users.without(c.Name)
		return next, Result{}, nil
	case old != nil:
		user.Serial = old.Serial
	case m.users.len() >= UsersMax:
		return m, Result{}, fmt.Errorf("%w: there are %d users; delete one first",
			ErrSecurityLimit, UsersMax)
	default:
		next.lastUserSerial++
		user.Serial = next.lastUserSerial
	}
	next.users = m.users.with(c.Name, user)
	if m.saltSecret == nil {
		next.saltSecret = c.SaltSecret
	}
	return next, Result{}, nil
}
