package api

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// noTokens logs and returns the error code of a Kafka broker that has no delegation token secret.
func (c *call) noTokens() int16 {
	if c.client.Principal != acl.Anonymous {
		return c.codeOf(refusef(kerr.DelegationTokenAuthDisabled,
			"delegation tokens are not supported; use SCRAM or OAUTHBEARER"), aboutAll)
	}
	return c.codeOf(refusef(kerr.DelegationTokenRequestNotAllowed,
		"Delegation Token requests are not allowed on PLAINTEXT channels."), aboutAll)
}

// CreateDelegationToken (key 38) always fails. An authenticated client gets
// DELEGATION_TOKEN_AUTH_DISABLED, and any other client DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.
func (s *Service) createDelegationToken(
	c *call, _ *kmsg.CreateDelegationTokenRequest,
) (Reply, error) {
	out := kmsg.NewPtrCreateDelegationTokenResponse()
	out.Version = c.Version
	out.ErrorCode = c.noTokens()
	out.PrincipalType, out.PrincipalName, _ = strings.Cut(c.client.Principal, ":")
	out.TokenRequesterPrincipalType, out.TokenRequesterPrincipalName = "User", out.PrincipalName
	out.IssueTimestamp, out.ExpiryTimestamp, out.MaxTimestamp = -1, -1, -1
	return ready{Response: out}, nil
}

// RenewDelegationToken (key 39) always fails, like CreateDelegationToken.
func (s *Service) renewDelegationToken(
	c *call, _ *kmsg.RenewDelegationTokenRequest,
) (Reply, error) {
	out := kmsg.NewPtrRenewDelegationTokenResponse()
	out.Version = c.Version
	out.ErrorCode, out.ExpiryTimestamp = c.noTokens(), -1
	return ready{Response: out}, nil
}

// ExpireDelegationToken (key 40) always fails, like CreateDelegationToken.
func (s *Service) expireDelegationToken(
	c *call, _ *kmsg.ExpireDelegationTokenRequest,
) (Reply, error) {
	out := kmsg.NewPtrExpireDelegationTokenResponse()
	out.Version = c.Version
	out.ErrorCode, out.ExpiryTimestamp = c.noTokens(), -1
	return ready{Response: out}, nil
}

// DescribeDelegationToken (key 41) always fails, like CreateDelegationToken.
func (s *Service) describeDelegationToken(
	c *call, _ *kmsg.DescribeDelegationTokenRequest,
) (Reply, error) {
	out := kmsg.NewPtrDescribeDelegationTokenResponse()
	out.Version = c.Version
	out.ErrorCode = c.noTokens()
	return ready{Response: out}, nil
}
