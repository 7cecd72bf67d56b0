package integration

import (
	"bufio"
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// workstation runs chronos in a directory that is also its home, so it has its own profiles.
type workstation struct {
	t           *testing.T
	binary, dir string
	vars        map[string]string // the values of $kafka, $mtls, $peer, $http and $data in a command line
}

const secureFlags = " --kafka-port $kafka --mtls-port $mtls --peer-port $peer --http-port $http --data-dir $data"

func newWorkstation(t *testing.T) *workstation {
	t.Helper()
	binary, err := harness.Binary()
	w := &workstation{t: t, binary: binary, dir: t.TempDir(), vars: map[string]string{}}
	w.check(err)
	w.vars["data"] = filepath.Join(w.dir, "data")
	for _, name := range []string{"kafka", "mtls", "peer", "http"} {
		addr, err := harness.FreeAddr()
		w.check(err)
		_, w.vars[name], _ = net.SplitHostPort(addr)
	}
	return w
}

func (w *workstation) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *workstation) write(name, text string) (path string) {
	w.t.Helper()
	path = filepath.Join(w.dir, name)
	w.check(os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (w *workstation) command(line string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(w.t.Context(), testenv.Patience)
	w.t.Cleanup(cancel)
	line = os.Expand(line, func(name string) string { return w.vars[name] })
	cmd := exec.CommandContext(ctx, w.binary, strings.Fields(line)...)
	cmd.Dir, cmd.Env = w.dir, []string{"HOME=" + w.dir, "PATH=" + os.Getenv("PATH")}
	cmd.Env = append(cmd.Env, "CHRONOS_MUTANT="+os.Getenv("CHRONOS_MUTANT")) // See package mutants.
	cmd.Stdin = strings.NewReader("hello\n")
	return cmd
}

// expect runs a command line, and checks its exit code and that its output contains want.
func (w *workstation) expect(code int, line, want string) string {
	w.t.Helper()
	cmd, began := w.command(line), time.Now()
	out, err := cmd.CombinedOutput()
	w.t.Logf("$ chronos %s (%s)\n%s", line, time.Since(began).Round(time.Millisecond), out)
	if cmd.ProcessState.ExitCode() < 0 {
		w.t.Fatalf("the command did not finish: %v", err)
	}
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
		w.t.Errorf("the command ended with %v; want exit code %d and %q", err, code, want)
	}
	return string(out)
}

// await repeats a command line until it succeeds and prints want.
func (w *workstation) await(line, want string) {
	w.t.Helper()
	w.check(harness.Eventually(testenv.Patience, func() error {
		if out, err := w.command(line).CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			return errors.New(string(out))
		}
		return nil
	}))
}

// serve starts a broker from the configuration that chronos secure has written.
func (w *workstation) serve(host, flags string) {
	w.t.Helper()
	args := []string{"serve", "--config", filepath.Join(w.dir, "sec", host, "chronosdb.yaml")}
	p, err := harness.Launch{Binary: w.binary, Args: append(args, strings.Fields(flags)...)}.Spawn()
	w.check(err)
	w.t.Cleanup(func() {
		p.Kill()
		if w.t.Failed() {
			w.t.Logf("the log of %s:\n%s", host, p.Logs())
		}
	})
}

func TestSecurityCommands(t *testing.T) {
	harness.Parallel(t)
	w, issuer := newWorkstation(t), authtest.NewIssuer(t)
	w.expect(0, "secure ./sec --host localhost"+secureFlags, "current profile: localhost")
	w.serve("localhost", "--oauth-issuer "+issuer.URL+" --oauth-jwks-url "+issuer.JWKSURL+
		" --oauth-groups-claim groups --oauth-audience "+authtest.Audience)
	w.expect(0, "cluster wait", "the server is ready")
	created := w.expect(0, "user create billing --write invoices --read orders.* --group billing", "sasl.password=")
	_, password, _ := strings.Cut(created, "sasl.password=")
	w.write("pw", password)
	w.expect(0, "profile set billing --bootstrap localhost:$kafka --ca sec/ca.crt --user billing --password-file pw", "")
	w.asAdministrator()
	w.withFewRights()
	w.withCertificateAndToken(issuer)
	w.withGroups(issuer)
	w.withWrongSettings()
	t.Run("kcat uses the printed settings", func(t *testing.T) {
		_, settings, _ := strings.Cut(created, "librdkafka clients\n")
		harness.Kcat(t, "localhost:"+w.vars["kafka"], "x\n", "-F", w.write("kcat.conf", settings), "-P", "-t", "invoices")
	})
	w.revokeACLs()
	w.revokeUser()
}

