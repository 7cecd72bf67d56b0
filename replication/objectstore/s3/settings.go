package s3

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"gopkg.in/ini.v1"

	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	amazonEndpoint = "https://s3.amazonaws.com"
	defaultRegion  = "us-east-1"
)

// settings combine the options, the environment and the AWS profile, in that order of priority.
type settings struct {
	endpoint *url.URL
	region   string
	roots    *x509.CertPool // nil means the system's certificate authorities
	profile  profile
	lookup   minio.BucketLookupType
}

// AddressingStyles are the values of Options.Addressing. With "path" the bucket's name is part of a
// request's path, and with "virtual" part of its host.
var AddressingStyles = []string{"auto", "path", "virtual"}

// virtualOnlyDomains are those of Tencent COS and Huawei OBS, which refuse the path style.
var virtualOnlyDomains = []string{".myqcloud.com", ".myhuaweicloud.com"}

// lookupOf resolves an addressing style. The library's own choice is the virtual style for Amazon,
// Google and Alibaba, and the path style for all others.
func lookupOf(style string, endpoint *url.URL) (minio.BucketLookupType, error) {
	host := endpoint.Hostname()
	switch strings.ToLower(style) {
	case "path":
		return minio.BucketLookupPath, nil
	case "virtual":
		if net.ParseIP(host) != nil {
			return 0, fmt.Errorf("the virtual addressing style needs a host name, but the S3 endpoint is "+
				"the address %s; use --s3-addressing path", host)
		}
		return minio.BucketLookupDNS, nil
	}
	isInDomain := func(domain string) bool { return strings.HasSuffix(host, domain) }
	if slices.ContainsFunc(virtualOnlyDomains, isInDomain) {
		return minio.BucketLookupDNS, nil
	}
	return minio.BucketLookupAuto, nil
}

// env returns an environment variable, without the line end that a secret from a file often has.
func env(name string) string { return strings.TrimSpace(os.Getenv(name)) }

func loadSettings(o Options) (s settings, err error) {
	s.profile, err = loadProfile(o.FS)
	if err != nil {
		return s, err
	}
	s.endpoint, err = parseEndpoint(cmp.Or(strings.TrimSpace(o.Endpoint), env("AWS_ENDPOINT_URL_S3"),
		env("AWS_ENDPOINT_URL"), s.profile.values["endpoint_url"], amazonEndpoint))
	if err != nil {
		return s, err
	}
	s.lookup, err = lookupOf(o.Addressing, s.endpoint)
	if err != nil {
		return s, err
	}
	s.region = cmp.Or(o.Region, s3utils.GetRegionFromURL(*s.endpoint), env("AWS_REGION"),
		env("AWS_DEFAULT_REGION"), s.profile.values["region"], defaultRegion)
	if bundle := cmp.Or(env("AWS_CA_BUNDLE"), s.profile.values["ca_bundle"]); bundle != "" {
		s.roots, err = loadRoots(o.FS, bundle)
	}
	return s, err
}

// parseEndpoint parses a URL, or a host that is reached with HTTPS. Its errors do not repeat the
// text, which may contain a password.
func parseEndpoint(text string) (*url.URL, error) {
	if strings.Contains(text, "@") {
		return nil, errors.New("the S3 endpoint must not contain credentials; " + setKeys + " instead")
	}
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, errors.New("the S3 endpoint must be a URL such as https://s3.example.com:9000")
	}
	if strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return nil, fmt.Errorf("the S3 endpoint must be only %s://%s; the bucket belongs in "+
			"s3://BUCKET/PREFIX", u.Scheme, u.Host)
	}
	return &url.URL{Scheme: u.Scheme, Host: strings.ToLower(u.Host)}, nil
}

// loadRoots returns the system's certificate authorities and those in a file.
func loadRoots(files vfs.FS, path string) (*x509.CertPool, error) {
	text, err := files.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the CA bundle for S3: %w", err)
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("the CA bundle %s has no certificate in PEM format", path)
	}
	return roots, nil
}

// profile is the selected section of AWS's shared config and credentials files.
type profile struct {
	name   string
	values map[string]string
}

func loadProfile(files vfs.FS) (profile, error) {
	p := profile{name: cmp.Or(env("AWS_PROFILE"), "default"), values: map[string]string{}}
	found := false
	for _, file := range []struct{ variable, name string }{
		{"AWS_CONFIG_FILE", "config"}, {"AWS_SHARED_CREDENTIALS_FILE", "credentials"},
	} {
		path := env(file.variable)
		named := path != ""
		if home, err := os.UserHomeDir(); !named && err == nil {
			path = filepath.Join(home, ".aws", file.name)
		}
		text, err := files.ReadFile(path)
		// A service often may not enter its home directory, and has its keys in the environment.
		if errors.Is(err, fs.ErrNotExist) || err != nil && !named {
			continue
		}
		if err != nil {
			return p, fmt.Errorf("read %s: %w", file.variable, err)
		}
		sections, err := ini.Load(text)
		if err != nil { // The parser's error quotes the line, which may hold a secret key.
			return p, fmt.Errorf("%s has a line that is neither [PROFILE] nor NAME = VALUE", path)
		}
		for _, name := range []string{p.name, "profile " + p.name} {
			if section, err := sections.GetSection(name); err == nil {
				found = true
				maps.Copy(p.values, section.KeysHash())
			}
		}
	}
	if !found && p.name != "default" {
		return p, fmt.Errorf("AWS_PROFILE is %q, but no readable AWS config or credentials file has "+
			"that profile", p.name)
	}
	return p, nil
}

// hasCredentials reports whether the profile says how to get credentials.
func (p profile) hasCredentials() bool {
	return cmp.Or(p.values["aws_access_key_id"], p.values["aws_secret_access_key"],
		p.values["credential_process"], p.values["sso_role_name"], p.values["role_arn"]) != ""
}
