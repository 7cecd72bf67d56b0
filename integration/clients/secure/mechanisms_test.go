package secure

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	user     = "billing"
	password = "pass,word=with-ü"
	// partitions makes each client connect to every broker of a cluster.
	partitions = 3
)

var (
	withoutOAuth  = []string{auth.MutualTLS, auth.Plain, auth.SCRAMSHA256, auth.SCRAMSHA512}
	allMechanisms = append([]string{auth.OAuthBearer}, withoutOAuth...)
)

var clients = []struct {
	name       string
	mechanisms []string
	// roundTrip writes each partition's number to that partition, and returns the values that it then
	// reads as a member of a consumer group.
	roundTrip func(*login) []string
}{
	{"franz-go", allMechanisms, franzRoundTrip},
	{"sarama", allMechanisms, saramaRoundTrip},
	{"kafka-go", withoutOAuth, kafkaGoRoundTrip},
	{"librdkafka", allMechanisms, librdkafkaRoundTrip},
	{"kcat", withoutOAuth, kcatRoundTrip},
	{"kafkajs", allMechanisms, kafkajsRoundTrip},
}

func TestMain(m *testing.M) { harness.Main(m, removeKafkajs) }

// TestEveryClientWithEveryMechanism uses the settings of docs/security/clients.md. Only one user has
// ACLs, so a round trip also shows that the login gave the right principal.
func TestEveryClientWithEveryMechanism(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("brokers=", size), func(t *testing.T) {
			s := startServers(t, size)
			for _, c := range clients {
				for _, mechanism := range c.mechanisms {
					t.Run(c.name+"/"+mechanism, func(t *testing.T) {
						t.Parallel()
						got := c.roundTrip(s.login(t, c.name, mechanism))
						slices.Sort(got)
						if !slices.Equal(got, []string{"0", "1", "2"}) {
							t.Errorf("read %q, want one record from each partition", got)
						}
					})
				}
			}
			t.Run("kcat/refused", func(t *testing.T) { kcatIsRefused(s.login(t, "kcat", auth.SCRAMSHA256)) })
		})
	}
}

// servers is a secure node or cluster with the user, its ACLs and a topic for each login.
type servers struct {
	*harness.Security
	issuer                *authtest.Issuer
	saslAddr, mtlsAddr    string
	clientCert, clientKey string
}

func startServers(t *testing.T, size int) *servers {
	s := &servers{Security: harness.NewSecurity(t), issuer: authtest.NewIssuer(t)}
	s.clientCert, s.clientKey = s.ClientCert(user)
	flags := []string{
		"--listeners", "mtls=ssl://{mtls}", "--tls-client-ca", s.CAFile, "--tls-principal-rules", certs.CommonNameRule,
		"--oauth-issuer", s.issuer.URL, "--oauth-audience", authtest.Audience, "--oauth-jwks-url", s.issuer.JWKSURL,
		"--group-initial-rebalance-delay", "0",
	}
	var first *harness.Server
	if size == 1 {
		first = s.Start(flags...)
	} else {
		first = s.StartCluster(size, flags...).Broker(1)
	}
	s.saslAddr, s.mtlsAddr = first.Addr(), first.ListenerAddr("mtls")
	client, err := kgo.NewClient(s.Login(harness.Admin, harness.AdminPassword, kgo.SeedBrokers(s.saslAddr))...)
	must(t, err)
	defer client.Close()
	provision(t, kadm.NewClient(client))
	for node := 1; node <= size; node++ {
		must(t, harness.Eventually(testenv.Patience, func() error { return hasAllTopics(t, client.Broker(node)) }))
	}
	return s
}

// provision creates the topics last, so a broker that has them also has the user and the ACLs.
func provision(t *testing.T, admin *kadm.Client) {
	for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		users, err := admin.AlterUserSCRAMs(t.Context(), nil,
			[]kadm.UpsertSCRAM{{User: user, Mechanism: m, Iterations: auth.Iterations, Password: password}})
		must(t, err, users.Error())
	}
	acls, err := admin.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:"+user).Topics(user).Groups(user).
		ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpRead, kadm.OpWrite))
	must(t, err)
	for _, acl := range acls {
		must(t, acl.Err)
	}
	created, err := admin.CreateTopics(t.Context(), partitions, -1, nil, allTopics()...)
	must(t, err, created.Error())
}

func hasAllTopics(t *testing.T, broker *kgo.Broker) error {
	request := kmsg.NewPtrMetadataRequest()
	for _, topic := range allTopics() {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	response, err := request.RequestWith(t.Context(), broker)
	if err != nil {
		return err
	}
	for _, topic := range response.Topics {
		leaders := map[int32]bool{}
		for _, p := range topic.Partitions {
			leaders[p.Leader] = true
		}
		if leaders[-1] || len(leaders) != len(response.Brokers) {
			return fmt.Errorf("not every broker leads a partition of %s: %+v", *topic.Topic, topic)
		}
	}
	return nil
}

func topicOf(client, mechanism string) string { return user + "-" + client + "-" + mechanism }

func allTopics() (topics []string) {
	for _, c := range clients {
		for _, mechanism := range c.mechanisms {
			topics = append(topics, topicOf(c.name, mechanism))
		}
	}
	return topics
}

// login is the test of one client with one mechanism.
type login struct {
	*testing.T
	*servers
	ctx             context.Context
	mechanism, addr string
	topic           string // also the name of the group
	tls             *tls.Config
	token           string
}

func (s *servers) login(t *testing.T, client, mechanism string) *login {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	t.Cleanup(cancel)
	l := &login{
		T: t, servers: s, ctx: ctx, mechanism: mechanism, addr: s.saslAddr, topic: topicOf(client, mechanism),
		tls: s.TLS(), token: s.issuer.Token(user, time.Now().Add(time.Hour)),
	}
	if mechanism == auth.MutualTLS {
		pair, err := tls.LoadX509KeyPair(s.clientCert, s.clientKey)
		must(t, err)
		l.addr, l.tls.Certificates = s.mtlsAddr, []tls.Certificate{pair}
	}
	return l
}

// settings returns the manual's settings for this login. library is the start of their first line.
func (l *login) settings(library string) string {
	kind := "password"
	switch l.mechanism {
	case auth.MutualTLS:
		kind = "certificate"
	case auth.OAuthBearer:
		kind = "token"
	}
	return harness.Snippet(l, "security/clients.md", library+" with a "+kind,
		"kafka1.example:9092", l.saslAddr, "kafka1.example:9094", l.mtlsAddr, "ca.crt", l.CAFile,
		"billing.crt", l.clientCert, "billing.key", l.clientKey, "https://login.example/token", l.issuer.TokenURL,
		"PASSWORD", password, "SCRAM-SHA-512", l.mechanism, "scram-sha-512", strings.ToLower(l.mechanism))
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}
