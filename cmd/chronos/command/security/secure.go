package security

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

const (
	day = 24 * time.Hour
	// daysDefault is the longest validity that macOS accepts for a server certificate.
	daysDefault   = 825
	authorityDays = 3650
)

const secureHelp = `Write the certificates, the admin password and the configuration of a secure
server into DIR, which must be new or empty. Repeat --host for a cluster.

  DIR/ca.crt                   the CA certificate that clients need
  DIR/ca.key, DIR/peer-ca.key  the keys that sign certificates; keep them off the brokers
  DIR/admin.password           the password of the super user admin
  DIR/HOST/                    all files of one broker, including chronosdb.yaml

The server gets a SASL_SSL listener for passwords, an SSL listener for client certificates, HTTPS,
and enforced ACLs. The command also saves a profile for admin, and makes it the current profile.`

// secureCommand holds the flags of chronos secure.
type secureCommand struct {
	setup
	hosts     []string
	profile   string
	noProfile bool
}

func (s *setup) registerDays(flags *pflag.FlagSet) {
	s.days = daysDefault
	flags.Var(flagvalue.Integer(&s.days, 1, authorityDays), "days", "validity of the certificates")
}

// locate sets the directory and the time for a command.
func (s *setup) locate(dir string, now time.Time) (err error) {
	if _, err := flagvalue.Bare(dir); err != nil {
		return usage.Errorf("DIR %s: %v", dir, err)
	}
	s.now = now
	s.dir, err = filepath.Abs(dir)
	return err
}

func (c *command) newSecure() *cobra.Command {
	s := secureCommand{KafkaPort: 9092, PeerPort: 9093, MTLSPort: 9094, HTTPPort: 8080}
	cmd := c.NewCommand(&cobra.Command{
		Use:   "secure DIR --host HOST",
		Short: "Set up TLS, an administrator and ACLs for a server or a cluster",
		Long:  secureHelp,
		Example: "  chronos secure ./sec --host localhost\n" +
			"  chronos secure ./sec --host kafka1 --host kafka2 --host kafka3 --install-dir /etc/chronosdb",
		Args: oneArgument("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := s.locate(args[0], c.clock.Now()); err != nil {
				return err
			}
			return s.run(cmd, c.Printer(cmd))
		},
	})
	f := cmd.Flags()
	f.StringArrayVar(&s.hosts, "host", nil, "`host` name or IP address at which clients reach a "+
		"broker; more names of the same broker may follow after commas")
	f.Var(flagvalue.Directory(&s.InstallDir), "install-dir",
		"where a broker's files will be on its machine (default: DIR/HOST)")
	f.Var(flagvalue.Directory(&s.DataDir), "data-dir",
		"the brokers' data directory (default: ./data, or "+packageDataDir+" with --install-dir)")
	port := func(target *int64) pflag.Value { return flagvalue.Integer(target, 1, math.MaxUint16) }
	f.Var(port(&s.KafkaPort), "kafka-port", "port for clients with a password")
	f.Var(port(&s.MTLSPort), "mtls-port", "port for clients with a certificate")
	f.Var(port(&s.PeerPort), "peer-port", "port for other brokers")
	f.Var(port(&s.HTTPPort), "http-port", "port for HTTPS")
	s.registerDays(f)
	f.Var(flagvalue.Text(&s.profile, "name"), "profile",
		"name of the profile to save (default: the first host)")
	f.BoolVar(&s.noProfile, "no-profile", false, "save no profile")
	return cmd
}

func (s *secureCommand) check() error {
	ports := map[int64]bool{s.KafkaPort: true, s.MTLSPort: true, s.PeerPort: true, s.HTTPPort: true}
	entries, _ := os.ReadDir(s.dir) // Writing the first file reports an unusable directory.
	switch {
	case len(s.hosts) == 0:
		return usage.Errorf("--host is required: give the name at which clients reach the server, " +
			"or localhost to try it out")
	case len(ports) < 4:
		return usage.Errorf("--kafka-port, --mtls-port, --peer-port and --http-port must differ, "+
			"but are %d, %d, %d and %d", s.KafkaPort, s.MTLSPort, s.PeerPort, s.HTTPPort)
	case s.noProfile && s.profile != "":
		return usage.Errorf("--profile and --no-profile cannot be used together")
	case strings.Contains(cmp.Or(s.InstallDir, s.dir), ","):
		return usage.Errorf("%s contains a comma, which separates the files of --tls-cert; choose "+
			"another directory", cmp.Or(s.InstallDir, s.dir))
	case len(entries) > 0:
		return fmt.Errorf("%s is not empty, and keys are never overwritten; choose a new directory, "+
			"or add a broker or a client with chronos cert issue", s.dir)
	default:
		return nil
	}
}

