package auth_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestPasswordsWorkWithEveryMechanism(t *testing.T) {
	f := newFixture(t, auth.Options{})
	const name, password = "a,b=2Cü", " I\u00adX " // SASLprep would remove the soft hyphen.
	f.setPassword(name, password, both...)
	for user, password := range map[string]string{name: password, "admin": "root-secret"} {
		for _, client := range append(passwordClients("", user, password), passwordClients(user, user, password)...) {
			id, err := f.login(client)
			if err != nil || id.Principal != "User:"+user || id.Mechanism != client.Name() || !f.PasswordUnchanged(id) {
				t.Errorf("%s as %s: %+v, %v", client.Name(), user, id, err)
			}
		}
	}
	for _, client := range passwordClients("admin", name, password) {
		f.wantCause(errorOf(f.login(client)), "authorization ID")
	}
	if s := f.Stats(); s.Successes != 12 || s.Failures != 3 {
		t.Errorf("got %+v", s)
	}
	for _, m := range both {
		f.setPassword(m.String(), "secret", m)
		f.must(errorOf(f.Password(t.Context(), addr, m.String(), "secret")))
	}
}

func TestFailuresDoNotRevealUsers(t *testing.T) {
	f := newFixture(t, auth.Options{})
	f.setPassword("alice", "secret", both...)
	f.setPassword("half", "secret", metadata.SCRAMSHA512)
	f.setPassword("admin", "guess", both...) // The file takes precedence over a stored admin.
	for user, audited := range map[string]string{
		"alice": "User:alice", "half": "User:half", "admin": "User:admin", "nobody": "", "ANONYMOUS": "", "*": "",
	} {
		for _, client := range passwordClients("", user, "guess") {
			start := f.clock.Now()
			id, err := f.login(client)
			took := f.clock.Now().Sub(start)
			if fmt.Sprint(err) != "Authentication failed: invalid user name or password" || took != 100*time.Millisecond ||
				id != (auth.Identity{}) || auth.FailureOf(err).Principal != audited {
				t.Errorf("%s as %s: %#v after %v", client.Name(), user, err, took)
			}
		}
	}
}

func TestChangedUsersInvalidateLogins(t *testing.T) {
	f := newFixture(t, auth.Options{})
	f.setPassword("alice", "old", both...)
	original := f.image.User("alice").Credentials
	id, err := f.Password(t.Context(), addr, "alice", "old")
	f.must(err)
	want := func(exists, unchanged bool) {
		t.Helper()
		if f.Exists(id) != exists || f.PasswordUnchanged(id) != unchanged {
			t.Errorf("Exists is %v and PasswordUnchanged is %v", f.Exists(id), f.PasswordUnchanged(id))
		}
	}
	want(true, true)
	if n := testing.AllocsPerRun(100, func() { f.Exists(id) }); n != 0 {
		t.Errorf("Exists allocates %v times", n)
	}
	f.setPassword("alice", "new", both...)
	want(true, false)
	f.wantCause(errorOf(f.Password(t.Context(), addr, "alice", "old")), "wrong password")
	f.must(errorOf(f.Password(t.Context(), addr, "alice", "new")))
	f.apply(metadata.Command{SetCredentials: &metadata.SetCredentials{Name: "alice", Delete: both}})
	want(false, false)
	f.wantCause(errorOf(f.Password(t.Context(), addr, "alice", "new")), "unknown user")
	f.store("alice", original...)
	want(false, false)
}

func TestCacheSeparatesKeysFromPassword(t *testing.T) {
	f := newFixture(t, auth.Options{})
	f.setPassword("alice", "secret", both[0])
	key := string(f.image.User("alice").Credentials[0].StoredKey)
	f.must(errorOf(f.Password(t.Context(), addr, "alice", "secret")))
	f.apply(metadata.Command{SetCredentials: &metadata.SetCredentials{Name: "alice", Delete: both[:1]}})
	f.wantCause(errorOf(f.Password(t.Context(), addr, "alice", key+"secret")), "unknown user")
}

func TestAdminPasswordIsReloaded(t *testing.T) {
	f := newFixture(t, auth.Options{})
	f.image = nil
	if _, err := f.Password(t.Context(), addr, "alice", "x"); err == nil || !auth.FailureOf(err).Temporary {
		t.Errorf("a login during the start got %#v", err)
	}
	id, err := f.Password(t.Context(), addr, "admin", "root-secret")
	f.must(err)
	for text, isValid := range map[string]bool{
		"root-secret\r\n": true, "\ufeffroot-secret": false, "root-secret\ufffd": false,
		"root-secret": true, "": false, " \n": false, "a\nb": false, "\xff\xfea\x00": false,
	} {
		f.adminFile = text
		f.Reload()
		if !f.PasswordUnchanged(id) || (f.Stats().ReloadErr == nil) != isValid {
			t.Errorf("after %q: unchanged %v, %+v", text, f.PasswordUnchanged(id), f.Stats())
		}
		_, err := auth.New(auth.Options{AdminPassword: func() ([]byte, error) { return []byte(text), nil }})
		if (err == nil) != isValid {
			t.Errorf("a start with %q: %v", text, err)
		}
	}
	f.adminFile = "new"
	f.Reload()
	if f.PasswordUnchanged(id) || !f.Exists(id) || f.Stats().ReloadErr != nil {
		t.Errorf("the new password is not in use: %+v", f.Stats())
	}
	f.wantCause(errorOf(f.Password(t.Context(), addr, "admin", "root-secret")), "wrong password")
	f.must(errorOf(f.Password(t.Context(), addr, "admin", "new")))
}

func TestFailuresDelayAnAddressButNeverLockIt(t *testing.T) {
	f := newFixture(t, auth.Options{})
	f.setPassword("alice", "secret", both...)
	f.setPassword("bob", "secret", both...)
	wantDelay := func(from netip.Addr, user string, want time.Duration) {
		t.Helper()
		start := f.clock.Now()
		f.must(errorOf(f.Password(t.Context(), from, user, "secret")))
		if took := f.clock.Now().Sub(start); took != want {
			t.Errorf("the login of %s from %v took %v, want %v", user, from, took, want)
		}
	}
	wantDelay(addr, "alice", 0)
	wantDelay(addr, "bob", 0)
	for range 25 { // With 100 ms between them, five of these failures are forgotten.
		f.wantCause(errorOf(f.Password(t.Context(), addr, "alice", "guess")), "wrong password")
	}
	f.wantCause(errorOf(f.send(auth.Plain, "malformed")), "PLAIN")
	wantDelay(addr.Next(), "alice", 0)
	wantDelay(addr, "bob", 0)
	wantDelay(addr, "alice", time.Second)
	f.clock.Advance(10 * time.Second)
	wantDelay(addr, "alice", 0)
	if s := f.Stats(); s.Throttled != 1 {
		t.Errorf("got %+v", s)
	}
}
