package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
)

const passwordFlag = "--tls-password-file"

// Options configure a Store.
type Options struct {
	// CertFiles and KeyFiles are the paths of --tls-cert and --tls-key, in matching order. A client
	// gets the first certificate that covers the host it asks for (SNI), or else the first of all.
	// If KeyFiles is empty, each certificate file also has its key.
	CertFiles, KeyFiles []string
	// ClientCAFile is the path of --tls-client-ca. If it is empty, no client is asked for a
	// certificate.
	ClientCAFile string
	// PasswordFile is the path of --tls-password-file, and CRLFiles are those of --tls-crl. Both are
	// optional.
	PasswordFile string
	CRLFiles     []string
	Policy       Policy
	// PeerCAs returns the certificates of --peer-ca. It may be nil.
	PeerCAs func() []*x509.Certificate
	// PeerChain returns this broker's peer certificate and those of its issuers that a reload must not
	// make a client CA. It may be nil.
	PeerChain func() []*x509.Certificate
	// Hosts are the advertised hosts of the TLS listeners. A reload must not lose one.
	Hosts    []string
	ReadFile func(path string) ([]byte, error)
	Clock    clock.Clock // nil means the real clock
	Logger   *zap.Logger // nil discards
}

// ClientPolicy says whether a listener asks clients for a certificate. A certificate that a client
// presents is always verified.
type ClientPolicy int

// The client policies.
const (
	NoClientCert ClientPolicy = iota
	OptionalClientCert
	RequiredClientCert
)

// Store holds the certificates of the client listeners and of HTTPS.
type Store struct {
	o       Options
	files   *Reloader[*configs] // nil until Open has parsed the files
	revoked *Revocations        // nil without CRLFiles
	clients Connections
}

// configs are the parsed files of a Store.
type configs struct {
	byPolicy  [RequiredClientCert + 1]*tls.Config
	chains    []serverChain
	clientCAs []*clientCA
}

// Open reads and checks the files. An error names the flag and the file to change.
func Open(o Options) (*Store, error) {
	if len(o.CertFiles) == 0 || (len(o.KeyFiles) > 0 && len(o.CertFiles) != len(o.KeyFiles)) {
		return nil, fmt.Errorf("--tls-cert names %d files and --tls-key names %d; give one key for "+
			"each certificate, in the same order", len(o.CertFiles), len(o.KeyFiles))
	}
	o.Clock, o.Logger = cmp.Or(o.Clock, clock.Real()), cmp.Or(o.Logger, zap.NewNop())
	s := &Store{o: o}
	var err error
	s.files, err = NewReloader("TLS", s.read, s.parse, o.Clock.Now())
	if err != nil {
		return nil, err
	}
	if len(o.CRLFiles) > 0 {
		s.revoked, err = OpenRevocations("--tls-crl", o.CRLFiles, o.ReadFile, s.clientCAs, o.Clock.Now())
		if err != nil {
			return nil, err
		}
	}
	for _, note := range o.Policy.notes {
		o.Logger.Warn(note)
	}
	return s, nil
}

// Reload uses the files for new connections if they have changed and are valid, and ends the
// Clients whose certificates are refused. It does nothing if s is nil. Only one goroutine at a time
// may call it.
func (s *Store) Reload() {
	if s == nil {
		return
	}
	now := s.o.Clock.Now()
	s.files.Reload(now, s.o.Logger)
	s.revoked.Reload(now, s.o.Logger)
	s.clients.Sweep(func(c *Connection) error { return s.recheck(c, now) })
}

// State describes the certificates in use. It returns nil if s is nil.
func (s *Store) State() *State {
	if s == nil {
		return nil
	}
	state, now := *s.files.State(), s.o.Clock.Now()
	s.revoked.Describe(&state, now)
	if now.After(state.Expires) { // This affects all clients, so one CA's expiry must not hide it.
		return &state
	}
	for _, ca := range s.files.Value().clientCAs {
		if ca.isInUse(now) && ca.NotAfter.Before(state.Expires) {
			state.noteExpiry("--tls-client-ca", ca.Certificate)
			state.IsPartial = true
		}
	}
	return &state
}

// HasClientCA reports whether clients can authenticate with a certificate.
func (s *Store) HasClientCA() bool { return s != nil && s.o.ClientCAFile != "" }

// Covers reports whether one of the certificates is valid for a host name or IP address.
func (s *Store) Covers(host string) bool { return s.files.Value().covers(host) }

func (c *configs) covers(host string) bool {
	return slices.ContainsFunc(c.byPolicy[NoClientCert].Certificates, func(pair tls.Certificate) bool {
		return pair.Leaf.VerifyHostname(host) == nil
	})
}

// ServerConfig returns a configuration that uses the current certificates for each handshake.
// Changing its fields has no effect on handshakes.
func (s *Store) ServerConfig(policy ClientPolicy) *tls.Config {
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return s.files.Value().byPolicy[policy], nil
	}}
}

