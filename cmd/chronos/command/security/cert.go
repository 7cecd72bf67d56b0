package security

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

const certIssueHelp = `Issue a certificate with the CAs in DIR, which chronos secure has written.

--user writes NAME.crt, NAME.key and NAME.pem, which has both, to DIR/clients. The client is the
principal User:NAME. Give it permissions with chronos acl create.

--host writes all files of a new broker to DIR/HOST. The broker joins the cluster when it starts.

--renew replaces the certificates of a user or a broker, and keeps their keys and names. To change
a key or a broker's names, move the old files away and issue the certificate again.`

// clientName matches the names that are safe in a path, and need no escaping in a subject.
// It takes milliseconds to compile, which not every command should spend.
var clientName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^[\pL\pN][\pL\pN._@-]{0,63}$`)
})

// certCommand holds the flags of chronos cert issue.
type certCommand struct {
	setup
	user  string
	hosts []string
	renew bool
}

func (c *command) newCertIssue() *cobra.Command {
	var s certCommand
	cmd := c.NewCommand(&cobra.Command{
		Use:   "issue DIR (--user NAME | --host HOST)",
		Short: "Issue or renew the certificate of a client or a broker",
		Long:  certIssueHelp,
		Example: "  chronos cert issue ./sec --user robot\n  chronos cert issue ./sec --host kafka4\n" +
			"  chronos cert issue ./sec --host kafka1 --renew",
		Args: oneArgument("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(s.hosts) > 1 || (s.user == "") == (len(s.hosts) == 0) {
				return usage.Errorf("chronos cert issue requires either one --user or one --host")
			}
			if err := s.locate(args[0], c.clock.Now()); err != nil {
				return err
			}
			if err := s.load(); err != nil {
				return err
			}
			if s.user != "" {
				return s.runForClient(c.Printer(cmd))
			}
			return s.runForBroker(c.Printer(cmd))
		},
	})
	cmd.Flags().Var(flagvalue.Name(&s.user), "user", "name of the client")
	cmd.Flags().StringArrayVar(&s.hosts, "host", nil,
		"`host` name or IP address of the broker; more names may follow after commas")
	cmd.Flags().BoolVar(&s.renew, "renew", false, "replace existing certificates, and keep the keys")
	s.registerDays(cmd.Flags())
	return cmd
}

func (s *certCommand) runForClient(p *output.Printer) error {
	name, err := accounts.ParseUser(s.user)
	switch {
	case err != nil:
		return err
	case name == auth.AdminUser || auth.IsReserved(name):
		return usage.Errorf("the server refuses a certificate for %s; choose another name", name)
	case !clientName().MatchString(name):
		return usage.Errorf("--user %q: want a letter or digit, followed by up to 63 letters, digits "+
			"or characters of ._@-", name)
	}
	ca, err := s.authority(caStem)
	if err != nil {
		return err
	}
	stem := filepath.Join(clientsDir, name)
	if s.renew {
		return s.renewClient(p, ca, stem)
	}
	pair, err := ca.Issue(certs.Request{
		Usage: certs.Client, Name: name, Now: s.now, ValidFor: s.validFor(),
	})
	if err := cmp.Or(s.checkIsNew(stem), err); err != nil {
		return err
	}
	files := append(pairFiles(stem, pair), keystoreFile(stem, pair))
	if err := createFiles(s.dir, files, nil); err != nil {
		return err
	}
	return s.report(p, files, "Give the client its permissions with chronos acl create "+name+".\n\n"+
		certificateSettings(addresses(s.Hosts, s.MTLSPort), s.path(caStem+".crt"), s.path(stem)))
}

// keystoreFile returns the key and the certificate in one file, as Java's PEM keystore needs them.
func keystoreFile(stem string, p certs.Pair) file {
	return file{stem + ".pem", slices.Concat(p.Key, p.Cert), secretMode}
}

func (s *certCommand) checkIsNew(stem string) error {
	if _, err := os.Lstat(s.path(stem + ".crt")); err == nil {
		return fmt.Errorf("%s already exists; pass --renew to extend it, or move the old files away",
			s.path(stem+".crt"))
	}
	return nil
}

// renewed returns the replacement of a certificate file.
func (s *certCommand) renewed(ca *certs.Authority, stem string) (f file, err error) {
	f = file{name: stem + ".crt", mode: publicMode}
	f.data, err = s.read(f.name)
	if err != nil {
		return f, fmt.Errorf("%w; omit --renew to issue a new certificate", err)
	}
	f.data, err = ca.Renew(f.data, s.now, s.validFor())
	if err != nil {
		return f, fmt.Errorf("renew %s: %w", s.path(f.name), err)
	}
	return f, nil
}

func (s *certCommand) renewClient(p *output.Printer, ca *certs.Authority, stem string) error {
	cert, err := s.renewed(ca, stem)
	if err != nil {
		return err
	}
	files := []file{cert}
	if key, err := s.read(stem + ".key"); err == nil { // The key may have been moved to the client.
		files = append(files, keystoreFile(stem, certs.Pair{Cert: cert.data, Key: key}))
	}
	return s.replace(p, files, "Give the new certificate to the client. Its key has not changed.")
}

func (s *certCommand) runForBroker(p *output.Printer) error {
	names, hostErr := parseHost(s.hosts[0])
	ca, caErr := s.authority(caStem)
	peerCA, err := s.authority(peerCAStem)
	switch err := cmp.Or(hostErr, caErr, err); {
	case err != nil:
		return err
	case !s.renew:
		return s.issueBroker(p, names, ca, peerCA)
	case len(names) > 1:
		return usage.Errorf("--renew keeps a broker's names; to change them, move %s away and omit "+
			"--renew", s.path(names[0]))
	}
	server, serverErr := s.renewed(ca, filepath.Join(names[0], serverStem))
	peer, err := s.renewed(peerCA, filepath.Join(names[0], peerStem))
	if err := cmp.Or(serverErr, err); err != nil {
		return err
	}
	return s.replace(p, []file{server, peer},
		"Copy these files to the broker, which reloads them without a restart.")
}

// issueBroker writes the files of a broker. A host that is already known keeps its node ID.
func (s *certCommand) issueBroker(
	p *output.Printer, names []string, ca, peerCA *certs.Authority,
) error {
	host := names[0]
	password, err := s.read(passwordFile)
	if err == nil && !slices.Contains(s.Hosts, host) {
		err = s.addHost(host)
	}
	if err := cmp.Or(s.checkIsNew(filepath.Join(host, serverStem)), err); err != nil {
		return err
	}
	index := slices.Index(s.Hosts, host)
	files, err := s.brokerFiles(index, names, secrets{ca, peerCA, password})
	if err == nil {
		err = createFiles(s.dir, files, func() error { return replaceFile(s.dir, s.file()) })
	}
	if err != nil {
		return err
	}
	steps := s.startSteps(host)
	if s.Founders == 1 && index == 1 {
		steps = fmt.Sprintf("First uncomment the last lines of the %s of %s, and restart that "+
			"server.\n%s", configFile, s.Hosts[0], steps)
	}
	return s.report(p, files, steps)
}

func (s *certCommand) replace(p *output.Printer, files []file, next string) error {
	for _, f := range files {
		if err := replaceFile(s.dir, f); err != nil {
			return err
		}
	}
	return s.report(p, files, next)
}

// issued is the JSON output of chronos cert issue.
type issued struct {
	Files     []string `json:"files"`
	ExpiresMs int64    `json:"expires_ms"`
}

// report prints the written files, the expiry of the first certificate, and the user's next step.
func (s *certCommand) report(p *output.Printer, files []file, next string) error {
	first := slices.IndexFunc(files, func(f file) bool { return filepath.Ext(f.name) == ".crt" })
	chain, err := certs.ParseCertificates(files[first].data)
	if err != nil {
		return err
	}
	r := issued{ExpiresMs: chain[0].NotAfter.UnixMilli()}
	for _, f := range files {
		r.Files = append(r.Files, s.path(f.name))
	}
	return p.Result(r, "wrote: %s\nvalid until: %s\n\n%s", strings.Join(r.Files, "\nwrote: "),
		chain[0].NotAfter.Format(time.DateOnly), next)
}
