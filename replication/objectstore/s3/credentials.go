package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	setKeys = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"

	// metadataTimeout limits a request to the instance metadata service. Outside EC2 nothing answers
	// at its address, and the user is waiting to learn that the credentials are missing.
	metadataTimeout = 2 * time.Second
	// roleTimeout limits a request for the credentials of a container or a web identity.
	roleTimeout = 30 * time.Second
)

// credentialSource is where the credentials come from. Its provider renews temporary ones.
type credentialSource struct {
	name     string // for messages
	provider credentials.Provider
	// lastResort means that nothing is configured, so that a failure means "no credentials".
	lastResort bool
}

// chooseSource returns the first source that is configured, in the order of Amazon's SDKs. A source
// that fails is an error. Trying the next one would hide the cause, and act as another identity.
func chooseSource(s settings, o Options) (credentialSource, error) {
	id, secret := env("AWS_ACCESS_KEY_ID"), env("AWS_SECRET_ACCESS_KEY")
	switch {
	case id != "" && secret != "":
		return credentialSource{name: "AWS_ACCESS_KEY_ID", provider: &credentials.Static{
			Value: credentials.Value{
				AccessKeyID: id, SecretAccessKey: secret, SessionToken: env("AWS_SESSION_TOKEN"),
				SignerType: credentials.SignatureV4,
			},
		}}, nil
	case id != "":
		return credentialSource{}, errors.New("AWS_ACCESS_KEY_ID is set without AWS_SECRET_ACCESS_KEY")
	case secret != "":
		return credentialSource{}, errors.New("AWS_SECRET_ACCESS_KEY is set without AWS_ACCESS_KEY_ID")
	case env("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return credentialSource{name: "AWS_WEB_IDENTITY_TOKEN_FILE", provider: &credentials.IAM{
			Client:   &http.Client{Transport: newTransport(s.roots), Timeout: roleTimeout},
			Endpoint: cmp.Or(env("AWS_ENDPOINT_URL_STS"), env("AWS_ENDPOINT_URL")), Region: s.region,
		}}, nil
	case s.profile.values["role_arn"] != "":
		return credentialSource{}, fmt.Errorf("the AWS profile %q has role_arn, which is not "+
			"supported; run `aws configure export-credentials --format env` and set its variables",
			s.profile.name)
	case s.profile.hasCredentials():
		return credentialSource{
			name:     fmt.Sprintf("the AWS profile %q", s.profile.name),
			provider: &credentials.FileAWSCredentials{Profile: s.profile.name},
		}, nil
	case env("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+env("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		return credentialSource{
			name: "the container's role", provider: &credentials.IAM{Client: localClient(roleTimeout)},
		}, nil
	case strings.EqualFold(env("AWS_EC2_METADATA_DISABLED"), "true"):
		return credentialSource{}, errNoCredentials
	}
	return credentialSource{name: "the instance's role", lastResort: true, provider: &credentials.IAM{
		Client:   localClient(cmp.Or(o.metadataTimeout, metadataTimeout)),
		Endpoint: strings.TrimRight(env("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/"),
	}}, nil
}

var errNoCredentials = errors.New("found no credentials for S3; " + setKeys + ", or AWS_PROFILE")

// localClient returns a client for a service on this machine, which a proxy cannot reach.
func localClient(timeout time.Duration) *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: timeout}
}

// load gets the first credentials.
func (s credentialSource) load(
	ctx context.Context, transport http.RoundTripper,
) (*credentials.Credentials, error) {
	c := credentials.New(s.provider)
	_, err := c.GetWithContext(&credentials.CredContext{
		Context: ctx, Client: &http.Client{Transport: transport},
	})
	switch {
	case err == nil:
		return c, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case s.lastResort:
		return nil, fmt.Errorf("%w (no instance role: %w)", errNoCredentials, err)
	}
	return nil, fmt.Errorf("get credentials from %s: %w", s.name, err)
}
