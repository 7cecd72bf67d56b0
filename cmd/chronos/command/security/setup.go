package security

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// The names in the directory of chronos secure. A stem has a .crt file and a .key file.
const (
	setupFile    = "setup.json"
	configFile   = "chronosdb.yaml"
	passwordFile = "admin.password"
	clientsDir   = "clients"
	caStem       = "ca"
	peerCAStem   = "peer-ca"
	serverStem   = "server"
	peerStem     = "peer"
)

// packageDataDir is the data directory of the deb and rpm packages.
const packageDataDir = "/var/lib/chronosdb"

// setup describes a directory of chronos secure. The exported fields are stored in setupFile, so
// that a later broker gets matching settings.
type setup struct {
	Hosts      []string `json:"hosts"`    // in the order of their node IDs, which start at 1
	Founders   int      `json:"founders"` // how many hosts bootstrap the cluster; the others join it
	KafkaPort  int64    `json:"kafka_port"`
	PeerPort   int64    `json:"peer_port"`
	MTLSPort   int64    `json:"mtls_port"`
	HTTPPort   int64    `json:"http_port"`
	InstallDir string   `json:"install_dir,omitempty"`
	DataDir    string   `json:"data_dir,omitempty"`

	dir  string // absolute
	now  time.Time
	days int64 // the validity of new certificates
}

func (s *setup) path(names ...string) string {
	return filepath.Join(s.dir, filepath.Join(names...))
}

func (s *setup) validFor() time.Duration { return time.Duration(s.days) * day }

func (s *setup) file() file {
	data, _ := json.MarshalIndent(s, "", "  ") // Strings and numbers cannot fail.
	return file{setupFile, append(data, '\n'), publicMode}
}

// read returns a file of the directory as UTF-8.
func (s *setup) read(name string) ([]byte, error) {
	data, err := os.ReadFile(s.path(name))
	return bom.Decode(data), err
}

func (s *setup) load() error {
	data, err := s.read(setupFile)
	if err != nil {
		return usage.Errorf("%v; DIR must be a directory that chronos secure has written", err)
	}
	if json.Unmarshal(data, s) != nil || s.Founders < 1 || s.Founders > len(s.Hosts) {
		return usage.Errorf("%s is corrupt; replace it with an intact copy", s.path(setupFile))
	}
	return nil
}

func (s *setup) authority(stem string) (*certs.Authority, error) {
	cert, certErr := s.read(stem + ".crt")
	key, keyErr := s.read(stem + ".key")
	ca, err := certs.LoadAuthority(cert, key)
	if err := cmp.Or(certErr, keyErr, err); err != nil {
		return nil, fmt.Errorf("load the CA %s: %w", s.path(stem+".crt"), err)
	}
	return ca, nil
}

var hostName = regexp.MustCompile(`^\w[\w-]*(\.[\w-]+)*$`)

// parseHost returns the names of one broker. The first is its advertised host. The others may
// be wildcards, so that the pods of a StatefulSet can share a certificate.
func parseHost(text string) (names []string, _ error) {
	for word := range strings.SplitSeq(text, ",") {
		name := strings.ToLower(strings.TrimSuffix(strings.TrimFunc(word, flagvalue.Invisible), "."))
		ip := net.ParseIP(strings.Trim(name, "[]"))
		domain, isWildcard := strings.CutPrefix(name, "*.")
		if isWildcard && len(names) == 0 {
			return nil, usage.Errorf("--host %q: the first name is advertised, so it cannot be a "+
				"wildcard; write --host NAME,%s", word, name)
		}
		if ip.IsUnspecified() || ip == nil && !hostName.MatchString(domain) {
			return nil, usage.Errorf("--host %q: want the host name or IP address at which clients "+
				"reach the broker, without a scheme or a port", word)
		} else if ip != nil {
			name = ip.String()
		}
		names = append(names, name)
	}
	return names, nil
}

func hostPort(host string, port int64) string {
	return net.JoinHostPort(host, strconv.FormatInt(port, 10))
}

func addresses(hosts []string, port int64) (all []string) {
	for _, host := range hosts {
		all = append(all, hostPort(host, port))
	}
	return all
}

func pairFiles(stem string, p certs.Pair) []file {
	return []file{{stem + ".key", p.Key, secretMode}, {stem + ".crt", p.Cert, publicMode}}
}

// secrets holds what all brokers' files are made from.
type secrets struct {
	ca, peerCA *certs.Authority
	password   []byte
}

