package api

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// DescribeUserScramCredentials (key 50) lists the mechanisms and iterations of the named users, or
// of all stored users if the request names none. With authorization off it finds no user.
func (s *Service) describeUserSCRAMCredentials(
	c *call, r *kmsg.DescribeUserSCRAMCredentialsRequest,
) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		type user = kmsg.DescribeUserSCRAMCredentialsRequestUser
		type info = kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo
		image, isOn := s.o.Replicas.Image(), s.o.Authorizer.Mode() != authz.Off
		twice := map[string]bool{}
		r.Users = mergeByKey(r.Users, func(u *user) string { return u.Name },
			func(u, _ *user) { twice[u.Name] = true })
		if len(r.Users) == 0 && isOn {
			for _, u := range image.Users() {
				r.Users = append(r.Users, user{Name: u.Name})
			}
		}
		out := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
		out.Version = c.Version
		for _, u := range r.Users {
			to := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: u.Name}
			var err error
			switch stored := image.User(u.Name); {
			case twice[u.Name]:
				err = refusef(kerr.DuplicateResource, "user %s is named more than once", u.Name)
			case stored == nil || !isOn:
				err = refusef(kerr.ResourceNotFound,
					"Attempt to describe a user credential that does not exist: %s", u.Name)
			default:
				for _, credential := range stored.Credentials {
					to.CredentialInfos = append(to.CredentialInfos,
						info{Mechanism: int8(credential.Mechanism), Iterations: credential.Iterations})
				}
			}
			if err != nil {
				to.ErrorCode, to.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
			}
			out.Results = append(out.Results, to)
		}
		return out, nil
	}), nil
}

// AlterUserScramCredentials (key 51) sets and deletes credentials. The changes of one user are
// atomic. Unlike in Kafka, one request may change both mechanisms of a user, so an old password
// cannot stay valid for one of them.
func (s *Service) alterUserSCRAMCredentials(
	c *call, r *kmsg.AlterUserSCRAMCredentialsRequest,
) (Reply, error) {
	return topicChange{func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
		out.Version = c.Version
		for _, change := range credentialChangesOf(r) {
			if err := c.ctx.Err(); err != nil {
				return nil, err
			}
			to := kmsg.AlterUserSCRAMCredentialsResponseResult{User: change.Name}
			if err := s.setCredentials(c, change); err != nil {
				to.ErrorCode, to.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
			}
			out.Results = append(out.Results, to)
		}
		return out, nil
	}}, nil
}

// credentialChangesOf groups the entries of a request by user.
func credentialChangesOf(r *kmsg.AlterUserSCRAMCredentialsRequest) []metadata.SetCredentials {
	type change = metadata.SetCredentials
	var all []change
	for _, d := range r.Deletions {
		mechanism := metadata.Mechanism(d.Mechanism)
		all = append(all, change{Name: d.Name, Delete: []metadata.Mechanism{mechanism}})
	}
	for _, u := range r.Upsertions {
		all = append(all, change{Name: u.Name, Set: []metadata.Credential{
			metadata.NewCredential(metadata.Mechanism(u.Mechanism), u.Iterations, u.Salt, u.SaltedPassword),
		}})
	}
	return mergeByKey(all, func(c *change) string { return c.Name }, func(to, from *change) {
		to.Set, to.Delete = append(to.Set, from.Set...), append(to.Delete, from.Delete...)
	})
}

func (s *Service) setCredentials(c *call, change metadata.SetCredentials) error {
	var set []metadata.Mechanism
	for _, credential := range change.Set {
		set = append(set, credential.Mechanism)
	}
	switch isOff := s.o.Authorizer.Mode() == authz.Off; {
	case isOff && len(change.Delete) > 0:
		return refusef(kerr.ResourceNotFound, "there is no SCRAM credential to delete")
	case isOff:
		return refusef(kerr.SecurityDisabled,
			"users can be changed only on a server with --authorization audit or enforce")
	case change.Name != "" && change.Name == s.o.AdminUser:
		return refusef(kerr.UnacceptableCredential,
			"--admin-password-file defines user %s; edit that file to change the password", change.Name)
	case len(distinct(slices.Concat(set, change.Delete))) < len(set)+len(change.Delete):
		return refusef(kerr.DuplicateResource, "a credential of user %s is changed twice", change.Name)
	}
	err := s.o.Replicas.SetCredentials(change)
	c.auditSecurityChange(fmt.Sprintf("change credentials of user %s: set %v, delete %v",
		change.Name, set, change.Delete), err)
	return err
}
