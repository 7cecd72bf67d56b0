package kafkaproto

import (
	"encoding/binary"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func scramOf(user, pass string) sasl.Mechanism {
	return scram.Auth{User: user, Pass: pass}.AsSha256Mechanism()
}

func framed(b []byte) []byte { return append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...) }

func TestEachListenerHasItsProtocolAndAddress(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		peers := []*peer{
			s.connect(api.Plaintext), s.connect(api.SSL).withTLS(s.certified(s.ca, "robot", time.Now())),
			s.connect(api.SASLPlaintext), s.loggedIn("bob"),
		}
		peers[api.SASLPlaintext].do(apiVersions())
		peers[api.SASLPlaintext].authenticate(scramOf("alice", password))
		for i, user := range []string{"ANONYMOUS", "robot", "alice", "bob"} {
			p, want := peers[i], kerr.DelegationTokenAuthDisabled
			if i == 0 {
				want = kerr.DelegationTokenRequestNotAllowed
			}
			if code := p.expectUser(user); code != want.Code {
				t.Errorf("%s: a token request got code %d, want %v", user, code, want)
			}
			if code := p.saslHandshake(1, auth.Plain).ErrorCode; code != kerr.IllegalSaslState.Code {
				t.Errorf("%s: a needless SaslHandshake got code %d", user, code)
			}
			ports := [...]int32{
				p.do(&kmsg.MetadataRequest{Version: 12}).(*kmsg.MetadataResponse).Brokers[0].Port,
				p.do(&kmsg.DescribeClusterRequest{}).(*kmsg.DescribeClusterResponse).Brokers[0].Port,
				p.do(&kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}).(*kmsg.FindCoordinatorResponse).Port,
			}
			if port := int32(9092 + i); ports != [...]int32{port, port, port} {
				t.Errorf("%s: the advertised ports are %v, want %d", user, ports, port)
			}
			if l := s.server.Metrics().Listeners[i]; l.Connections != 1 || l.Logins != int64(min(i, 1)) {
				t.Errorf("statistics: %+v", l)
			}
		}
	})
}

func TestNoAPIIsServedBeforeAuthentication(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		closed := int64(0)
		for _, inExchange := range []bool{false, true} {
			allowed := []kmsg.Key{kmsg.ApiVersions, kmsg.SASLHandshake}
			if inExchange {
				allowed = []kmsg.Key{kmsg.SASLAuthenticate}
			}
			for _, a := range s.server.api.List() {
				if slices.Contains(allowed, kmsg.Key(a.Key)) {
					continue
				}
				p, r := s.connect(api.SASLPlaintext), kmsg.RequestForKey(a.Key)
				if inExchange {
					p.saslHandshake(1, auth.Plain)
				}
				r.SetVersion(a.Max)
				p.send(1, r)
				p.expectClosed(a.Name)
				closed++
			}
		}
		s.expectFailures(api.SASLPlaintext, api.BadFrame, closed, "set security.protocol=SASL_PLAINTEXT")
	})
}

func TestBadFramesBeforeAuthentication(t *testing.T) {
	handshake := func(version int16) []byte {
		return encode(1, &kmsg.SASLHandshakeRequest{Version: version, Mechanism: auth.Plain})
	}
	tooLong := binary.BigEndian.AppendUint32(nil, loginFrameBytesMax+1)
	for name, c := range map[string]struct {
		sent      []byte
		responses int
		cause     string
	}{
		"oversized":            {tooLong, 0, "length 65537"},
		"oversized bare token": {slices.Concat(handshake(0), tooLong), 1, "length 65537"},
		"negative length":      {[]byte{255, 255, 255, 255}, 0, "length -1"},
		"TLS hello":            {[]byte{0x16, 3, 1, 0}, 0, "a TLS hello"},
		"unknown API":          {frameWith(999, 20), 0, "before authentication"},
		"unknown version":      {handshake(2), 0, "version 2"},
		"tag bomb":             {framed([]byte{0, 18, 0, 3, 0, 0, 0, 1, 0, 0, 255, 255, 255, 255, 15}), 0, "tagged"},
		"endless ApiVersions":  {slices.Repeat(encode(1, apiVersions()), 9), 3, "before authentication"},
		"missing header":       {append(handshake(1), framed([]byte("\x00alice\x00"+password))...), 1, "during the SASL"},
	} {
		t.Run(name, func(t *testing.T) {
			inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
				p, began, responses := s.connect(api.SASLPlaintext), time.Now(), 0
				p.sendAsync(c.sent)
				for _, _, err := p.tryReceive(); err == nil; _, _, err = p.tryReceive() {
					responses++
				}
				if took := time.Since(began); took != 0 || responses > c.responses {
					t.Errorf("closed after %v and %d responses", took, responses)
				}
				s.expectFailures(api.SASLPlaintext, api.BadFrame, 1, c.cause)
			})
		})
	}
}

