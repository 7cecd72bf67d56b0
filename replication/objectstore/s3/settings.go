package s3

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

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
	env      config.EnvConfig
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

func loadSettings(ctx context.Context, o Options) (s settings, err error) {
	s.env, err = config.NewEnvConfig()
	if err != nil {
		return s, err
	}
	s.profile, err = loadProfile(ctx, o.FS, s.env)
	if err != nil {
		return s, err
	}
	s.endpoint, err = s.findEndpoint(ctx, o)
	if err != nil {
		return s, err
	}
	s.lookup, err = lookupOf(o.Addressing, s.endpoint)
	if err != nil {
		return s, err
	}
	s.region = cmp.Or(o.Region, s3utils.GetRegionFromURL(*s.endpoint),
		strings.TrimSpace(s.env.Region), s.profile.Region, defaultRegion)
	if bundle := cmp.Or(s.env.CustomCABundle, s.profile.CustomCABundle); bundle != "" {
		s.roots, err = loadRoots(o.FS, bundle)
	}
	return s, err
}

// findEndpoint has the order of the SDK's own S3 client, which is not linked because of its size.
func (s settings) findEndpoint(ctx context.Context, o Options) (*url.URL, error) {
	text, p := strings.TrimSpace(o.Endpoint), s.profile
	if aws.ToBool(cmp.Or(s.env.IgnoreConfiguredEndpoints, p.IgnoreConfiguredEndpoints)) {
		return parseEndpoint(cmp.Or(text, amazonEndpoint))
	}
	service, _, _ := p.GetServiceBaseEndpoint(ctx, "S3") // It only looks into a map.
	text = cmp.Or(text, env("AWS_ENDPOINT_URL_S3"), env("AWS_ENDPOINT_URL"), service, p.BaseEndpoint)
	if text != "" {
		return parseEndpoint(text)
	}
	// Amazon is the default only if nothing suggests that another store was meant.
	if p.mentions["endpoint_url"] {
		return nil, fmt.Errorf("%s has an endpoint_url that is empty or misplaced; put it right "+
			"below the profile's header in %s", p, p.files[0])
	}
	if p.missing != nil {
		return nil, p.missing
	}
	return parseEndpoint(amazonEndpoint)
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
