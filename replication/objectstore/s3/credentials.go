package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const (
	setKeys      = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
	instanceRole = "the instance's role"

	// metadataTimeout limits a request to the instance metadata service. Outside EC2 nothing answers
	// at its address, and the user is waiting to learn that the credentials are missing.
	metadataTimeout = 2 * time.Second
	// roleTimeout limits a request to any other service for credentials.
	roleTimeout = 30 * time.Second
	// renewalPause is the time from a failed renewal to the next, while the old keys serve.
	renewalPause = time.Minute
)

var errCredentials = errors.New("get credentials")

// keyring gives minio-go the credentials that Amazon's SDK finds. minio-go caches them, and calls
// the methods under its lock. Each renewal reads the settings anew, because files get rewritten.
type keyring struct {
	options   Options
	source    string // where the first credentials came from, and all later ones must
	keys      credentials.Value
	expiresAt time.Time   // zero if the keys do not expire
	renewAt   time.Time   // likewise
	isRefused atomic.Bool // S3 has refused the keys; any goroutine may set it
}

func (k *keyring) IsExpired() bool {
	return !k.renewAt.IsZero() && !k.options.Clock.Now().Before(k.renewAt)
}

func (k *keyring) Retrieve() (credentials.Value, error) {
	return k.RetrieveWithCredContext(&credentials.CredContext{})
}

// RetrieveWithCredContext renews the keys. If that fails, the old ones serve while they are valid.
func (k *keyring) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	err := k.renew(cmp.Or(c.Context, context.Background()))
	if err == nil {
		k.isRefused.Store(false)
		return k.keys, nil
	}
	now := k.options.Clock.Now()
	left := k.expiresAt.Sub(now)
	if k.source == instanceRole {
		// While the metadata service is down, Amazon accepts its last keys beyond their expiry.
		left = renewalPause
	}
	if k.expiresAt.IsZero() || left <= 0 || k.isRefused.Load() {
		return credentials.Value{}, err
	}
	k.renewAt = now.Add(min(left, renewalPause))
	return k.keys, nil
}

func (k *keyring) renew(ctx context.Context) error {
	isFirst := k.source == ""
	keys, err := k.fetch(ctx)
	if p, ok := errors.AsType[*processcreds.ProviderError](err); ok {
		// The SDK's text quotes the process's output, with the secret key.
		err = fmt.Errorf("credential_process: %w", cmp.Or(errors.Unwrap(p.Err), p.Err))
	}
	// A secret from a file often has a line end.
	id, secret := strings.TrimSpace(keys.AccessKeyID), strings.TrimSpace(keys.SecretAccessKey)
	if err == nil && (id == "" || secret == "") {
		err = errors.New("a key is empty")
	}
	switch {
	case err != nil && k.source == "":
		return fmt.Errorf("%w: %w", objectstore.ErrDenied, err)
	case err != nil && isFirst && k.source == instanceRole:
		return fmt.Errorf("%w: found no credentials for S3; %s, or AWS_PROFILE "+
			"(no instance role: %w)", objectstore.ErrDenied, setKeys, err)
	case err != nil:
		return fmt.Errorf("%w from %s: %w", errCredentials, k.source, err)
	}
	k.expiresAt, k.renewAt = time.Time{}, time.Time{}
	if keys.CanExpire {
		now := k.options.Clock.Now()
		k.expiresAt, k.renewAt = keys.Expires, now.Add(keys.Expires.Sub(now)/5*4)
	}
	k.keys = credentials.Value{
		AccessKeyID: id, SecretAccessKey: secret, SessionToken: strings.TrimSpace(keys.SessionToken),
		SignerType: credentials.SignatureV4,
	}
	return nil
}

// fetch asks the first source that is configured. If that fails, it tries no other.
func (k *keyring) fetch(ctx context.Context) (none aws.Credentials, err error) {
	s, err := loadSettings(ctx, k.options)
	if err != nil {
		return none, err
	}
	source, err := s.source()
	if err != nil {
		return none, err
	}
	if k.source == "" {
		k.source = source
	} else if source != k.source {
		return none, fmt.Errorf("they are gone, and %s would be another identity", source)
	}
	timeout := cmp.Or(k.options.metadataTimeout, metadataTimeout)
	// No proxy can reach the services on this machine.
	local := func(timeout time.Duration) *http.Client {
		return &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: timeout}
	}
	c, err := config.LoadDefaultConfig(ctx, config.WithRegion(s.region),
		config.WithSharedConfigFiles(s.profile.files[:1]),
		config.WithSharedCredentialsFiles(s.profile.files[1:]),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // "auto" would ask for the instance's region
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = 0 }),
		config.WithHTTPClient(awshttp.NewBuildableClient().WithTimeout(roleTimeout).
			WithTransportOptions(func(t *http.Transport) {
				t.TLSClientConfig.RootCAs, t.DisableKeepAlives = s.roots, true
			})),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) {
			o.HTTPClient = local(roleTimeout)
		}),
		config.WithEC2RoleCredentialOptions(func(o *ec2rolecreds.Options) {
			o.Client = imds.NewFromConfig(aws.Config{
				ConfigSources: []any{s.env, s.profile.SharedConfig}, HTTPClient: local(timeout),
				Retryer: func() aws.Retryer { return aws.NopRetryer{} },
			})
		}))
	if err != nil {
		return none, err
	}
	return c.Credentials.Retrieve(ctx)
}

// source names what the SDK will choose. It fails where the SDK would skip half a pair of keys.
func (s settings) source() (string, error) {
	id, secret, p := env("AWS_ACCESS_KEY_ID"), env("AWS_SECRET_ACCESS_KEY"), s.profile
	switch {
	case s.env.Credentials.HasKeys():
		return "AWS_ACCESS_KEY_ID", nil
	case id != "":
		return "", errors.New("AWS_ACCESS_KEY_ID is set without AWS_SECRET_ACCESS_KEY")
	case secret != "":
		return "", errors.New("AWS_SECRET_ACCESS_KEY is set without AWS_ACCESS_KEY_ID")
	case s.env.WebIdentityTokenFilePath != "":
		return "AWS_WEB_IDENTITY_TOKEN_FILE", nil
	case p.Credentials.HasKeys(), cmp.Or(p.RoleARN, p.CredentialProcess, p.LoginSession,
		p.SSOSessionName, p.SSORoleName, p.SSOAccountID, p.SSOStartURL, p.SSORegion) != "":
		return p.String(), nil
	case p.mentions["aws_access_key_id"], p.mentions["aws_secret_access_key"]:
		return "", fmt.Errorf("%s needs both aws_access_key_id and aws_secret_access_key, under [%s] "+
			"in %s", p, p.Profile, p.files[1])
	case s.env.ContainerCredentialsRelativePath+s.env.ContainerCredentialsEndpoint != "":
		return "the container's role", nil
	}
	return instanceRole, nil
}