func (w *workstation) asAdministrator() {
	w.expect(0, "whoami", "User:admin (super user)")
	w.expect(0, "user list", "billing  SCRAM-SHA-256, SCRAM-SHA-512")
	w.expect(1, "user create billing", "already exists")
	w.expect(1, "user create admin", "admin-password-file")
	w.expect(1, "user password nobody", "there is no user")
	w.expect(2, "user password billing --save-password pw", "never overwritten")
	w.expect(0, "produce orders.eu", "sent: 1 record")
	w.expect(0, "share config billing --config share.auto.offset.reset=earliest", "")
	w.expect(0, "bench produce -n 10", "0 lost")
	w.expect(0, "acl list --resource topic:orders.eu -o json", `"operation":"Read","resource":"topic:orders.*"`)
	w.expect(0, "acl check billing describe topic:orders.eu", "allowed")
	w.expect(1, "acl check billing write topic:orders.eu", "denied")
	w.expect(0, "quota set --user billing --client-id c --request-percent 50.5", "request-percent 50.5")
	w.expect(0, "quota set --default-user --produce-rate 1GB --fetch-rate 16MB", "default user")
	w.expect(1, "quota delete --user billing", "no such quota")
	w.expect(0, "quota delete --default-user --dry-run", "nothing was changed")
	w.expect(0, "quota delete --default-user fetch-rate", "fetch-rate 16MB")
	w.expect(0, "quota list -o json", `{"entity":{"user":null},"quotas":{"producer_byte_rate":1000000000}}`)
}

func (w *workstation) withFewRights() {
	w.expect(0, "profile use billing", "")
	defer w.expect(0, "profile use localhost", "")
	w.expect(0, "whoami", "User:billing\n")
	w.expect(0, "produce invoices", "sent: 1 record")
	w.expect(0, "schedule put -t invoices --in 1h --every 1h", "invoices-0")
	w.expect(0, "schedule count", "invoices")
	w.expect(0, "topic describe invoices", "invoices")
	w.expect(0, "consume orders.eu --until end", "hello")
	w.expect(0, "share work billing orders.eu -n 1 -- cat", "hello")
	w.expect(0, "share describe billing", "orders.eu")
	for _, line := range []string{
		"produce orders.eu", "produce other", "schedule put -t orders.eu --in 1h", "consume invoices", "consume other",
		"share work other orders.eu -- cat", "share work billing invoices -- cat", "topic delete invoices",
		"group describe other", "txn describe other", "share config other", "bench produce -n 1",
		"bench produce -n 1 -t orders.eu", "bench consume -t invoices", "user create x", "acl list", "quota list",
	} {
		w.expect(1, line, "grant the permission with chronos acl create billing")
	}
	for _, line := range []string{"doctor", "cluster wait", "cluster status --watch", "schedule pause invoices"} {
		w.expect(1, line, "User:billing")
	}
	w.applyWithFewRights()
}

func (w *workstation) withCertificateAndToken(issuer *authtest.Issuer) {
	w.expect(0, "cert issue sec --user robot", "ssl.keystore.type=PEM")
	w.expect(0, "acl create robot --read orders.eu --monitor", "created")
	w.write("token", issuer.Token("robot", time.Now().Add(time.Hour)))
	for _, flags := range []string{"$mtls --cert sec/clients/robot.pem", "$kafka --token-file token"} {
		w.expect(0, "profile set robot --ca sec/ca.crt --bootstrap localhost:"+flags, "")
		w.expect(0, "whoami --profile robot", "User:robot\n")
		w.expect(0, "cluster status --profile robot", "single node")
		w.expect(0, "consume orders.eu -n 1 --profile robot", "hello")
	}
	w.write("token", issuer.Token("robot", time.Now().Add(-time.Hour)))
	w.expect(1, "topic list --profile robot", "check the expiry")
}

func (w *workstation) withWrongSettings() {
	for flags, want := range map[string]string{
		"$kafka":                              "requires TLS",
		"$kafka --ca sec/peer-ca.crt":         "is not signed by",
		"$kafka --ca sec/ca.crt":              "requires a SASL login",
		"$mtls --ca sec/ca.crt":               "requires a client certificate",
		"$kafka,127.0.0.1:$kafka --tls=false": "requires TLS",

		"$kafka --ca sec/ca.crt --user admin --password-file pw":                                "authentication failed",
		"$mtls --ca sec/ca.crt --cert sec/localhost/peer.crt --cert-key sec/localhost/peer.key": "rejected the certificate",
		"$mtls --ca sec/ca.crt --cert sec/clients/robot.pem --user billing --password-file pw":  "does not use SASL",
	} {
		w.expect(0, "profile set wrong --bootstrap localhost:"+flags, "")
		w.expect(1, "produce invoices --profile wrong", want)
		w.expect(1, "cluster wait --profile wrong", want)
	}
	w.expect(1, "topic list --bootstrap 127.0.0.1:$kafka", "pass --profile localhost")
	w.expect(1, "doctor --http localhost:$http", "requires HTTPS")
	w.expect(0, "whoami --http https://localhost:$http --profile billing", "User:billing")
	w.expect(0, "profile set wrong --bootstrap localhost:$kafka --http https://localhost:$http --ca sec/ca.crt", "")
	w.expect(1, "doctor --profile wrong", "--user USER")
	w.expect(1, "topic list --profile billing --bootstrap "+sharedAddr(w.t), "does not use TLS")
	w.expect(1, "user create x --bootstrap "+sharedAddr(w.t), "authorization off")
}

