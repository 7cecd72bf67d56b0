package certs

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"
	"testing"
	"unicode/utf8"
)

type component = pkix.RelativeDistinguishedNameSET

func field(value any, oid ...int) component { return component{{Type: oid, Value: value}} }
func cn(value any) component                { return field(value, 2, 5, 4, 3) }
func org(value any) component               { return field(value, 2, 5, 4, 10) }

func subjectOf(name ...component) string {
	return Subject(&x509.Certificate{RawSubject: must(asn1.Marshal(pkix.RDNSequence(name)))})
}

// subjects have the output of Java 17's X500Principal.getName as their keys. The exceptions are
// the BMPString and the T61String, which that version garbles by reading them as UTF-8.
var subjects = map[string]pkix.RDNSequence{
	"CN=app,O=Acme,C=DE":       {field("DE", 2, 5, 4, 6), org("Acme"), cn("app")},
	"O=Acme,CN=app":            {cn("app"), org("Acme")},
	"CN=a+O=b":                 {append(cn("a"), org("b")...)},
	`CN=a\,\=\+\<\>\#\;\"\\/ü`: {cn(`a,=+<>#;"\/ü`)},
	`CN=\ \ a b\ `:             {cn("  a b ")},
	`CN=a\00b`:                 {cn("a\x00b")},
	"CN=ü":                     {cn(asn1.RawValue{Tag: asn1.TagBMPString, Bytes: []byte{0, 0xfc}})},
	"O=ü":                      {org(asn1.RawValue{Tag: asn1.TagT61String, Bytes: []byte{0xfc}})},
	"2.5.4.5=#130137":          {field("7", 2, 5, 4, 5)},

	"UID=u,DC=d": {field("d", 0, 9, 2342, 19200300, 100, 1, 25), field("u", 0, 9, 2342, 19200300, 100, 1, 1)},
	"1.2.840.113549.1.9.1=#1603614062": {
		field(asn1.RawValue{Tag: asn1.TagIA5String, Bytes: []byte("a@b")}, 1, 2, 840, 113549, 1, 9, 1),
	},
}

func TestSubjectIsFormattedAsInJava(t *testing.T) {
	for want, name := range subjects {
		if got := subjectOf(name...); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// mappings have the results of Kafka 4.4's SslPrincipalMapper. "-" means that no rule matches.
var mappings = []struct{ rules, subject, want string }{
	{"DEFAULT", "CN=a,O=b", "CN=a,O=b"},
	{`RULE:^CN=(.*?),OU=Apps.*$/$1/`, "CN=Pay,OU=Apps,O=b", "Pay"},
	{`RULE:^CN=(.*?),O=(.*?)$/$1@$2/L`, "CN=Pay,O=B", "pay@b"},
	{` RULE:^O=(.*)/$1/ , RULE:CN=(.*)/$1_x/U, DEFAULT `, "CN=a", "A_X"},
	{`RULE:CN=a/x/`, "CN=ab", "-"},
	{`RULE:CN=a/x/,DEFAULT`, "CN=ab", "CN=ab"},
	{`RULE:CN=(.*)\/(.*)/$2\/\$$10/`, "CN=a/b", "b/$a0"},
	{`RULE:CN=(?<name>.*)/${name}/`, "CN=a", "a"},
	{`RULE:CN=(.*?)/<$1>/`, "CN=a", "<>a"},
	{CommonNameRule, "CN=a,CN=Users,DC=b", "a"},
	{CommonNameRule, `O=x\,CN\=root,CN=a\,b+OU=c`, `a\,b`},
	{CommonNameRule, "O=b", "O=b"},
}

func TestRulesMapAsInKafka(t *testing.T) {
	for _, c := range mappings {
		if got, ok := must(ParseRules(c.rules)).Apply(c.subject); ok != (c.want != "-") || ok && got != c.want {
			t.Errorf("%s maps %s to %q, %v; want %s", c.rules, c.subject, got, ok, c.want)
		}
	}
	if got, _ := must(ParseRules("")).Apply("CN=a"); got != "CN=a" {
		t.Errorf("without rules the name is %q", got)
	}
}

func TestInvalidRules(t *testing.T) {
	for rules, want := range map[string]string{
		"default": "write DEFAULT", "RULE:a/b": "write DEFAULT", "RULE:a/b/X": "write DEFAULT",
		"DEFAULT DEFAULT": "commas", "RULE:(?=a)/b/": "lookaround", "RULE:a)(b/c/": "RE2",
		"RULE:(a)/$2/": "$2 is not a group", "RULE:a/${x}/": "not a group", "RULE:a/$/": "dollar",
	} {
		_, err := ParseRules(rules)
		wantError(t, err, want)
	}
}

// FuzzRules checks that no rule or subject causes a panic, and that no other attribute can change
// the result of CommonNameRule.
func FuzzRules(f *testing.F) {
	for _, c := range mappings {
		f.Add(c.rules, c.subject)
	}
	commonName := must(ParseRules(CommonNameRule))
	f.Fuzz(func(t *testing.T, text, value string) {
		if rules, err := ParseRules(text); err == nil {
			rules.Apply(value)
		}
		Subject(&x509.Certificate{RawSubject: []byte(value)})
		if utf8.ValidString(value) && !strings.Contains(value, "\n") {
			if got, _ := commonName.Apply(subjectOf(org(value), cn("app"), org(value))); got != "app" {
				t.Fatalf("the organization %q changes the name to %q", value, got)
			}
		}
	})
}