// read returns the passwords, each certificate followed by its key, and the client CA. A file that
// is not configured is empty.
func (s *Store) read() (files []File, err error) {
	add := func(flag, path string) {
		var f File
		if path != "" && err == nil {
			f, err = readNamed(s.o.ReadFile, flag, path)
		}
		files = append(files, f)
	}
	add(passwordFlag, s.o.PasswordFile)
	for i, path := range s.o.CertFiles {
		add("--tls-cert", path)
		if len(s.o.KeyFiles) > 0 {
			add("--tls-key", s.o.KeyFiles[i])
		} else {
			cert := files[len(files)-1]
			files = append(files, File{Name: cert.Name + ", without --tls-key,", Text: cert.Text})
		}
	}
	add("--tls-client-ca", s.o.ClientCAFile)
	return files, err
}

// parsePair returns the certificate at an index of CertFiles, as it is sent to clients.
func (s *Store) parsePair(
	i int, cert, key File, passwords Passwords, now time.Time,
) (pair tls.Certificate, chain serverChain, _ error) {
	certText, keyText, err := passwords.OpenPair(cert, key)
	if err != nil {
		return pair, chain, err
	}
	pair, given, err := ParseKeyPair(cert.Name, certText, key.Name, keyText)
	if err != nil {
		return pair, chain, err
	}
	if chain, err = newServerChain(cert.Name, given, now); err != nil {
		return pair, chain, err
	}
	if s.files != nil && !chain.mayReplace(s.files.Value().chains[i]) {
		return pair, chain, CheckDates(cert.Name, chain.gap, now)
	}
	pair.Certificate = nil
	for _, c := range chain.sent {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return pair, chain, s.o.Policy.checkKey(cert.Name, pair)
}

func (s *Store) parse(files []File, now time.Time) (_ *configs, state State, _ error) {
	// A resumed session would skip the client's certificate, which may have been revoked since.
	base := &tls.Config{
		MinVersion: max(tls.VersionTLS12, s.o.Policy.minVersion), CipherSuites: s.o.Policy.suites,
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}
	passwords := Passwords{Flag: passwordFlag, Text: files[0].Text}
	var chains []serverChain
	for i := range s.o.CertFiles {
		cert, key := files[1+2*i], files[2+2*i]
		pair, chain, err := s.parsePair(i, cert, key, passwords, now)
		if err != nil {
			return nil, state, err
		}
		if chain.gap != nil {
			state.Warn(fmt.Sprintf("%s has the expired certificate %q, which is left out; remove it if "+
				"clients trust that CA directly, and otherwise renew it", cert.Name, chain.gap.Subject))
		}
		state.noteExpiry("--tls-cert", slices.MinFunc(chain.sent, byExpiry))
		base.Certificates, chains = append(base.Certificates, pair), append(chains, chain)
	}
	all := &configs{byPolicy: [...]*tls.Config{base, base.Clone(), base.Clone()}, chains: chains}
	for _, host := range s.o.Hosts {
		if s.files != nil && s.Covers(host) && !all.covers(host) {
			return nil, state, fmt.Errorf("--tls-cert is not valid for the advertised host %s any more, "+
				"so clients would reject it; issue a certificate for that host", host)
		}
	}
	if s.HasClientCA() {
		authorities, err := s.parseClientCA(files[len(files)-1], passwords, now)
		if err != nil {
			return nil, state, err
		}
		// While a CA is being replaced, the file also holds the old CA, whose expiry is expected. State
		// adds the CAs that clients still use.
		state.noteExpiry("--tls-client-ca", slices.MaxFunc(authorities, byExpiry))
		all.clientCAs, state.Authorities = s.track(authorities), ExpiriesOf("--tls-client-ca", authorities)
		optional, required := all.byPolicy[OptionalClientCert], all.byPolicy[RequiredClientCert]
		optional.ClientAuth, optional.ClientCAs = tls.VerifyClientCertIfGiven, Pool(authorities)
		required.ClientAuth, required.ClientCAs = tls.RequireAndVerifyClientCert, Pool(authorities)
		optional.VerifyConnection, required.VerifyConnection = s.admit, s.admit
	}
	for i, chain := range chains {
		if s.passesAsPeer(chain.sent, now) {
			s.o.Logger.Warn("--tls-cert is signed by --peer-ca, so its key also gives access to the peer "+
				"port; use a separate authority for --peer-ca", zap.String("file", s.o.CertFiles[i]))
		}
	}
	return all, state, nil
}

func (s *Store) passesAsPeer(chain []*x509.Certificate, now time.Time) bool {
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots: Pool(s.peerCAs()), Intermediates: Pool(chain[1:]), CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	return err == nil
}

func (s *Store) peerCAs() []*x509.Certificate {
	if s.o.PeerCAs == nil {
		return nil
	}
	return s.o.PeerCAs()
}

// noteExpiry records c if it is the first certificate to expire.
func (s *State) noteExpiry(flag string, c *x509.Certificate) {
	if s.Expires.IsZero() || c.NotAfter.Before(s.Expires) {
		s.Expires, s.Subject, s.Flag = c.NotAfter, c.Subject.String(), flag
	}
}

func byExpiry(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
