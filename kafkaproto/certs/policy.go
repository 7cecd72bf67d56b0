package certs

import (
	"crypto/rsa"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// StrictSuites are the suites of TLS 1.2 that have forward secrecy and authenticated encryption.
const StrictSuites = "ECDHE-ECDSA-AES128-GCM-SHA256,ECDHE-RSA-AES128-GCM-SHA256," +
	"ECDHE-ECDSA-AES256-GCM-SHA384,ECDHE-RSA-AES256-GCM-SHA384," +
	"ECDHE-ECDSA-CHACHA20-POLY1305,ECDHE-RSA-CHACHA20-POLY1305"

// tls13Suites is the number of suites of TLS 1.3. Package tls always offers all of them.
const tls13Suites = 3

// Policy limits the TLS versions and cipher suites of clients. The zero value has Go's defaults.
type Policy struct {
	minVersion uint16
	suites     []uint16 // of TLS 1.2
	notes      []string // what the operator has asked for in vain
}

// ParsePolicy parses --tls-min-version and --tls-cipher-suites, which may be empty.
func ParsePolicy(version, suites string) (p Policy, _ error) {
	number := strings.NewReplacer("TLS", "", "V", "", ".", "", "_", "", " ", "")
	switch number.Replace(strings.ToUpper(version)) {
	case "", "12":
	case "13":
		p.minVersion = tls.VersionTLS13
	default:
		return p, fmt.Errorf("--tls-min-version is %q; want 1.2 or 1.3", version)
	}
	names := strings.FieldsFunc(suites, func(r rune) bool {
		return r == ',' || r == ':' || r == ';' || unicode.IsSpace(r)
	})
	modern := map[uint16]bool{}
	for _, name := range names {
		switch suite := findSuite(tls.CipherSuites(), name); {
		case suite != nil && suite.SupportedVersions[0] == tls.VersionTLS13:
			modern[suite.ID] = true
		case suite != nil:
			p.suites = append(p.suites, suite.ID)
		case strings.HasPrefix(suiteKey(name), "DHE"): // The usual recommendations have these.
			p.notes = append(p.notes, "--tls-cipher-suites has "+name+", which is not offered")
		case findSuite(tls.InsecureCipherSuites(), name) != nil:
			return p, fmt.Errorf("--tls-cipher-suites has %q, which is insecure; remove it", name)
		default:
			return p, fmt.Errorf("--tls-cipher-suites has %q, which is no supported suite; list IANA or "+
				"OpenSSL names, such as %s", name, StrictSuites)
		}
	}
	if len(modern) > 0 && len(modern) < tls13Suites {
		p.notes = append(p.notes, "--tls-cipher-suites cannot restrict TLS 1.3, whose three suites "+
			"all stay in use")
	}
	if len(names) > 0 && len(p.suites) == 0 {
		if len(modern) == 0 {
			return p, fmt.Errorf("--tls-cipher-suites has no supported suite; choose from %s", StrictSuites)
		}
		p.minVersion = tls.VersionTLS13
	}
	return p, nil
}

func findSuite(all []*tls.CipherSuite, name string) *tls.CipherSuite {
	for _, suite := range all {
		if suiteKey(suite.Name) == suiteKey(name) {
			return suite
		}
	}
	return nil
}

// suiteKey reduces the IANA name and the OpenSSL name of a suite to the same text.
func suiteKey(name string) string {
	key := strings.NewReplacer("TLS_", "", "WITH", "", "CBC", "", "_", "", "-", "").
		Replace(strings.ToUpper(name))
	return strings.Replace(key, "POLY1305SHA256", "POLY1305", 1)
}

// checkKey returns an error if no suite of TLS 1.2 works with the certificate's kind of key.
func (p Policy) checkKey(name string, pair tls.Certificate) error {
	kind := "ECDSA"
	if _, ok := pair.PrivateKey.(*rsa.PrivateKey); ok {
		kind = "RSA"
	}
	fits := func(id uint16) bool { return strings.Contains(tls.CipherSuiteName(id), "_"+kind+"_") }
	if p.suites == nil || p.minVersion == tls.VersionTLS13 || slices.ContainsFunc(p.suites, fits) {
		return nil
	}
	return fmt.Errorf("%s needs an %s suite, so clients of TLS 1.2 could not connect; add one to "+
		"--tls-cipher-suites", name, kind)
}