// brokerFiles returns all files that the broker at an index of Hosts needs. A single node also gets
// a peer certificate, so that it can grow into a cluster.
func (s *setup) brokerFiles(index int, names []string, from secrets) ([]file, error) {
	r := certs.Request{Name: names[0], Hosts: names, Now: s.now, ValidFor: s.validFor()}
	r.Usage = certs.Peer
	peer, peerErr := from.peerCA.Issue(r)
	// The loopback names let probes and commands on the broker's machine verify the certificate.
	r.Usage, r.Hosts = certs.Server, append([]string{"localhost", "127.0.0.1", "::1"}, names...)
	r.Hosts = slices.Compact(slices.Sorted(slices.Values(r.Hosts)))
	server, err := from.ca.Issue(r)
	files := slices.Concat(pairFiles(serverStem, server), pairFiles(peerStem, peer), []file{
		{caStem + ".crt", from.ca.Cert, publicMode},
		{peerCAStem + ".crt", from.peerCA.Cert, publicMode},
		{passwordFile, from.password, secretMode},
		{configFile, []byte(s.config(index)), publicMode},
	})
	for i := range files {
		files[i].name = filepath.Join(names[0], files[i].name)
	}
	return files, cmp.Or(peerErr, err)
}

// installed returns the path of a broker's file on the broker's machine.
func (s *setup) installed(host, name string) string {
	return filepath.Join(cmp.Or(s.InstallDir, s.path(host)), name)
}

// dataDir returns the data directory of a broker, or "" for the server's default.
func (s *setup) dataDir(index int) string {
	dir := s.DataDir
	if dir == "" && s.InstallDir != "" {
		dir = packageDataDir
	}
	if s.isInCluster(index) && flagvalue.IsLoopback(s.Hosts[index]) { // The brokers share a machine.
		return fmt.Sprintf("%s-%d", filepath.Clean(cmp.Or(dir, "data")), index+1)
	}
	return dir
}

func (s *setup) isInCluster(index int) bool { return s.Founders > 1 || index > 0 }

// config returns the configuration file of the broker at an index of Hosts.
func (s *setup) config(index int) string {
	host, listen := s.Hosts[index], "0.0.0.0"
	if host == "localhost" {
		listen = "127.0.0.1"
	} else if flagvalue.IsLoopback(host) {
		listen = host
	}
	var b strings.Builder
	prefix := ""
	comment := func(text string) { fmt.Fprintf(&b, "\n# %s\n", text) }
	set := func(key, value string) {
		fmt.Fprintf(&b, "%s%s: '%s'\n", prefix, key, strings.ReplaceAll(value, "'", "''"))
	}
	b.WriteString("# Each key is a flag of chronos serve. No command rewrites this file.\n")
	if dir := s.dataDir(index); dir != "" {
		set("data-dir", dir)
	}
	set("authorization", "enforce")
	set("admin-password-file", s.installed(host, passwordFile))
	set("password-min-length", "15")
	set("tls-cert", s.installed(host, serverStem+".crt"))
	set("tls-key", s.installed(host, serverStem+".key"))
	set("tls-min-version", "1.3")
	set("tls-cipher-suites", certs.StrictSuites) // in case the operator lowers the version
	set("http-addr", hostPort(listen, s.HTTPPort))
	set("http-protocol", "https")
	set("http-hsts", "8760h")
	set("audit-access", "on")
	comment("Clients with a password.")
	set("kafka-addr", hostPort(listen, s.KafkaPort))
	set("advertised-addr", hostPort(host, s.KafkaPort))
	set("kafka-protocol", "sasl_ssl")
	comment("Clients with a certificate. The rule makes its common name the user name.")
	set("listeners", "mtls=ssl://"+hostPort(listen, s.MTLSPort))
	set("advertised-listeners", "mtls="+hostPort(host, s.MTLSPort))
	set("tls-client-ca", s.installed(host, caStem+".crt"))
	set("tls-principal-rules", certs.CommonNameRule)
	if s.isInCluster(index) {
		comment("The cluster.")
	} else {
		comment("To grow this node into a cluster, uncomment these lines. That cannot be undone.")
		prefix = "#"
	}
	set("node-id", strconv.Itoa(index+1))
	set("peer-addr", hostPort(listen, s.PeerPort))
	set("advertised-peer-addr", hostPort(host, s.PeerPort))
	set("peer-cert", s.installed(host, peerStem+".crt"))
	set("peer-key", s.installed(host, peerStem+".key"))
	set("peer-ca", s.installed(host, peerCAStem+".crt"))
	if founders := addresses(s.Hosts[:s.Founders], s.PeerPort); index >= s.Founders {
		set("join", strings.Join(founders, ","))
	} else if s.Founders > 1 {
		for i, addr := range founders {
			founders[i] = fmt.Sprintf("%d@%s", i+1, addr)
		}
		set("peers", strings.Join(founders, ","))
	}
	return b.String()
}

// startSteps tells the user how to start the brokers on hosts.
func (s *setup) startSteps(hosts ...string) string {
	text := "If a broker runs on another machine, copy its directory to the same path there. Run:"
	if s.InstallDir != "" {
		text = "Copy each broker's files to " + s.InstallDir + " on its machine, readable by the " +
			"server's account. Then run:"
		hosts = hosts[:1]
	}
	for _, host := range hosts {
		text += "\n  chronos serve --config " + output.ShellWord(s.installed(host, configFile))
	}
	return text
}
