package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// The users of the secure rows. The servers are temporary and listen only on loopback, so the
// password is no secret.
const (
	adminUser       = "admin"
	loadUser        = "bench" // not a super user, so ACLs decide its requests
	password        = "benchmark-password"
	scramIterations = 4096
)

const (
	aclCount       = 10_000
	aclsPerRequest = 1000
	// aclNeighbors is the number of other users with an ACL for the benchmark's topics.
	aclNeighbors = 100
)

// The files in security.dir.
const (
	certFile     = "server.crt"
	keyFile      = "server.key"
	keyStoreFile = "keystore.pem" // the key and the certificate, for Kafka
	passwordFile = "password"
)

// security holds what one server and its clients need for TLS and SCRAM.
type security struct {
	dir  string
	tls  *tls.Config
	user string // the user of new clients
}

// newSecurity writes a certificate and the admin password into a new directory under parent.
func newSecurity(parent string) (*security, error) {
	const validFor = 365 * 24 * time.Hour
	dir, dirErr := os.MkdirTemp(parent, "security-")
	authority, err := certs.NewAuthority("benchmark", time.Now(), validFor)
	if err = errors.Join(dirErr, err); err != nil {
		return nil, err
	}
	pair, err := authority.Issue(certs.Request{
		Usage: certs.Server, Name: "server", Hosts: []string{"127.0.0.1"},
		Now: time.Now(), ValidFor: validFor,
	})
	s := &security{dir: dir, tls: &tls.Config{RootCAs: authority.Pool()}, user: adminUser}
	for name, content := range map[string][]byte{
		certFile: pair.Cert, keyFile: pair.Key, keyStoreFile: slices.Concat(pair.Key, pair.Cert),
		passwordFile: []byte(password),
	} {
		err = errors.Join(err, os.WriteFile(s.path(name), content, 0o600))
	}
	return s, err
}

func (s *security) path(file string) string { return filepath.Join(s.dir, file) }

// serveArgs returns the security flags of a chronos server.
func (s *security) serveArgs(of server) []string {
	mode := "enforce"
	if of.name == noACLsName {
		mode = "off"
	}
	return []string{
		"--kafka-protocol", "sasl_ssl", "--tls-cert", s.path(certFile), "--tls-key", s.path(keyFile),
		"--admin-password-file", s.path(passwordFile), "--authorization", mode,
	}
}

func (s *security) clientOptions() []kgo.Opt {
	mechanism := scram.Auth{User: s.user, Pass: password}.AsSha256Mechanism()
	return []kgo.Opt{kgo.DialTLSConfig(s.tls), kgo.SASL(mechanism)}
}

// benchACLs returns aclCount ACLs. The last one allows the load. Of the ACLs for unrelated topics,
// half are prefixed and a tenth deny.
func benchACLs() []kmsg.CreateACLsRequestCreation {
	all := make([]kmsg.CreateACLsRequestCreation, aclCount)
	for i := range all {
		c := &all[i]
		c.ResourceType, c.ResourceName = kmsg.ACLResourceTypeTopic, topicPrefix
		c.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
		c.Principal, c.Host = fmt.Sprintf("User:app-%d", i%aclNeighbors), "*"
		c.Operation, c.PermissionType = kmsg.ACLOperationAll, kmsg.ACLPermissionTypeAllow
		switch {
		case i == 0: // The benchmark reads the metrics without credentials.
			c.ResourceType, c.ResourceName = kmsg.ACLResourceTypeCluster, "kafka-cluster"
			c.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
			c.Principal, c.Operation = "User:ANONYMOUS", kmsg.ACLOperationDescribe
		case i == aclCount-1:
			c.Principal = "User:" + loadUser
		case i > aclNeighbors:
			c.ResourceName = fmt.Sprintf("%c-topic-%d", 'a'+i%26, i)
			if i%2 == 0 {
				c.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
			}
			if i%20 < 2 {
				c.PermissionType = kmsg.ACLPermissionTypeDeny
			}
		}
	}
	return all
}

// createACLs creates loadUser and the ACLs, and makes new clients log in as that user.
func (t *target) createACLs() error {
	ctx, cancel := context.WithTimeout(context.Background(), stableTimeout)
	defer cancel()
	cl, err := t.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	altered, err := kadm.NewClient(cl).AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{
		User: loadUser, Mechanism: kadm.ScramSha256, Iterations: scramIterations, Password: password,
	}})
	if err = errors.Join(err, altered.Error()); err != nil {
		return fmt.Errorf("create the user %s: %w", loadUser, err)
	}
	for acls := range slices.Chunk(benchACLs(), aclsPerRequest) {
		resp, err := (&kmsg.CreateACLsRequest{Creations: acls}).RequestWith(ctx, cl)
		for i := 0; err == nil && i < len(resp.Results); i++ {
			err = kerr.ErrorForCode(resp.Results[i].ErrorCode)
		}
		if err != nil {
			return fmt.Errorf("create the ACLs: %w", err)
		}
	}
	t.security.user = loadUser
	// Kafka applies ACLs after it has acknowledged them.
	return harness.Eventually(stableTimeout, func() error { return t.checkACLs(ctx) })
}

// checkACLs verifies that new clients may use the benchmark's topics, and no other topic.
func (t *target) checkACLs(ctx context.Context) error {
	cl, err := t.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	for topic, want := range map[string]error{
		topicPrefix + "missing": kerr.UnknownTopicOrPartition, "other": kerr.TopicAuthorizationFailed,
	} {
		topics, err := kadm.NewClient(cl).ListTopics(ctx, topic)
		if err = errors.Join(err, topics[topic].Err); !errors.Is(err, want) {
			return errors.Join(fmt.Errorf("the metadata of topic %s lacks the error %w", topic, want), err)
		}
	}
	return nil
}