// addHost appends a broker to Hosts.
func (s *setup) addHost(host string) error {
	if slices.Contains(s.Hosts, host) {
		return usage.Errorf("--host %s is given twice; for a cluster on one machine, use 127.0.0.1, "+
			"127.0.0.2 and 127.0.0.3", host)
	}
	if len(s.Hosts) > 0 && flagvalue.IsLoopback(host) != flagvalue.IsLoopback(s.Hosts[0]) {
		return usage.Errorf("%s and %s would be two brokers, but only one is on loopback; to give one "+
			"broker several names, write --host NAME,NAME", s.Hosts[0], host)
	}
	s.Hosts = append(s.Hosts, host)
	return nil
}

// generate returns all files of a new directory.
func (s *secureCommand) generate() ([]file, error) {
	var brokers [][]string
	for _, text := range s.hosts {
		names, err := parseHost(text)
		if err != nil {
			return nil, err
		}
		if err := s.addHost(names[0]); err != nil {
			return nil, err
		}
		brokers = append(brokers, names)
	}
	s.Founders = len(brokers)
	id := rand.Text()[:8] // Distinct names let a client trust the CAs of several clusters.
	ca, err := certs.NewAuthority("ChronosDB CA "+id, s.now, authorityDays*day)
	peerCA, peerErr := certs.NewAuthority("ChronosDB peer CA "+id, s.now, authorityDays*day)
	if err := cmp.Or(err, peerErr); err != nil {
		return nil, err
	}
	from := secrets{ca, peerCA, []byte(rand.Text() + "\n")}
	files := slices.Concat(pairFiles(caStem, ca.Pair), pairFiles(peerCAStem, peerCA.Pair),
		[]file{{passwordFile, from.password, secretMode}, s.file()})
	for i, names := range brokers {
		more, err := s.brokerFiles(i, names, from)
		if err != nil {
			return nil, err
		}
		files = append(files, more...)
	}
	return files, nil
}

// secured is the JSON output of chronos secure.
type secured struct {
	CA           string   `json:"ca"`
	PasswordFile string   `json:"admin_password_file"`
	Bootstrap    []string `json:"bootstrap"`
	Configs      []string `json:"configs"`
	Profile      string   `json:"profile,omitempty"`
	Previous     string   `json:"previous_profile,omitempty"` // the profile that was current before
}

func (s *secureCommand) run(cmd *cobra.Command, p *output.Printer) error {
	if err := s.check(); err != nil {
		return err
	}
	files, err := s.generate()
	if err != nil {
		return err
	}
	r := secured{
		CA: s.path(caStem + ".crt"), PasswordFile: s.path(passwordFile),
		Bootstrap: addresses(s.Hosts, s.KafkaPort),
	}
	if err := createFiles(s.dir, files, func() error { return s.saveProfile(&r) }); err != nil {
		return err
	}
	lines := []string{"CA certificate for clients: " + r.CA, "password of admin: " + r.PasswordFile}
	for i, host := range s.Hosts {
		r.Configs = append(r.Configs, s.path(host, configFile))
		lines = append(lines, fmt.Sprintf("files of broker %d: %s", i+1, s.path(host)))
	}
	if r.Profile != "" {
		profile.NoteOverride(cmd)
		lines = append(lines, fmt.Sprintf("current profile: %s (to go back: chronos profile use %s)",
			r.Profile, cmp.Or(r.Previous, "--none")))
	}
	return p.Result(r, "%s\n\n%s\nCreate a user for each application:\n"+
		"  chronos user create NAME --write TOPIC --read TOPIC --group GROUP\n"+
		"Keep ca.key and peer-ca.key secret, and off the brokers.",
		strings.Join(lines, "\n"), s.startSteps(s.Hosts...))
}

// saveProfile makes the administrator's profile current. If the previous profile stayed current,
// the next chronos user create would change another cluster.
func (s *secureCommand) saveProfile(r *secured) error {
	if s.noProfile {
		return nil
	}
	f, err := profile.Load()
	if err != nil {
		return err
	}
	name := strings.TrimLeft(strings.ReplaceAll(s.Hosts[0], ":", "-"), "-_")
	r.Profile = cmp.Or(s.profile, fmt.Sprintf("%.64s", name))
	if f.Current != r.Profile {
		r.Previous = f.Current
	}
	if err := f.Add(r.Profile, profile.Profile{
		Bootstrap: r.Bootstrap,
		CA:        r.CA, User: auth.AdminUser, PasswordFile: r.PasswordFile,
	}); err != nil {
		return fmt.Errorf("%w; choose another name with --profile, or pass --no-profile", err)
	}
	if err := f.Save(); err != nil {
		return fmt.Errorf("%w; or pass --no-profile", err)
	}
	return nil
}
