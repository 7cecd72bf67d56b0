package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// The credentials of the clients of a secure server. This user is not a super user, so that every
// request is checked against the ACLs.
const (
	user     = "guard"
	password = "the-password-of-the-guard"
)

// target is the server of a scenario, and the way in which clients connect to it.
type target struct {
	launch harness.Launch
	addr   string      // the Kafka address
	tls    *tls.Config // nil unless the server requires TLS and SASL
}

// newTarget prepares a server in dir. files is its file descriptor limit, or 0.
func newTarget(dir string, files int, secure bool) (t target, err error) {
	// The scenarios' memory limits apply beside the cache, whose default depends on the machine.
	t.launch, t.addr, err = harness.ServeLaunch(filepath.Join(dir, "data"), "--log-level", "warn",
		"--log-format", "console", "--cache-memory", "16MiB")
	if err == nil && secure {
		err = t.secure(dir)
	}
	t.launch = withFDLimit(t.launch, files)
	return t, err
}

// secure writes a certificate and the admin password to dir, and adds the flags that use them.
func (t *target) secure(dir string) error {
	const host, validFor = "127.0.0.1", 365 * 24 * time.Hour
	ca, err := certs.NewAuthority("guard CA", time.Now(), validFor)
	if err != nil {
		return err
	}
	pair, err := ca.Issue(certs.Request{
		Usage: certs.Server, Name: "server", Hosts: []string{host}, Now: time.Now(), ValidFor: validFor,
	})
	if err != nil {
		return err
	}
	for name, content := range map[string][]byte{
		"tls-cert": pair.Cert, "tls-key": pair.Key, "admin-password-file": []byte(harness.AdminPassword),
	} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			return fmt.Errorf("write the file for --%s: %w", name, err)
		}
		t.launch.Args = append(t.launch.Args, "--"+name, path)
	}
	t.launch.Args = append(t.launch.Args, "--kafka-protocol", "sasl_ssl", "--http-protocol", "https",
		"--authorization", "enforce")
	// X25519 is the choice of most Kafka clients. Go's default costs the noisy clients more CPU time,
	// which they would take from the victim in this process.
	t.tls = &tls.Config{
		RootCAs: ca.Pool(), ServerName: host, CurvePreferences: []tls.CurveID{tls.X25519},
	}
	t.launch.UseHTTPS(t.tls, harness.AdminPassword)
	return nil
}

// createUser creates the clients' user and its ACLs, if the server is secure.
func (t *target) createUser(ctx context.Context) error {
	if t.tls == nil {
		return nil
	}
	client, err := t.clientOf(harness.Admin, harness.AdminPassword)
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	users, err := admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{
		{User: user, Password: password, Mechanism: kadm.ScramSha256, Iterations: 4096},
	})
	if err := errors.Join(err, users.Error()); err != nil {
		return fmt.Errorf("create the user: %w", err)
	}
	rules, err := admin.CreateACLs(ctx, kadm.NewACLs().Allow("User:"+user).Operations(kadm.OpAll).
		Topics("*").Groups("*").TransactionalIDs("*").Clusters().
		ResourcePatternType(kadm.ACLPatternLiteral))
	for _, r := range rules {
		err = errors.Join(err, r.Err)
	}
	if err != nil {
		return fmt.Errorf("create the ACLs: %w", err)
	}
	return nil
}

// newClient returns a franz-go client, which logs in with SCRAM if the server is secure.
func (t *target) newClient(options ...kgo.Opt) (*kgo.Client, error) {
	return t.clientOf(user, password, options...)
}

func (t *target) clientOf(name, pass string, options ...kgo.Opt) (*kgo.Client, error) {
	if t.tls != nil {
		options = append(options, kgo.DialTLSConfig(t.tls),
			kgo.SASL(scram.Auth{User: name, Pass: pass}.AsSha256Mechanism()))
	}
	return kgo.NewClient(append(options, kgo.SeedBrokers(t.addr))...)
}

// open returns a connection that is ready for Kafka requests.
func (t *target) open(ctx context.Context) (*conn, error) {
	c, err := dial(ctx, nil, t.addr)
	if err != nil || t.tls == nil {
		return c, err
	}
	c.startTLS(t.tls)
	if err := c.login(user, password); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// login authenticates with PLAIN, which leaves the key derivation to the server.
func (c *conn) login(name, pass string) error {
	if err := c.roundTrip(plainHandshake); err != nil {
		return err
	}
	request := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + name + "\x00" + pass)}
	var response kmsg.SASLAuthenticateResponse
	if err := c.decodeRoundTrip(frame(request), &response); err != nil {
		return err
	}
	return kerr.ErrorForCode(response.ErrorCode)
}

var plainHandshake = frame(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
