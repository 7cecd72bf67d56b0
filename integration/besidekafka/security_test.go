package besidekafka

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const password = "the-password-of-the-test"

// acl is one operation in the page's table.
type acl struct {
	side, resource, name, operation string
	isOptional                      bool
}

func pageACLs(t *testing.T, side string) (all []acl) {
	row := regexp.MustCompile(`(?m)^\| ` + side + ` \| (\w+) \| .(\S+). \| (.+) \| (.+) \|$`)
	for _, m := range row.FindAllStringSubmatch(readFile(t, "../../docs/"+page), -1) {
		for operation := range strings.SplitSeq(m[3], ", ") {
			all = append(all, acl{side, m[1], m[2], operation, strings.HasPrefix(m[4], "to ")})
		}
	}
	if len(all) == 0 {
		t.Fatalf("the page has no ACL for the %s", side)
	}
	return all
}

// secured is a Kafka with TLS, SCRAM and ACLs, and a ChronosDB without them.
type secured struct {
	*harness.Security
	kafka, chronos string
}

func (s secured) as(t *testing.T, user string) clients {
	return at(t, s.kafka, harness.DialTLS(s.TLS()), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()))
}

// grant puts a prefix before the name of each resource.
func (s secured) grant(t *testing.T, user, prefix string, acls ...acl) {
	var request kmsg.CreateACLsRequest
	for _, a := range acls {
		name, isPrefix := strings.CutSuffix(a.name, "*")
		c := kmsg.CreateACLsRequestCreation{
			ResourceName: prefix + name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:" + user, Host: "*", PermissionType: kmsg.ACLPermissionTypeAllow,
		}
		if isPrefix {
			c.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
		}
		must(t, c.ResourceType.UnmarshalText([]byte(a.resource)))
		must(t, c.Operation.UnmarshalText([]byte(a.operation)))
		request.Creations = append(request.Creations, c)
	}
	response, err := request.RequestWith(bounded(t), s.as(t, "admin").open())
	must(t, err)
	for _, result := range response.Results {
		must(t, kerr.ErrorForCode(result.ErrorCode))
	}
}

// addUser returns a home with the page's profile.
func (s secured) addUser(t *testing.T, user, prefix string, acls []acl) home {
	s.grant(t, user, prefix, acls...)
	_, err := kadm.NewClient(s.as(t, "admin").open()).AlterUserSCRAMs(bounded(t), nil,
		[]kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}})
	must(t, err)
	h, client := newHome(t), s.as(t, user).open()
	must(t, harness.Eventually(testenv.Patience, func() error { return client.Ping(t.Context()) }))
	h.write("ca.crt", readFile(t, s.CAFile))
	h.write("relay.password", password)
	h.run(0, harness.Snippet(t, page, "# Log in to Kafka", "kafka.example:9093", s.kafka, "--user relay", "--user "+user))
	return h
}

func TestSecuredKafka(t *testing.T) {
	harness.Parallel(t)
	s := secured{Security: harness.NewSecurity(t), chronos: harness.Start(t, harness.Options{}).Addr()}
	pair, err := tls.LoadX509KeyPair(s.CertFile, s.KeyFile)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	must(t, err)
	store := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})) + readFile(t, s.CertFile)
	s.kafka = startKafka(t, apachekafka.Node{AdminPassword: password, KeyStore: newHome(t).write("store.pem", store)}).addr
	tests := map[string]func(*testing.T){
		"kubernetes": s.checkDeployment, "wrong password": s.checkWrongPassword, "detections": s.checkDetections,
		"commands": s.checkCommands,
	}
	for i, a := range append(pageACLs(t, "source"), pageACLs(t, "target")...) {
		name := fmt.Sprintf("%s without %s on %s %s", a.side, a.operation, a.resource, a.name)
		tests[name] = func(t *testing.T) { s.checkWithout(t, fmt.Sprintf("user%d-", i), a) }
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			test(t)
		})
	}
}

// checkWithout shows that an ACL is as necessary as the page says, and that those of one direction suffice.
func (s secured) checkWithout(t *testing.T, user string, missing acl) {
	h := s.addUser(t, user, user, slices.DeleteFunc(pageACLs(t, missing.side), func(a acl) bool { return a == missing }))
	from, to, source, target, topic := s.chronos, "kafka", at(t, s.chronos), s.as(t, "admin"), user+"reminders"
	if missing.side == "source" {
		from, to, source, target, topic = to, from, target, source, topic+".in"
	}
	if missing.operation == "AlterConfigs" { // A single direction needs append times from its first ID on.
		source.produce(topic, record("key", "later", "chronos-schedule-delay", "1d", "chronos-schedule-id", "later"))
	}
	source.send(topic, "a")
	r := h.relay(from, to, topic, "--name", user+"chronos-relay")
	if !missing.isOptional {
		r.awaitProblem(missing.side+":", user+strings.TrimSuffix(missing.name, "*"), "AUTHORIZATION_FAILED")
		s.grant(t, user, user, missing)
	}
	source.send(topic, "b")
	target.want(topic, "a", "b")
	r.awaitWell("active")
	must(t, r.Stop())
}

func (s secured) checkDetections(t *testing.T) {
	h := s.addUser(t, "careful", "c-", append(pageACLs(t, "source"), pageACLs(t, "target")...))
	at(t, s.chronos).send("c-reminders", "a")
	r := h.relay(s.chronos, "kafka", "c-reminders --name c-chronos-relay")
	r.awaitCopied(1)
	back := h.relay("kafka", s.chronos, "c-reminders --name c-chronos-relay")
	back.awaitProblem("opposite direction")
	must(t, back.Stop())
	must(t, r.Stop())
	admin, positions := kadm.NewClient(s.as(t, "admin").open()), regexp.MustCompile(`c-chronos-relay[-.\w]+`)
	_, err := admin.AlterTopicConfigs(bounded(t), []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("delete")}},
		positions.FindString(r.Logs()))
	must(t, err)
	s.addUser(t, "later", "c-", pageACLs(t, "target")). // The broker applies the config before the user.
								relay(s.chronos, "kafka", "c-reminders --name c-chronos-relay").awaitProblem("cleanup.policy")
}

func (s secured) checkWrongPassword(t *testing.T) {
	h := s.addUser(t, "forgetful", "f-", pageACLs(t, "source"))
	h.write("relay.password", "another-secret")
	for side, flags := range map[string]string{"source:": "--from kafka --to", "target:": "--to kafka --from"} {
		out := h.run(1, "chronos relay f-reminders", flags, s.chronos)
		t.Log(out)
		if !regexp.MustCompile(side+".*password").MatchString(out) || strings.Contains(out, "another-secret") {
			t.Errorf("the message should blame the password of the %s %s", side, out)
		}
	}
}

// This Kafka does not offer the mechanism that a profile prefers.
func (s secured) checkCommands(t *testing.T) {
	h := s.addUser(t, "writer", "", []acl{{resource: "Topic", name: "typed", operation: "All"}})
	h.run(0, "echo hello | chronos produce typed --profile kafka")
	for _, more := range []string{"", "--bootstrap " + s.kafka + "," + freeAddr(t)} {
		if out := h.run(0, "chronos consume typed -n 1 --profile kafka", more); out != "hello\n" {
			t.Errorf("the consumer prints %q", out)
		}
	}
}