func TestWrongPasswordLooksLikeUnknownUser(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		const wrong = password + "!"
		for _, pair := range [][2]sasl.Mechanism{
			{plain.Auth{User: "alice", Pass: wrong}.AsMechanism(), plainOf("nobody")},
			{scramOf("alice", wrong), scramOf("nobody", password)},
		} {
			var messages [2]string
			for i, m := range pair {
				p, began := s.connectSASL(), time.Now()
				r := p.authenticate(m)
				p.expectClosed("after a failure")
				if took := time.Since(began); r.ErrorCode != kerr.SaslAuthenticationFailed.Code || took != time.Second/10 {
					t.Fatalf("%s: code %d after %v", m.Name(), r.ErrorCode, took)
				}
				messages[i] = *r.ErrorMessage
			}
			if messages[0] != messages[1] {
				t.Errorf("the messages differ: %q", messages)
			}
		}
		s.expectFailures(api.SASLSSL, api.BadCredentials, 4, "principal:User:alice")
	})
}

// A client can neither run a request behind a wrong password, nor avoid the audit by hanging up.
func TestPipeliningBehindFailedLogin(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		wrong := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00alice\x00wrong")}
		p, impatient := s.connect(api.SASLPlaintext), s.connect(api.SASLPlaintext)
		impatient.saslHandshake(1, auth.Plain)
		impatient.send(1, wrong)
		noError(t, impatient.Close())
		p.saslHandshake(1, auth.Plain)
		p.send(1, wrong, apiVersions())
		p.expect(1)
		p.expectClosed("after a failure")
		s.expectFailures(api.SASLPlaintext, api.BadCredentials, 2, "address:192.0.2.1")
	})
}

func TestMechanismThatIsNotOffered(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		p := s.connectSASL()
		r := p.saslHandshake(1, auth.SCRAMSHA512)
		offered := s.server.listeners[api.SASLSSL].Mechanisms
		if r.ErrorCode != kerr.UnsupportedSaslMechanism.Code || !slices.Equal(r.SupportedMechanisms, offered) {
			t.Errorf("response: %+v", r)
		}
		p.expectClosed("after the refusal")
		s.expectFailures(api.SASLSSL, api.BadMechanism, 1, auth.SCRAMSHA512)
	})
}

func TestSaslHandshakeVersion0(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		for _, m := range []sasl.Mechanism{plainOf("alice"), scramOf("alice", password)} {
			p := s.connectSASL()
			p.saslHandshake(0, m.Name())
			session, token, err := m.Authenticate(t.Context(), "")
			for done := false; err == nil && !done; done, token, err = session.Challenge(token) {
				p.sendAsync(framed(token))
				var n uint32
				noError(t, binary.Read(p, binary.BigEndian, &n))
				token = make([]byte, n)
				_, err := io.ReadFull(p, token)
				noError(t, err)
			}
			noError(t, err)
			p.expectUser("alice")
		}
		for _, token := range []string{"", "\x00bob\x00x"} { // Both are shorter than a request header.
			p := s.connectSASL()
			p.saslHandshake(0, auth.Plain)
			p.sendAsync(framed([]byte(token)))
			p.expectClosed("after a failure")
		}
		s.expectFailures(api.SASLSSL, api.BadCredentials, 2, "User:bob")
	})
}

