package security

import (
	"cmp"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
)

// clientSettings holds the lines of the configuration files of Java and of librdkafka.
type clientSettings struct{ java, librdkafka []string }

func newClientSettings(brokers []string, protocol, ca string) clientSettings {
	var s clientSettings
	s.add("bootstrap.servers=" + strings.Join(brokers, ","))
	s.add("security.protocol=" + protocol)
	if ca != "" {
		s.java = append(s.java, "ssl.truststore.type=PEM", "ssl.truststore.location="+ca)
		s.librdkafka = append(s.librdkafka, "ssl.ca.location="+ca)
	}
	return s
}

func (s *clientSettings) add(line string) {
	s.java, s.librdkafka = append(s.java, line), append(s.librdkafka, line)
}

func (s *clientSettings) text() string {
	var b strings.Builder
	b.WriteString("# Java (client.properties)\n")
	for _, line := range s.java {
		b.WriteString(escapeProperty(line) + "\n")
	}
	b.WriteString("\n# kcat -F FILE, and other librdkafka clients")
	for _, line := range s.librdkafka {
		b.WriteString("\n" + output.Graphic(line))
	}
	return b.String()
}

// escapeProperty escapes a line of a properties file, which Java reads as Latin-1.
func escapeProperty(line string) string {
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(strings.ReplaceAll(line, `\`, `\\`))) {
		if unit < ' ' || unit >= unicode.MaxASCII {
			fmt.Fprintf(&b, `\u%04x`, unit)
		} else {
			b.WriteRune(rune(unit))
		}
	}
	return b.String()
}

// passwordSettings returns a user's settings for the listener that the administrator has used.
func passwordSettings(brokers []string, used profile.Security, u savedUser) string {
	if !used.UsesSASL() {
		brokers = []string{"ADDRESS_OF_A_SASL_LISTENER"}
	}
	s := newClientSettings(brokers, "SASL_PLAINTEXT", "")
	if used.UsesTLS() {
		s = newClientSettings(brokers, "SASL_SSL", used.CA)
	}
	module, password := "scram.ScramLoginModule", cmp.Or(u.Password, "PASSWORD")
	if used.Mechanism == profile.Plain {
		module = "plain.PlainLoginModule"
	}
	s.add("sasl.mechanism=" + cmp.Or(used.Mechanism, profile.SCRAMSHA512))
	s.java = append(s.java, fmt.Sprintf("sasl.jaas.config=org.apache.kafka.common.security.%s "+
		"required username=%q password=%q;", module, u.User, password))
	s.librdkafka = append(s.librdkafka, "sasl.username="+u.User, "sasl.password="+password)
	return s.text()
}

// certificateSettings returns the settings for the client certificate whose paths begin with stem.
func certificateSettings(brokers []string, ca, stem string) string {
	s := newClientSettings(brokers, "SSL", ca)
	s.java = append(s.java, "ssl.keystore.type=PEM", "ssl.keystore.location="+stem+".pem")
	s.librdkafka = append(s.librdkafka, "ssl.certificate.location="+stem+".crt",
		"ssl.key.location="+stem+".key")
	return s.text()
}
