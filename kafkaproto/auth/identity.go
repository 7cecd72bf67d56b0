package auth

import (
	"errors"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// The mechanisms. All but MutualTLS are SASL mechanism names.
const (
	Plain       = "PLAIN"
	SCRAMSHA256 = "SCRAM-SHA-256"
	SCRAMSHA512 = "SCRAM-SHA-512"
	OAuthBearer = "OAUTHBEARER"
	MutualTLS   = "SSL"
)

// AdminUser is the name of the user that --admin-password-file creates.
const AdminUser = "admin"

const principalPrefix = "User:"

// Identity is an authenticated client.
type Identity struct {
	Principal string     // such as "User:billing"
	Groups    acl.Groups // from a claim of the token; empty for other mechanisms
	Mechanism string
	Expires   time.Time // the expiry of the token plus clockSkew; zero for other mechanisms

	// These fields describe the account at the time of a password login.
	serial     int64
	storedKeys string // empty for a token or a certificate
}

// Name returns the principal without its type.
func (id Identity) Name() string { return strings.TrimPrefix(id.Principal, principalPrefix) }

// IsReserved reports whether name has a special meaning in ACLs, so that nobody may log in with it.
func IsReserved(name string) bool {
	return name == "" || name == "*" || principalPrefix+name == acl.Anonymous
}

// Failure is the error of every failed authentication.
type Failure struct {
	// Principal is the user whom the client claimed to be. It is empty for an unknown name, which may
	// be a password that was typed into the wrong field.
	Principal string
	// Cause is for the audit log, and must not be sent to the client. It contains no secret.
	Cause string
	// Temporary means that the credentials were not checked, so the client should try again.
	Temporary bool

	message string
}

// Error returns the message for the client.
func (f *Failure) Error() string { return "Authentication failed: " + f.message }

// FailureOf returns the Failure in err, or else a Failure whose cause is err. err must not be nil.
func FailureOf(err error) *Failure {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f
	}
	return &Failure{Cause: err.Error(), message: "the credentials could not be checked"}
}

// refused returns a Failure whose cause the client may know.
func refused(cause string) error { return &Failure{Cause: cause, message: cause} }

func unavailable(cause string) error {
	return &Failure{Cause: cause, Temporary: true, message: cause + "; try again"}
}
