package integration

import (
	"crypto/tls"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

const writerPassword = "the-password-of-a-writer"

// createWriter creates a user and a topic of the same name, to which the user may write.
func createWriter(t *testing.T, admin *kadm.Client, name string) {
	t.Helper()
	ctx := testContext(t)
	_, topicErr := admin.CreateTopic(ctx, 1, -1, nil, name)
	users, userErr := admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{
		{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: writerPassword},
	})
	acls, err := admin.CreateACLs(ctx, kadm.NewACLs().Allow("User:"+name).Topics(name).Operations(kadm.OpWrite).
		ResourcePatternType(kadm.ACLPatternLiteral))
	if err = errors.Join(topicErr, userErr, users.Error(), err); err != nil || acls[0].Err != nil {
		t.Fatalf("create %s: %v, %+v", name, err, acls)
	}
}

func secureAdmin(t *testing.T, sec *harness.Security, s *harness.Server) *kadm.Client {
	t.Helper()
	return kadm.NewClient(newClient(t, s.Addr(), sec.Login(harness.Admin, harness.AdminPassword)...))
}

// tryLogin sends one request on a new connection.
func tryLogin(t *testing.T, s *harness.Server, opts ...kgo.Opt) error {
	t.Helper()
	client := newClient(t, s.Addr(), opts...)
	defer client.Close()
	return client.Ping(testContext(t))
}

// wantWriter checks that a client may write to the topic of createWriter, and not to another topic.
func wantWriter(t *testing.T, client *kgo.Client, topic string) {
	t.Helper()
	produceSync(t, client, &kgo.Record{Topic: topic})
	err := client.ProduceSync(testContext(t), &kgo.Record{Topic: "other"}).FirstErr()
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("produce to another topic: %v", err)
	}
}

func TestUsersAndACLsSurviveAKill(t *testing.T) {
	harness.Parallel(t)
	sec := harness.NewSecurity(t)
	s := sec.Start()
	createWriter(t, secureAdmin(t, sec, s), "alice")
	s.Kill()

	open := harness.Prepare(t, harness.Options{DataDir: s.DataDir()})
	if err := open.TryUp(); err == nil || !strings.Contains(err.Error(), "has ACLs") {
		t.Fatalf("a start without the security settings: %v", err)
	}
	open.AddArgs("--authorization", "off")
	open.Up()
	produceSync(t, newClient(t, open.Addr()), &kgo.Record{Topic: "alice"})
	open.Kill()

	s.Up()
	wantWriter(t, newClient(t, s.Addr(), sec.Login("alice", writerPassword)...), "alice")
}

// TestAKilledBrokerServesNoStaleUsers changes users while broker 3 is down, and then kills the other brokers too.
func TestAKilledBrokerServesNoStaleUsers(t *testing.T) {
	harness.Parallel(t)
	sec := harness.NewSecurity(t)
	c := sec.StartCluster(3, "--journal-size=64MiB")
	stale := c.Broker(3)
	for _, name := range []string{"alice", "bob"} {
		createWriter(t, secureAdmin(t, sec, stale), name)
	}
	stale.Kill()
	await(t, "the deletion of bob", func() (string, bool) {
		users, err := secureAdmin(t, sec, c.Broker(1)).AlterUserSCRAMs(testContext(t),
			[]kadm.DeleteSCRAM{{User: "bob", Mechanism: kadm.ScramSha256}}, nil)
		if err = errors.Join(err, users.Error()); err != nil {
			return err.Error(), errors.Is(err, kerr.ResourceNotFound) // An earlier attempt has succeeded.
		}
		return "", true
	})
	c.Broker(1).Kill()
	c.Broker(2).Kill()

	stale.Spawn()
	awaitLog(t, stale, "no metadata quorum")
	bob := sec.Login("bob", writerPassword)
	if tryLogin(t, stale, bob...) == nil {
		t.Error("a deleted user logs in before the broker has caught up")
	}
	c.UpAll()
	stale.AwaitUp()
	if err := tryLogin(t, stale, bob...); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("the login of a deleted user: %v", err)
	}
	wantWriter(t, newClient(t, stale.Addr(), sec.Login("alice", writerPassword)...), "alice")
}

// The metadata of this cluster can record listeners only after the raise of its level.
func TestAnOldClusterStartsWithSecuritySettings(t *testing.T) {
	harness.Parallel(t)
	sec, k := harness.NewSecurity(t), prepareOldBrokers(t, firstBrokers)
	for _, s := range k.Brokers {
		sec.Secure(s)
	}
	k.UpAll()
	if err := newClient(t, k.Broker(3).Addr(), sec.Login("nobody", writerPassword)...).Ping(t.Context()); !errors.Is(err,
		kerr.SaslAuthenticationFailed) {
		t.Errorf("the login of an unknown user: %v", err)
	}
}

