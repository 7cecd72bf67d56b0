package auth_test

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"regexp"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// The example of RFC 7677, section 3.
const (
	clientNonce = "rOprNGfwEbeRWgbNEkqO"
	serverNonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
	rfcSalt     = "W22ZaJ0SNY7soEsUEjb6gQ=="
	clientFirst = "n,,n=user,r=" + clientNonce
	serverFirst = "r=" + clientNonce + serverNonce + ",s=" + rfcSalt + ",i=4096"
	clientFinal = "c=biws,r=" + clientNonce + serverNonce + ",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
	serverFinal = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
)

// addRFCUser stores the example's user, and returns a function that appends a valid proof.
func (f *fixture) addRFCUser() (sign func(final string) string) {
	salt, err := base64.StdEncoding.DecodeString(rfcSalt)
	f.must(err)
	salted, err := pbkdf2.Key(sha256.New, "pencil", salt, 4096, sha256.Size)
	f.must(err)
	c := metadata.NewCredential(metadata.SCRAMSHA256, 4096, salt, salted)
	f.store("user", c)
	mac := func(key []byte, text string) []byte {
		m := hmac.New(sha256.New, key)
		m.Write([]byte(text))
		return m.Sum(nil)
	}
	return func(final string) string {
		proof := mac(c.StoredKey, clientFirst[3:]+","+serverFirst+","+final)
		subtle.XORBytes(proof, proof, mac(salted, "Client Key"))
		return final + ",p=" + base64.StdEncoding.EncodeToString(proof)
	}
}

func TestSCRAMFollowsRFC7677(t *testing.T) {
	f := newFixture(t, auth.Options{})
	f.addRFCUser()
	f.wantCause(errorOf(f.send(auth.SCRAMSHA256, clientFirst, clientFinal)), "nonce") // a replay
	one, _ := f.send(auth.SCRAMSHA256, clientFirst)
	if two, _ := f.send(auth.SCRAMSHA256, clientFirst); one == two {
		t.Errorf("two exchanges got the challenge %q", one)
	}
	f.SetNonce(serverNonce)
	for want, messages := range map[string][]string{serverFirst: {clientFirst}, serverFinal: {clientFirst, clientFinal}} {
		if got, err := f.send(auth.SCRAMSHA256, messages...); got != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
	f.wantCause(errorOf(f.send(auth.SCRAMSHA256, clientFirst, clientFinal, clientFinal)), "already ended")
	f.wantCause(errorOf(f.send(auth.SCRAMSHA256, clientFirst, "", clientFinal)), "already ended")

	e := f.Begin(auth.SCRAMSHA256, addr)
	_, _, err := e.Step(t.Context(), []byte(clientFirst))
	f.must(err)
	f.setPassword("user", "pen", both...)
	_, _, err = e.Step(t.Context(), []byte(clientFinal))
	f.wantCause(err, "changed during the login")
}

func TestSCRAMAcceptsOnlyTwoFormsOfTheNonce(t *testing.T) {
	f := newFixture(t, auth.Options{})
	sign := f.addRFCUser()
	f.SetNonce(serverNonce)
	const nonce = clientNonce + serverNonce
	for _, good := range []string{nonce, clientNonce + nonce, nonce + ",x=extension"} {
		f.must(errorOf(f.send(auth.SCRAMSHA256, clientFirst, sign("c=biws,r="+good))))
	}
	for _, bad := range []string{
		"", clientNonce, serverNonce, "x" + nonce, nonce + "x", clientNonce + clientNonce + nonce,
	} {
		f.wantCause(errorOf(f.send(auth.SCRAMSHA256, clientFirst, sign("c=biws,r="+bad))), "nonce")
	}
	f.wantCause(errorOf(f.send(auth.SCRAMSHA256, clientFirst, sign("c=eSws,r="+nonce))), "malformed")
}

func TestDecoysLookLikeStoredCredentials(t *testing.T) {
	one, two := newFixture(t, auth.Options{}), newFixture(t, auth.Options{})
	challenge := func(f *fixture, user string) string {
		reply, err := f.send(auth.SCRAMSHA512, "n,,n="+user+",r=x")
		f.must(err)
		fields := strings.Split(reply, ",")
		salt, err := base64.StdEncoding.DecodeString(fields[1][2:])
		f.must(err)
		return string(salt) + " " + fields[2]
	}
	one.store("a", metadata.NewCredential(metadata.SCRAMSHA512, 5000, make([]byte, 40), nil))
	two.image = one.image
	got := challenge(one, "nobody")
	if got != challenge(two, "nobody") || got == challenge(one, "other") || strings.Index(got, " i=5000") != 40 {
		t.Errorf("the decoy %q must depend only on the name, and have the stored format", got)
	}
	for _, name := range []string{"b", "c"} {
		one.store(name, metadata.NewCredential(metadata.SCRAMSHA512, 8192, []byte("q3v0k1x9z7m2c5b8n4l6j0h1g"), nil))
	}
	if got := challenge(one, "nobody"); !regexp.MustCompile(`^[0-9a-z]{24,26} i=8192$`).MatchString(got) {
		t.Errorf("the decoy %q does not look like a credential from kafka-configs", got)
	}
}

var malformedMessages = map[string][]string{
	auth.Plain: {"", "pencil", "user\x00pencil", "\x00user\x00", "\x00\x00pencil", "\x00user\x00pencil\x00"},
	auth.SCRAMSHA256: {
		"", "n,,", "n,,n=user", "n,,n=,r=x", "n,,n=user,r=", "n,,n=a=b,r=x", "p=tls-unique,,n=user,r=x",
		"n,,m=x,n=user,r=x", "n,user,n=user,r=x", "n,,n=user,r=x,tokenauth=true", clientFinal,
		clientFirst + strings.Repeat("x", 4096),
	},
	auth.OAuthBearer: {"", "\x01", "n,,\x01\x01", "n,,\x01auth=Basic pencil\x01\x01", "n,,\x01auth=Bearer pencil\x01\x01"},
	"GSSAPI":         {clientFirst},
}

func TestMalformedMessagesFailWithoutBeingQuoted(t *testing.T) {
	f := newFixture(t, auth.Options{})
	f.addRFCUser()
	for mechanism, messages := range malformedMessages {
		for _, message := range messages {
			_, err := f.send(mechanism, message)
			if err == nil || strings.Contains(err.Error()+auth.FailureOf(err).Cause, "pencil") {
				t.Errorf("%s %q: %#v", mechanism, message, err)
			}
		}
	}
}

// FuzzSASL checks that no pair of messages logs in without the password.
func FuzzSASL(f *testing.F) {
	server := newFixture(f, auth.Options{})
	server.setPassword("user", "not among the seeds", both...)
	server.SetNonce(serverNonce)
	f.Add([]byte(clientFirst), []byte(clientFinal))
	for _, messages := range malformedMessages {
		for _, message := range messages {
			f.Add([]byte(message), []byte(clientFinal))
		}
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		for _, mechanism := range []string{auth.Plain, auth.SCRAMSHA256, auth.SCRAMSHA512, auth.OAuthBearer} {
			e := server.Begin(mechanism, addr)
			_, early, _ := e.Step(t.Context(), first)
			_, done, err := e.Step(t.Context(), second)
			if early || done || err == nil || e.Identity() != (auth.Identity{}) {
				t.Fatalf("%s logged in as %+v", mechanism, e.Identity())
			}
		}
	})
}
