package profile

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
)

// The SASL mechanisms that use a password.
const (
	SCRAMSHA512 = "SCRAM-SHA-512"
	SCRAMSHA256 = "SCRAM-SHA-256"
	Plain       = "PLAIN"
)

// Security holds the TLS and login settings of a profile. It names files and contains no secret.
// The method flags describes the fields.
type Security struct {
	CA               string `json:"ca,omitempty" yaml:"ca,omitempty"`
	TLS              *bool  `json:"tls,omitempty" yaml:"tls,omitempty"`
	User             string `json:"user,omitempty" yaml:"user,omitempty"`
	PasswordFile     string `json:"password_file,omitempty" yaml:"password-file,omitempty"`
	Mechanism        string `json:"mechanism,omitempty" yaml:"mechanism,omitempty"`
	TokenFile        string `json:"token_file,omitempty" yaml:"token-file,omitempty"`
	Cert             string `json:"cert,omitempty" yaml:"cert,omitempty"`
	Key              string `json:"cert_key,omitempty" yaml:"cert-key,omitempty"`
	CertPasswordFile string `json:"cert_password_file,omitempty" yaml:"cert-password-file,omitempty"`
	Insecure         bool   `json:"insecure,omitempty" yaml:"insecure,omitempty"`
}

// flags returns the settings as flags. Their names are also the keys of the profile file.
func (s *Security) flags() *pflag.FlagSet {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.SortFlags = false
	f.Var(flagvalue.Text(&s.CA, "file"), "ca", "CA certificate that verifies the brokers, in PEM or "+
		"PKCS #12 (default: the system's CAs)")
	f.BoolFunc("tls", "connect to the Kafka port with TLS; implied by --ca and --cert",
		func(text string) error {
			s.TLS = new(bool)
			return flagvalue.Boolean(s.TLS).Set(text)
		})
	f.Var(flagvalue.Name(&s.User), "user", "log in as this user, with a password")
	f.Var(flagvalue.Text(&s.PasswordFile, "file"), "password-file",
		"file with the user's password (default: ask at the terminal each time)")
	f.Var(flagvalue.OneOf(&s.Mechanism, SCRAMSHA512, SCRAMSHA256, Plain), "mechanism",
		"SASL `mechanism`: SCRAM-SHA-512, SCRAM-SHA-256 or PLAIN (default: the first one offered)")
	f.Var(flagvalue.Text(&s.TokenFile, "file"), "token-file",
		"file with an OAuth token; it is read again for each login")
	f.Var(flagvalue.Text(&s.Cert, "file"), "cert", "client certificate, in PEM or PKCS #12")
	f.Var(flagvalue.Text(&s.Key, "file"), "cert-key",
		"private key for --cert (default: in the same file)")
	f.Var(flagvalue.Text(&s.CertPasswordFile, "file"), "cert-password-file",
		"file with the passwords of --cert, --cert-key and --ca, one on each line")
	f.BoolFunc("insecure", "send the password or token to other machines without TLS",
		flagvalue.Boolean(&s.Insecure).Set)
	return f
}

// check rejects settings that contradict each other or would have no effect.
func (s *Security) check() error {
	switch {
	case s.User == "" && (s.PasswordFile != "" || s.Mechanism != ""):
		return errors.New("--password-file and --mechanism require --user")
	case s.User != "" && s.TokenFile != "":
		return errors.New("--user and --token-file cannot be used together")
	case s.Key != "" && s.Cert == "":
		return errors.New("--cert-key requires --cert")
	case s.CertPasswordFile != "" && s.Cert == "" && s.CA == "":
		return errors.New("--cert-password-file requires --cert or --ca")
	default:
		return nil
	}
}

// resolvePaths makes the paths absolute, because commands run in any directory.
func (s *Security) resolvePaths(dir string) {
	for _, path := range []*string{
		&s.CA, &s.PasswordFile, &s.TokenFile, &s.Cert, &s.Key, &s.CertPasswordFile,
	} {
		if *path != "" && !filepath.IsAbs(*path) {
			*path = filepath.Join(dir, *path)
		}
	}
}

// UsesTLS reports whether Kafka connections use TLS.
func (s *Security) UsesTLS() bool {
	if s.TLS != nil {
		return *s.TLS
	}
	return s.CA != "" || s.Cert != ""
}

// UsesSASL reports whether there is a user or a token to log in with.
func (s *Security) UsesSASL() bool { return s.User != "" || s.TokenFile != "" }

// summary describes the settings for a table cell.
func (s *Security) summary() string {
	words := []string{"plaintext"}
	if s.UsesTLS() {
		words[0] = "TLS"
	}
	switch {
	case s.User != "":
		words = append(words, "user "+output.NameCell(s.User))
	case s.TokenFile != "":
		words = append(words, "token")
	case s.Cert != "":
		words = append(words, "certificate")
	}
	return strings.Join(words, ", ")
}