func (w *workstation) revokeACLs() {
	w.expect(0, "acl create clerk --read invoices --write invoices", "created")
	w.expect(1, "acl delete clerk all topic:*", "nothing was deleted")
	w.expect(1, "acl delete * --all --yes", "has no ACLs")
	w.expect(1, "acl delete clerk --write invoices --read typo", "nothing was deleted")
	w.expect(2, "acl delete clerk --all", "add --yes")
	w.expect(0, "acl delete clerk --all --yes --dry-run", "would delete")
	w.expect(0, "acl delete clerk --write invoices", "pending records in invoices: 1")
	w.expect(1, "acl check clerk write topic:invoices", "denied")
	w.expect(0, "acl check clerk describe-configs topic:invoices", "allowed")
	w.expect(0, "acl delete clerk --all --yes -o json", `"pending":[]`)
	w.expect(0, "acl list clerk", "no matching ACLs")
}

func (w *workstation) revokeUser() {
	w.write("short", "äöüäöüäöüäöüäö")
	w.expect(1, "user password billing --password-file short", "requires 15 characters")
	w.expect(1, "user change-password --password-file short --profile billing", "requires 15 characters")
	w.expect(0, "user change-password --save-password own --profile billing", "the password of billing")
	w.expect(1, "topic list --profile billing", "authentication failed")
	w.write("pw", "a long enough password")
	w.expect(0, "user password billing --password-file pw -o json", `{"user":"billing"}`)
	w.expect(0, "acl create billing --deny --read orders.private", "Deny")
	w.expect(0, "user delete billing --dry-run -o json", `"pending":[{"topic":"invoices","records":1}]`)

	consumer, stderr := w.command("consume orders.eu --profile billing"), new(strings.Builder)
	consumer.Stderr = stderr
	records, err := consumer.StdoutPipe()
	w.check(errors.Join(err, consumer.Start()))
	_, err = bufio.NewReader(records).ReadString('\n')
	w.check(err)
	w.expect(0, "user delete billing --keep-acls", "pending records in invoices: 1")
	if err := consumer.Wait(); err == nil || !strings.Contains(stderr.String(), "authentication failed") {
		w.t.Errorf("the consumer of a deleted user ended with %v: %s", err, stderr)
	}

	w.expect(0, "user create billing", "created")
	w.expect(0, "user delete billing", "deleted: Allow User:billing Write on topic:invoices")
	if left := w.expect(0, "acl list billing", "Deny"); strings.Contains(left, "Allow") {
		w.t.Error("an Allow ACL has outlived its user")
	}
}

func TestSecureCommandSetsUpACluster(t *testing.T) {
	harness.Parallel(t)
	probe, err := net.Listen("tcp", "127.0.0.3:0")
	if err != nil {
		harness.Skip(t, "this machine has only one loopback address: %v", err)
	}
	w := newWorkstation(t)
	w.check(probe.Close())
	w.expect(0, "secure sec --host 127.0.0.1 --host 127.0.0.2"+secureFlags, "files of broker 2")
	w.expect(0, "cert issue sec --host 127.0.0.3", "chronos serve")
	w.serve("127.0.0.1", "")
	w.serve("127.0.0.2", "")
	w.serve("127.0.0.3", "--authorization audit")
	const third = " --profile 127.0.0.1 --bootstrap 127.0.0.3:$kafka"
	w.expect(0, "cluster wait"+third, "3 of 3 brokers are up")
	w.expect(0, "cluster status"+third, "the authorization modes differ")
	w.expect(0, "user create app --write t --save-password pw"+third, "sasl.password=PASSWORD")
	w.expect(0, "topic create t --partitions 3"+third, "created")
	w.expect(0, "profile set app --bootstrap 127.0.0.1:$kafka --ca sec/ca.crt --user app --password-file pw", "")
	for _, host := range []string{"127.0.0.1", "127.0.0.2"} { // They may apply the changes later.
		w.await("acl check app write topic:t --bootstrap "+host+":$kafka", "allowed")
	}
	for _, partition := range []string{"0", "1", "2"} {
		w.expect(0, "produce t --in 1h --profile app -p "+partition, "sent: 1 record")
	}
	w.await("user delete app --dry-run", "pending records in t: 3")
}
