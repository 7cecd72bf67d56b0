package auth

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"unicode"
	"unicode/utf8"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// admin is the user of --admin-password-file. It is immutable.
type admin struct {
	user      *metadata.User
	digest    []byte // keyed hash of the password, to detect a change
	reloadErr error
}

func (a *Authenticator) isAdmin(name string) bool {
	return name == AdminUser && a.o.AdminPassword != nil
}

// Reload reads the admin password again, and uses it if it is valid. It does nothing if a is nil.
// Only one goroutine at a time may call it.
func (a *Authenticator) Reload() {
	if a == nil || a.o.AdminPassword == nil {
		return
	}
	isNew, err := a.loadAdmin()
	current := *a.admin.Load()
	if isNew {
		a.o.Logger.Info("the admin password was reloaded")
	} else if err != nil && fmt.Sprint(current.reloadErr) != err.Error() {
		a.o.Logger.Warn("the admin password file cannot be used; the old password stays in use",
			zap.Error(err))
	}
	current.reloadErr = err
	a.admin.Store(&current)
}

func (a *Authenticator) loadAdmin() (isNew bool, err error) {
	text, err := a.o.AdminPassword()
	if err != nil {
		return false, fmt.Errorf("--admin-password-file cannot be read: %w", err)
	}
	password, err := ParsePasswordFile(text)
	if err != nil {
		return false, fmt.Errorf("--admin-password-file %w", err)
	}
	digest := mac(sha256.New, a.secret, "admin\x00"+password)
	if old := a.admin.Load(); old != nil && hmac.Equal(old.digest, digest) {
		return false, nil
	}
	user := &metadata.User{Name: AdminUser}
	for _, m := range scramMechanisms {
		c, err := NewCredential(m, password)
		if err != nil {
			return false, fmt.Errorf("--admin-password-file cannot be used: %w", err)
		}
		user.Credentials = append(user.Credentials, c)
	}
	a.admin.Store(&admin{user: user, digest: digest})
	return true, nil
}

// ParsePasswordFile returns UTF-8 text without its final line endings. An error is worded to follow
// the name of the file or its flag.
func ParsePasswordFile(text []byte) (string, error) {
	password := bytes.TrimRight(text, "\r\n")
	switch {
	case len(bytes.TrimSpace(password)) == 0:
		return "", errors.New("is empty; write a password into it")
	case !utf8.Valid(password) || bytes.ContainsFunc(password, unicode.IsControl):
		return "", errors.New("must contain only the password, as one line of UTF-8 text without " +
			"control characters")
	case bytes.ContainsAny(password, "\ufeff\ufffd"):
		return "", errors.New("has a second byte order mark, or a character that was damaged in a " +
			"conversion; save the password again as UTF-8")
	}
	return string(password), nil
}