// The login timeout covers the whole login, so progress does not extend it.
func TestLoginTimeout(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		began := time.Now()
		silent, slow, deaf, done := s.connect(api.SASLSSL), s.connectSASL(), s.connectSASL(), s.loggedIn("alice")
		noError(t, s.connect(api.SASLSSL).Close()) // A health check is not a failure.
		deaf.send(1, apiVersions())
		<-time.After(loginTimeout - time.Second)
		slow.saslHandshake(1, auth.Plain)
		silent.expectClosed("silent")
		slow.expectClosed("slow")
		if took := time.Since(began); took != loginTimeout {
			t.Errorf("closed after %v", took)
		}
		s.expectFailures(api.SASLSSL, api.LoginTimeout, 3, "within 10s")
		done.expectUser("alice")
	})
}

func TestStalledLoginsHaveTheirOwnMemory(t *testing.T) {
	inSecureBubble(t, Options{RequestMemoryBytes: 8 << 20}, func(t *testing.T, s *secured) {
		id, began := s.topic("t"), time.Now()
		partial := frameWith(18, 60_000)[:30_000]
		for range 150 {
			s.connect(api.SASLPlaintext).sendAsync(partial)
		}
		synctest.Wait()
		if used := s.server.Metrics().RequestMemoryBytes; used < 3<<20 || used > 5<<20 {
			t.Errorf("the logins hold %d bytes, want about 4 MiB", used)
		}
		s.loggedIn("alice").do(produceTo(id, -1, oneBatch(t, 50_000)))
		if took := time.Since(began); took != 0 {
			t.Errorf("an authenticated client waited %v", took)
		}
	})
}

func TestEvictionOrder(t *testing.T) {
	inSecureBubble(t, Options{ConnectionsMax: 2}, func(t *testing.T, s *secured) {
		later := func(p *peer) *peer { <-time.After(time.Millisecond); return p }
		oldest := later(s.loggedIn("alice"))
		stalled := later(s.connect(api.SASLSSL))
		open := later(s.connect(api.Plaintext))
		stalled.expectClosed("a login is evicted first")

		first, second := later(s.connect(api.SASLSSL)), later(s.connect(api.SASLSSL))
		first.expectClosed("a login evicts only another login")
		open.expectUser("ANONYMOUS")
		bob := later(s.loggedIn("bob"))
		second.expectClosed("the oldest login")
		open.expectClosed("an anonymous client is evicted before an older authenticated one")

		s.connect(api.Plaintext).expectClosed("an anonymous client cannot evict an authenticated one")
		oldest.expectUser("alice")
		synctest.Wait()
		s.loggedIn("alice").expectUser("alice")
		bob.expectClosed("the longest idle authenticated client")
		s.expectFailures(api.SASLSSL, api.LoginTimeout, 3, "evicted")
		if m := s.server.Metrics(); m.ConnectionsEvicted != 5 || m.ConnectionsRefused != 1 || m.Connections != 2 {
			t.Errorf("%d evicted, %d refused, %d open", m.ConnectionsEvicted, m.ConnectionsRefused, m.Connections)
		}
	})
}

func TestReauthentication(t *testing.T) {
	inSecureBubble(t, Options{MaxReauth: time.Minute}, func(t *testing.T, s *secured) {
		p := s.loggedIn("alice")
		for _, idle := range []time.Duration{0, time.Minute} { // before and after the session ends
			<-time.After(idle)
			if r := p.authenticate(plainOf("alice")); r.ErrorCode != 0 || r.SessionLifetimeMillis != 60_000 {
				t.Fatalf("response: %+v", r)
			}
			<-time.After(time.Minute - 1)
			p.expectUser("alice")
		}
		p.send(1, fetchFrom(s.topic("t"), 0, 1000))
		<-time.After(1)
		p.send(2, apiVersions())
		p.expect(1)
		p.expectClosed("a request after the end of the session")
		s.expectFailures(api.SASLSSL, api.SessionEnded, 1, "expired")
		if l := s.server.Metrics().Listeners[api.SASLSSL]; l.Logins != 1 || l.Reauthentications != 2 {
			t.Errorf("statistics: %+v", l)
		}
	})
}

