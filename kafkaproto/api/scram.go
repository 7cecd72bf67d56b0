package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeUserScramCredentials (key 50) finds no credentials, because the server stores none. A
// named user gets RESOURCE_NOT_FOUND, and a duplicate user gets DUPLICATE_RESOURCE.
func (s *Service) describeUserSCRAMCredentials(
	c *call, r *kmsg.DescribeUserSCRAMCredentialsRequest,
) (Reply, error) {
	out := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	out.Version = c.Version
	type user = kmsg.DescribeUserSCRAMCredentialsRequestUser
	twice := map[string]bool{}
	r.Users = mergeByKey(r.Users, func(u *user) string { return u.Name },
		func(u, _ *user) { twice[u.Name] = true })
	for _, u := range r.Users {
		err := refusef(kerr.ResourceNotFound,
			"Attempt to describe a user credential that does not exist: %s", u.Name)
		if twice[u.Name] {
			err = refusef(kerr.DuplicateResource, "user %s is named more than once", u.Name)
		}
		to := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
		to.User, to.ErrorCode, to.ErrorMessage = u.Name, c.codeOf(err, aboutAll), textOf(err)
		out.Results = append(out.Results, to)
	}
	return ready{out, int64(len(r.Users)) * elementBytes}, nil
}

// AlterUserScramCredentials (key 51) always fails, because the server does not authenticate
// clients. A user with a deletion gets RESOURCE_NOT_FOUND, and other users get SECURITY_DISABLED.
func (s *Service) alterUserSCRAMCredentials(
	c *call, r *kmsg.AlterUserSCRAMCredentialsRequest,
) (Reply, error) {
	out := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	out.Version = c.Version
	var users []string
	for i := range r.Deletions {
		users = append(users, r.Deletions[i].Name)
	}
	users = distinct(users)
	deleted := len(users)
	for i := range r.Upsertions {
		users = append(users, r.Upsertions[i].Name)
	}
	missing := refusef(kerr.ResourceNotFound, "there is no SCRAM credential to delete")
	off := refusef(kerr.SecurityDisabled,
		"this server does not authenticate clients and stores no SCRAM credentials")
	for i, user := range distinct(users) {
		err := off
		if i < deleted {
			err = missing
		}
		to := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		to.User, to.ErrorCode, to.ErrorMessage = user, c.codeOf(err, aboutAll), textOf(err)
		out.Results = append(out.Results, to)
	}
	return ready{out, int64(len(users)) * elementBytes}, nil
}
