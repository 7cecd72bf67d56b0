package java

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const billingPassword = "the-password-of-billing"

var mechanisms = []string{auth.SCRAMSHA256, auth.SCRAMSHA512, auth.Plain, auth.MutualTLS, auth.OAuthBearer}

// secureTools runs Kafka's tools against secure brokers.
type secureTools struct {
	*toolbox
	security *harness.Security
	issuer   *authtest.Issuer
	brokers  []*harness.Server
}

// TestKafkaToolsWithSecurity manages a user with kafka-configs and kafka-acls. The Java admin client,
// producer and consumer then log in as that user, with the settings of docs/security/clients.md.
func TestKafkaToolsWithSecurity(t *testing.T) {
	harness.Parallel(t)
	needPrograms(t)
	issuer := authtest.NewIssuer(t)
	tools := startTools(t, "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="+issuer.TokenURL)
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("brokers=", size), func(t *testing.T) {
			s := &secureTools{toolbox: tools, security: harness.NewSecurity(t), issuer: issuer}
			flags := []string{
				"--listeners", "mtls=ssl://{mtls}", "--tls-client-ca", s.security.CAFile,
				"--tls-principal-rules", certs.CommonNameRule, "--group-initial-rebalance-delay", "0",
				"--oauth-issuer", issuer.URL, "--oauth-audience", authtest.Audience, "--oauth-jwks-url", issuer.JWKSURL,
			}
			if size == 1 {
				s.brokers = []*harness.Server{s.security.Start(flags...)}
			} else {
				s.brokers = s.security.StartCluster(size, flags...).Brokers
			}
			if !t.Run("create user", s.createUser) {
				return
			}
			for _, mechanism := range mechanisms {
				t.Run(mechanism, func(t *testing.T) { s.roundTrip(t, mechanism) })
			}
			t.Run("delete user", s.deleteUser)
		})
	}
}

// login sets the credentials of the following tools.
func (s *secureTools) login(t *testing.T, mechanism, user, password string) {
	dir := t.TempDir()
	keystore, properties := filepath.Join(dir, "keystore.pem"), filepath.Join(dir, "client.properties")
	kind, module, addr := "password", "scram.Scram", s.brokers[0].Addr()
	switch mechanism {
	case auth.Plain:
		module = "plain.Plain"
	case auth.OAuthBearer:
		kind = "token"
	case auth.MutualTLS:
		kind, addr = "certificate", s.brokers[0].ListenerAddr("mtls")
		certFile, keyFile := s.security.ClientCert(user)
		cert, certErr := os.ReadFile(certFile)
		key, keyErr := os.ReadFile(keyFile)
		if err := errors.Join(certErr, keyErr, os.WriteFile(keystore, append(key, cert...), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	settings := harness.Snippet(t, "security/clients.md", "# Java with a "+kind,
		"ca.crt", s.security.CAFile, "billing.pem", keystore, "billing", user, "PASSWORD", password,
		"SCRAM-SHA-512", mechanism, "scram.Scram", module, "https://login.example/token", s.issuer.TokenURL)
	if err := os.WriteFile(properties, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	s.connection = "--bootstrap-server " + addr + " --command-config " + properties
}

func (s *secureTools) createUser(t *testing.T) {
	s.login(t, auth.SCRAMSHA512, harness.Admin, harness.AdminPassword)
	for _, config := range []string{
		"SCRAM-SHA-256=[iterations=8192,password=" + billingPassword + "]",
		"SCRAM-SHA-512=[password=" + billingPassword + "]", "producer_byte_rate=1000000",
	} {
		s.wantOutput(t, "ConfigCommand --alter --user billing --add-config "+config, "Completed updating")
	}
	s.wantOutput(t, "AclCommand --add --allow-principal User:billing --producer --consumer "+
		"--topic billing- --group billing- --resource-pattern-type prefixed")
	s.wantOutput(t, "TopicCommand --create --topic hidden")
	s.awaitTopic(t, "hidden")
	s.wantOutput(t, "ConfigCommand --describe --entity-type users", "'billing'", "SCRAM-SHA-256=iterations=8192",
		"SCRAM-SHA-512=iterations=4096", "producer_byte_rate=1000000")
	s.wantOutput(t, "AclCommand --list --topic billing-x --resource-pattern-type match",
		"name=billing-, patternType=PREFIXED", `User:billing, host=\*, operation=WRITE, permissionType=ALLOW`, "!GROUP")
}

// awaitTopic waits until every broker knows a topic, and thus every change that preceded it.
func (s *secureTools) awaitTopic(t *testing.T, topic string) {
	client, err := kgo.NewClient(s.security.Login(harness.Admin, harness.AdminPassword,
		kgo.SeedBrokers(s.brokers[0].Addr()))...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	for i := range s.brokers {
		err := harness.Eventually(testenv.Patience, func() error {
			response, err := request.RequestWith(t.Context(), client.Broker(i+1))
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(response.Topics[0].ErrorCode)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func (s *secureTools) roundTrip(t *testing.T, mechanism string) {
	s.login(t, mechanism, "billing", billingPassword)
	topic := "billing-" + mechanism
	s.wantOutput(t, "TopicCommand --create --partitions 3 --topic "+topic, "Created topic")
	s.awaitTopic(t, topic)
	s.wantOutput(t, "TopicCommand --list", topic, "!hidden")
	s.wantOutput(t, "ProducerPerformance --num-records 6 --record-size 1 --throughput -1 --topic "+topic+
		" --command-property partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner", "6 records sent")
	s.wantOutput(t, "consumer.ConsoleConsumer --from-beginning --max-messages 6 --timeout-ms 60000 --topic "+topic+
		" --group "+topic+" --formatter-property print.partition=true", "Partition:0", "Partition:1", "Partition:2")
	s.wantFailure(t, "AclCommand --list", "ClusterAuthorizationException")
}

func (s *secureTools) deleteUser(t *testing.T) {
	s.login(t, auth.Plain, harness.Admin, harness.AdminPassword)
	s.wantOutput(t, "AclCommand --remove --force --topic billing- --group billing- --resource-pattern-type prefixed")
	for _, config := range []string{auth.SCRAMSHA256, auth.SCRAMSHA512, "producer_byte_rate"} {
		s.wantOutput(t, "ConfigCommand --alter --user billing --delete-config "+config, "Completed updating")
	}
	s.wantOutput(t, "TopicCommand --create --topic last")
	s.awaitTopic(t, "last")
	s.wantOutput(t, "AclCommand --list", "!billing")
	s.wantOutput(t, "ConfigCommand --describe --entity-type users", "!billing")
	s.login(t, auth.SCRAMSHA512, "billing", billingPassword)
	s.wantFailure(t, "TopicCommand --list", "SaslAuthenticationException", "invalid user name or password")
}
