package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// noTokens logs and returns Kafka's error code for a token request on an unauthenticated listener.
func (c *call) noTokens() int16 {
	return c.codeOf(refusef(kerr.DelegationTokenRequestNotAllowed,
		"Delegation Token requests are not allowed on PLAINTEXT channels."), aboutAll)
}

// CreateDelegationToken (key 38) always fails with DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, because
// clients are not authenticated.
func (s *Service) createDelegationToken(
	c *call, _ *kmsg.CreateDelegationTokenRequest,
) (Reply, error) {
	out := kmsg.NewPtrCreateDelegationTokenResponse()
	out.Version = c.Version
	out.ErrorCode = c.noTokens()
	out.PrincipalType, out.PrincipalName = "User", "ANONYMOUS"
	out.TokenRequesterPrincipalType, out.TokenRequesterPrincipalName = "User", "ANONYMOUS"
	out.IssueTimestamp, out.ExpiryTimestamp, out.MaxTimestamp = -1, -1, -1
	return ready{Response: out}, nil
}

// RenewDelegationToken (key 39) always fails with DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.
func (s *Service) renewDelegationToken(
	c *call, _ *kmsg.RenewDelegationTokenRequest,
) (Reply, error) {
	out := kmsg.NewPtrRenewDelegationTokenResponse()
	out.Version = c.Version
	out.ErrorCode, out.ExpiryTimestamp = c.noTokens(), -1
	return ready{Response: out}, nil
}

// ExpireDelegationToken (key 40) always fails with DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.
func (s *Service) expireDelegationToken(
	c *call, _ *kmsg.ExpireDelegationTokenRequest,
) (Reply, error) {
	out := kmsg.NewPtrExpireDelegationTokenResponse()
	out.Version = c.Version
	out.ErrorCode, out.ExpiryTimestamp = c.noTokens(), -1
	return ready{Response: out}, nil
}

// DescribeDelegationToken (key 41) always fails with DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.
func (s *Service) describeDelegationToken(
	c *call, _ *kmsg.DescribeDelegationTokenRequest,
) (Reply, error) {
	out := kmsg.NewPtrDescribeDelegationTokenResponse()
	out.Version = c.Version
	out.ErrorCode = c.noTokens()
	return ready{Response: out}, nil
}