func TestCertificatesAndTheAdminPasswordReload(t *testing.T) {
	harness.Parallel(t)
	const day, password = 24 * time.Hour, "the-new-password"
	sec := harness.NewSecurity(t)
	sec.Renew(day)
	s := sec.Start()
	awaitHealth(t, s, "tls_certificate")
	connect := func(addr string) *tls.Conn {
		conn, err := tls.Dial("tcp", addr, sec.TLS())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	for file, text := range map[string]string{sec.CertFile: "half written", sec.PasswordFile: password + "\r\n"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	awaitLog(t, s, "the admin password was reloaded")
	s.UseHTTPS(sec.TLS(), password)
	awaitHealth(t, s, "the files on disk cannot be used")
	oldErr := tryLogin(t, s, sec.Login(harness.Admin, harness.AdminPassword)...)
	if err := tryLogin(t, s, sec.Login(harness.Admin, password)...); err != nil || oldErr == nil {
		t.Errorf("the new password gives %v, and the old password %v", err, oldErr)
	}

	sec.Renew(100 * day)
	await(t, "the certificate's condition to end", func() (string, bool) {
		_, body := s.Health()
		return body, !strings.Contains(body, "tls_certificate")
	})
	reported, err := s.Metrics().Sum("chronos_tls_certificate_expiry_timestamp_seconds")
	for _, addr := range []string{s.Addr(), s.HTTPAddr()} {
		end := connect(addr).ConnectionState().PeerCertificates[0].NotAfter
		if err != nil || time.Until(end) < 99*day || int64(reported) != end.Unix() {
			t.Errorf("the certificate of %s expires at %v; the metric is %v, %v", addr, end, reported, err)
		}
	}
}

func TestLogsAndMetricsReportLoginsWithoutSecrets(t *testing.T) {
	harness.Parallel(t)
	sec, issuer, auditFile := harness.NewSecurity(t), authtest.NewIssuer(t), filepath.Join(t.TempDir(), "audit.log")
	s := sec.Start("--log-level", "debug", "--audit-log", auditFile, "--listeners", "mtls=ssl://{mtls}",
		"--tls-client-ca", sec.CAFile, "--tls-principal-rules", certs.CommonNameRule,
		"--oauth-issuer", issuer.URL, "--oauth-audience", authtest.Audience, "--oauth-jwks-url", issuer.JWKSURL)
	createWriter(t, secureAdmin(t, sec, s), "alice")
	token, expired := issuer.Token("alice", time.Now().Add(time.Hour)), issuer.Token("alice", time.Now().Add(-time.Hour))
	const mistyped = "a-mistyped-password"
	for i, mechanism := range []sasl.Mechanism{
		plain.Auth{User: "alice", Pass: writerPassword}.AsMechanism(), oauth.Auth{Token: token}.AsMechanism(),
		plain.Auth{User: "alice", Pass: mistyped}.AsMechanism(), oauth.Auth{Token: expired}.AsMechanism(),
		plain.Auth{User: writerPassword, Pass: "alice"}.AsMechanism(),
	} {
		if err := tryLogin(t, s, harness.DialTLS(sec.TLS()), kgo.SASL(mechanism)); (err == nil) != (i < 2) {
			t.Errorf("login %d: %v", i, err)
		}
	}
	pair, pairErr := tls.LoadX509KeyPair(sec.ClientCert("alice"))
	key, err := os.ReadFile(sec.KeyFile)
	if err = errors.Join(err, pairErr); err != nil {
		t.Fatal(err)
	}
	mutual := sec.TLS()
	mutual.Certificates = []tls.Certificate{pair}
	wantWriter(t, newClient(t, s.ListenerAddr("mtls"), harness.DialTLS(mutual)), "alice")
	metrics := s.Metrics()
	for _, name := range []string{
		`chronos_listener_connections{listener="mtls"}`, "chronos_listener_failed_logins_total",
		"chronos_authentication_failures_total", "chronos_authorization_denials_total",
	} {
		if sum, err := metrics.Sum(name); sum == 0 {
			t.Errorf("%s is 0: %v", name, err)
		}
	}
	s.Stop()

	audit, err := os.ReadFile(auditFile)
	for _, want := range []string{`"login_failed"`, `"denied"`, "AlterUserScramCredentials", "CreateAcls"} {
		if !strings.Contains(string(audit), want) {
			t.Errorf("the audit log lacks %s: %v\n%s", want, err, audit)
		}
	}
	for _, secret := range []string{
		harness.AdminPassword, writerPassword, mistyped, strings.Split(token, ".")[2], strings.Split(expired, ".")[2],
		strings.Split(string(key), "\n")[2], base64.StdEncoding.EncodeToString([]byte("admin:" + harness.AdminPassword)),
	} {
		if strings.Contains(s.Logs()+string(audit), secret) {
			t.Errorf("the secret %q is in a log:\n%s", secret, audit)
		}
	}
}
