package apachekafka

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// baseConfig configures a combined broker and controller.
const baseConfig = `process.roles=broker,controller
node.id=%d
listeners=%s
controller.listener.names=CONTROLLER
controller.quorum.voters=%s
log.dirs=%s
`

// singleNodeConfig lowers the replication factor of the internal topics, which defaults to 3.
const singleNodeConfig = `offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
`

// securityConfig enforces ACLs. Kafka's own requests use the plaintext listeners, and therefore
// come from User:ANONYMOUS.
const securityConfig = `authorizer.class.name=\
  org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:ANONYMOUS
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:%s
sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.secure.scram-sha-256.sasl.jaas.config=\
  org.apache.kafka.common.security.scram.ScramLoginModule required;
`

// javaOptions holds the JVM options that Kafka's start scripts use.
const javaOptions = "-server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 " +
	"-XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15"

// defaultHeap is the default of Kafka's start scripts. clusterHeap is for several brokers on one
// machine.
const (
	defaultHeap = "1G"
	clusterHeap = "512M"
)

// Fetch copies Kafka's jars into dir, and returns the class path.
func Fetch(dir string) (string, error) { return FetchPOM("pom.xml", dir) }

// FetchMirrorMaker copies the jars of MirrorMaker 2 into dir, and returns the class path.
func FetchMirrorMaker(dir string) (string, error) { return FetchPOM("mirrormaker.xml", dir) }

// FetchTools copies the jars of Kafka's command-line tools into dir, and returns the class path.
func FetchTools(dir string) (string, error) { return FetchPOM("tools.xml", dir) }

// FetchPOM copies the dependencies of a POM into dir, and returns the class path. A relative path
// names a POM of this package.
func FetchPOM(pom, dir string) (string, error) {
	root, err := harness.ModuleRoot()
	if err != nil {
		return "", err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", fmt.Errorf("resolve the directory for the jars: %w", err)
	}
	cmd := exec.Command("mvn", "--quiet", "--batch-mode", "--file", pom, "-DoutputDirectory="+dir,
		"org.apache.maven.plugins:maven-dependency-plugin:3.9.0:copy-dependencies")
	cmd.Dir = filepath.Join(root, "integration", "support", "apachekafka")
	// The optimizing compiler does not pay off in a run of seconds.
	cmd.Env = append(os.Environ(), "MAVEN_OPTS=-XX:TieredStopAtLevel=1 "+os.Getenv("MAVEN_OPTS"))
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("fetch the jars of %s, which needs Maven and Java 25: %w\n%s",
			pom, err, out)
	}
	return filepath.Join(dir, "*"), nil
}

// Node describes one Kafka process, which is both a broker and a controller.
type Node struct {
	ClassPath   string   // from Fetch
	Dir         string   // an existing directory for the configuration and the data
	ID          int      // starts at 1
	Addr        string   // the address for clients
	Controllers []string // the controller addresses of all nodes, in the order of their IDs
	Config      string   // further lines of server.properties

	// AdminPassword, if set, makes Addr require SCRAM-SHA-256, enforces ACLs, and creates the super
	// user "admin".
	AdminPassword string
	// KeyStore, if set together with AdminPassword, makes Addr require TLS. It names a PEM file with
	// a PKCS #8 key and its certificate.
	KeyStore string
}

// Prepare writes the node's configuration, formats its storage, and returns how to start it.
func (n Node) Prepare() (l harness.Launch, err error) {
	config, plaintext := filepath.Join(n.Dir, "server.properties"), n.Addr
	format := []string{
		"-cp", n.ClassPath, "kafka.tools.StorageTool", "format",
		"--cluster-id", "cmFjZS1vZi10aGUtcGVlcg", "--config", config,
	}
	if n.AdminPassword != "" {
		format = append(format, "--add-scram", "SCRAM-SHA-256=[name=admin,password="+n.AdminPassword+"]")
		if plaintext, err = harness.FreeAddr(); err != nil {
			return l, err
		}
	}
	if err := os.WriteFile(config, []byte(n.properties(plaintext)), 0o644); err != nil {
		return l, fmt.Errorf("configure Kafka: %w", err)
	}
	if out, err := exec.Command("java", format...).CombinedOutput(); err != nil {
		return l, fmt.Errorf("format Kafka's storage: %w\n%s", err, out)
	}
	heap := defaultHeap
	if len(n.Controllers) > 1 {
		heap = clusterHeap
	}
	return harness.Launch{
		Binary: "java",
		Args: append(strings.Fields(javaOptions), "-Xmx"+heap, "-Xms"+heap,
			"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", n.ClassPath, "kafka.Kafka", config),
		Ready:    func() error { return ready(plaintext) },
		StopCode: 128 + int(syscall.SIGTERM),
	}, nil
}

// properties returns the text of server.properties, given the plaintext listener's address.
func (n Node) properties(plaintext string) string {
	listeners, more := "PLAINTEXT://"+plaintext+",CONTROLLER://"+n.Controllers[n.ID-1], ""
	if len(n.Controllers) == 1 {
		more = singleNodeConfig
	}
	if n.AdminPassword != "" {
		listeners += ",SECURE://" + n.Addr
		protocol := "SASL_PLAINTEXT"
		if n.KeyStore != "" {
			protocol = "SASL_SSL"
			more += "ssl.keystore.type=PEM\nssl.keystore.location=" + n.KeyStore + "\n"
		}
		more += fmt.Sprintf(securityConfig, protocol)
	}
	logs := filepath.Join(n.Dir, "logs")
	return fmt.Sprintf(baseConfig, n.ID, listeners, Voters(n.Controllers), logs) + more + n.Config
}

// Voters formats addresses as "1@addr,2@addr", which both Kafka and ChronosDB accept.
func Voters(addrs []string) string {
	voters := make([]string, len(addrs))
	for i, addr := range addrs {
		voters[i] = fmt.Sprintf("%d@%s", i+1, addr)
	}
	return strings.Join(voters, ",")
}

// ready returns nil once Kafka's metadata lists a broker.
func ready(addr string) error {
	c, err := harness.Dial(addr)
	if err != nil {
		return err
	}
	resp, err := c.Do(kmsg.NewPtrMetadataRequest())
	if m, ok := resp.(*kmsg.MetadataResponse); ok && len(m.Brokers) == 0 {
		err = errors.Join(err, errors.New("the metadata lists no broker"))
	}
	return errors.Join(err, c.Close())
}
