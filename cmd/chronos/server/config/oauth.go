package config

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/yamlfile"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
)

const (
	oauthFlagPrefix = "oauth-"
	// issuersKind is the --help placeholder of --oauth-more-issuers.
	issuersKind = "yaml"
	issuersWant = `a list of maps, such as [{issuer: URL, audience: NAME, prefix: "k8s:"}]`
)

// OAuth holds the settings for the bearer tokens of one issuer. Lists are separated by commas.
type OAuth struct {
	Issuer, Audience, JWKSURL string
	CA                        string // path of a PEM file
	PrincipalClaim            string

	GroupsClaim, Scope string
	JWKSTokenFile      string
	// MoreIssuers is the text of --oauth-more-issuers, and Prefix is set only in its entries.
	MoreIssuers, Prefix string
}

// KeysFile returns the path in a JWKSURL such as file:///etc/keys.json, or "" for another URL.
func (o *OAuth) KeysFile() string {
	if scheme, path, _ := strings.Cut(o.JWKSURL, ":"); strings.EqualFold(scheme, "file") {
		return strings.TrimPrefix(path, "//")
	}
	return ""
}

// Issuers returns o followed by the entries of o.MoreIssuers, or nil without an issuer.
func (o *OAuth) Issuers() ([]OAuth, error) {
	if o.Issuer == "" {
		return nil, nil
	}
	var document yaml.Node
	err := yaml.Unmarshal([]byte(o.MoreIssuers), &document)
	var entries []map[string]string
	if err == nil && len(document.Content) > 0 {
		entries, err = issuerEntries(document.Content[0])
	}
	if err != nil {
		return nil, usage.Errorf("--oauth-more-issuers: %v", usage.OneLine(err))
	}
	all := []OAuth{*o}
	for i, entry := range entries {
		issuer, err := issuerOf(entry)
		if err != nil {
			return nil, usage.Errorf("--oauth-more-issuers, entry %d: %v", i+1, err)
		}
		all = append(all, issuer)
	}
	return all, nil
}

// issuerEntries converts a list of maps. A value that is a list is joined with commas.
func issuerEntries(list *yaml.Node) (entries []map[string]string, _ error) {
	if list.Kind != yaml.SequenceNode {
		return nil, errors.New("want " + issuersWant)
	}
	for _, node := range list.Content {
		if node = yamlfile.Target(node); node.Kind != yaml.MappingNode {
			return nil, errors.New("want " + issuersWant)
		}
		entry := map[string]string{}
		for pair := range slices.Chunk(node.Content, 2) {
			key := strings.TrimPrefix(pair[0].Value, oauthFlagPrefix)
			text, ok := commaSeparated(yamlfile.Target(pair[1]))
			if _, isRepeated := entry[key]; isRepeated || !ok {
				return nil, fmt.Errorf("%q must appear once in an entry, with a value or a list", key)
			}
			entry[key] = text
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

// issuersAsScalar returns the list of --oauth-more-issuers in a configuration file as one line.
func issuersAsScalar(list *yaml.Node) (*yaml.Node, error) {
	entries, err := issuerEntries(list)
	if err != nil || len(entries) == 0 {
		return &yaml.Node{Kind: yaml.ScalarNode}, err
	}
	text, err := json.Marshal(entries) // JSON is YAML.
	return &yaml.Node{Kind: yaml.ScalarNode, Value: string(text)}, err
}

func issuerOf(entry map[string]string) (OAuth, error) {
	o := Default().Security.OAuth
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, s := range o.issuerFlags() {
		s.untyped().register(f)
	}
	f.Var(flagvalue.Text(&o.Prefix, "text"), oauthFlagPrefix+"prefix", "")
	for _, key := range slices.Sorted(maps.Keys(entry)) {
		flag := f.Lookup(oauthFlagPrefix + key)
		if flag == nil {
			return o, fmt.Errorf("unknown key %q; remove it; the keys are %s", key,
				strings.ReplaceAll(strings.Join(usage.FlagNames(f), ", "), oauthFlagPrefix, ""))
		}
		if isPEM(entry[key]) {
			return o, fmt.Errorf("%s %s", key, pemAdvice)
		}
		if err := flag.Value.Set(entry[key]); err != nil {
			return o, fmt.Errorf("%s: %w", key, err)
		}
	}
	if o.Issuer == "" || o.Audience == "" || o.Prefix == "" {
		return o, errors.New("issuer, audience and prefix are required")
	}
	return o, o.checkKeySource("")
}

// checkKeySource rejects the settings that the source of the keys does not use. flag comes before
// the name of each setting.
func (o *OAuth) checkKeySource(flag string) error {
	switch from := strings.ToLower(cmp.Or(o.JWKSURL, o.Issuer)); {
	case o.CA != "" && strings.HasPrefix(from, "http://"):
		return usage.Errorf("%sca has no effect, because the URL of the keys does not use HTTPS; "+
			"change the URL, or remove %[1]sca", flag)
	case o.JWKSTokenFile != "" && o.KeysFile() != "":
		return usage.Errorf("%sjwks-token-file has no effect, because the keys are in a file; remove it",
			flag)
	}
	return nil
}

func (c *Config) checkOAuth() error {
	const required = "--oauth-issuer and --oauth-audience"
	o, unset := c.Security.OAuth, Default().Security.OAuth
	switch isSet := o != unset; {
	case !isSet && slices.Contains(c.Security.mechanismList(), auth.OAuthBearer):
		return usage.Errorf("OAUTHBEARER needs %s; give them, or remove it from --sasl-mechanisms",
			required)
	case !isSet:
	case o.Issuer == "" || o.Audience == "":
		return usage.Errorf("OAuth needs %s; give both, or remove all --oauth flags", required)
	case !c.HasLogins() && c.Security.OIDC.ClientID == "":
		return usage.Errorf("--oauth-issuer has no effect, because no listener offers OAUTHBEARER; set " +
			"--kafka-protocol sasl_ssl, or remove all --oauth flags")
	}
	_, err := o.Issuers()
	return cmp.Or(o.checkKeySource("--"+oauthFlagPrefix), err)
}

// hasGroups reports whether some issuer has a groups claim.
func (o *OAuth) hasGroups() bool {
	all, _ := o.Issuers()
	return slices.ContainsFunc(all, func(one OAuth) bool { return one.GroupsClaim != "" })
}