func TestRefusedReauthentication(t *testing.T) {
	for kind, attempt := range map[LoginFailure]func(p *peer){
		api.BadCredentials: func(p *peer) { p.authenticate(plainOf("bob")) },
		api.BadMechanism:   func(p *peer) { p.saslHandshake(1, auth.SCRAMSHA256) },
		api.BadFrame:       func(p *peer) { p.saslHandshake(1, auth.Plain); p.send(1, apiVersions()) },
	} {
		inSecureBubble(t, Options{MaxReauth: time.Minute}, func(_ *testing.T, s *secured) {
			p := s.loggedIn("alice")
			attempt(p)
			p.expectClosed(kind.String())
			s.expectFailures(api.SASLSSL, kind, 1, "User:alice")
		})
	}
}

func TestTokenLimitsSession(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	bearer := func(from *authtest.Issuer, validFor time.Duration) sasl.Mechanism {
		return oauth.Auth{Token: from.Token("app", time.Now().Add(validFor))}.AsMechanism()
	}
	s := newSecured(t, secureOptions{MaxReauth: 2 * time.Hour, oauth: issuer.OAuth()})
	p := s.connectSASL()
	for _, validFor := range []time.Duration{time.Hour, 3 * time.Hour} {
		got := time.Duration(p.authenticate(bearer(issuer, validFor)).SessionLifetimeMillis) * time.Millisecond
		if want := min(validFor+30*time.Second, 2*time.Hour); got < want-20*time.Second || got > want {
			t.Errorf("the session lasts %v, want %v", got, want)
		}
		p.expectUser("app")
	}
	for _, m := range []sasl.Mechanism{bearer(issuer, -time.Hour), bearer(authtest.NewIssuer(t), time.Hour)} {
		p := s.connectSASL()
		if code := p.authenticate(m).ErrorCode; code != kerr.SaslAuthenticationFailed.Code {
			t.Fatalf("an expired or foreign token got code %d", code)
		}
		p.expectClosed("after a failure")
	}
	if n := s.server.Metrics().Listeners[api.SASLSSL].Failures[api.BadCredentials]; n != 2 {
		t.Errorf("%d failures were counted, want 2", n)
	}
}

func TestDeletedUserLosesPasswordConnections(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		busy, idle, parked, other := s.loggedIn("alice"), s.loggedIn("alice"), s.loggedIn("alice"), s.loggedIn("bob")
		certified := s.connect(api.SSL).withTLS(s.certified(s.ca, "alice", time.Now()))
		certified.expectUser("alice")
		parked.send(1, fetchFrom(s.topic("t"), 0, 100_000))
		synctest.Wait()
		began := time.Now()
		s.deleteUser("alice")
		s.createUser("alice") // A new user of the same name does not inherit the connections.
		busy.send(1, apiVersions())
		for _, p := range []*peer{busy, idle, parked} {
			p.expectClosed("the user is deleted")
		}
		if took := time.Since(began); took > userCheckInterval {
			t.Errorf("closed after %v", took)
		}
		s.expectFailures(api.SASLSSL, api.SessionEnded, 3, "deleted")
		other.expectUser("bob")
		certified.expectUser("alice")
	})
}

// The connections of one user share a quota, which does not affect other users.
func TestQuotaByUser(t *testing.T) {
	for _, owner := range []*string{nil, new("alice")} {
		inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
			noError(t, s.replicas.ChangeQuotas(metadata.SetQuotas{
				Entity: map[string]*string{metadata.QuotaUser: owner},
				Set:    map[string]*float64{metadata.QuotaProduced: new(1000.0), metadata.QuotaFetched: new(1000.0)},
			}, false))
			id := s.topic("t")
			for i, user := range []string{"alice", "bob", "alice"} {
				for _, r := range []kmsg.Request{produceTo(id, -1, oneBatch(t, 7000)), fetchFrom(id, int64(i), 0)} {
					if ms, _ := s.loggedIn(user).do(r).(kmsg.ThrottleResponse).Throttle(); (ms > 0) != (i == 2) {
						t.Errorf("%T %d of %s was throttled for %d ms", r, i, user, ms)
					}
				}
			}
		})
	}
}

func TestDrainWaitsOnlyBrieflyForLogins(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		s.connect(api.SSL)
		s.connectSASL().send(1, apiVersions())
		synctest.Wait()
		began := time.Now()
		if err := s.server.Drain(t.Context()); err != nil || time.Since(began) != openingMax {
			t.Errorf("Drain returned %v after %v", err, time.Since(began))
		}
		s.expectFailures(api.SASLSSL, api.BadFrame, 0, "")
	})
}
