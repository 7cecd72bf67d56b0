package security

import (
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// describeUsers returns the sorted mechanisms of the named users, or of all users. A user that does
// not exist is left out.
func (a admin) describeUsers(
	ctx context.Context, names ...string,
) (map[string][]metadata.Mechanism, error) {
	request := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, name := range names {
		request.Users = append(request.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
	}
	response, err := request.RequestWith(ctx, a)
	if err != nil {
		return nil, err
	}
	users := map[string][]metadata.Mechanism{}
	for _, r := range response.Results {
		if r.ErrorCode != 0 && r.ErrorCode != kerr.ResourceNotFound.Code {
			return nil, responseError(r.ErrorCode, r.ErrorMessage)
		}
		for _, info := range r.CredentialInfos {
			users[r.User] = append(users[r.User], metadata.Mechanism(info.Mechanism))
		}
		slices.Sort(users[r.User])
	}
	return users, responseError(response.ErrorCode, response.ErrorMessage)
}

// mechanismsOf returns the mechanisms of a user that must exist.
func (a admin) mechanismsOf(ctx context.Context, user string) ([]metadata.Mechanism, error) {
	users, err := a.describeUsers(ctx, user)
	switch {
	case err != nil || users[user] != nil:
		return users[user], err
	case user == auth.AdminUser:
		return nil, fmt.Errorf("%s is not a stored user; its password is in each broker's "+
			"--admin-password-file", user)
	default:
		return nil, fmt.Errorf("there is no user %s; run chronos user list to see the users",
			visible(user))
	}
}

// setPassword stores the password for both SCRAM mechanisms. Unlike Kafka, the server accepts both
// in one request, so a failure cannot leave the old password valid for one of them.
func (a admin) setPassword(ctx context.Context, user, password string) error {
	r := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for _, m := range []metadata.Mechanism{metadata.SCRAMSHA256, metadata.SCRAMSHA512} {
		salt := make([]byte, auth.SaltBytes)
		_, _ = rand.Read(salt) // Read never fails.
		salted, err := pbkdf2.Key(m.Hash(), password, salt, auth.Iterations, m.Hash()().Size())
		if err != nil {
			return err
		}
		r.Upsertions = append(r.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name: user, Mechanism: int8(m), Iterations: auth.Iterations, Salt: salt, SaltedPassword: salted,
		})
	}
	return a.alterUser(ctx, r)
}

func (a admin) deleteUser(ctx context.Context, user string, all []metadata.Mechanism) error {
	r := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for _, m := range all {
		r.Deletions = append(r.Deletions,
			kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: user, Mechanism: int8(m)})
	}
	return a.alterUser(ctx, r)
}

func (a admin) alterUser(ctx context.Context, r *kmsg.AlterUserSCRAMCredentialsRequest) error {
	response, err := r.RequestWith(ctx, a)
	if err != nil {
		return err
	}
	if len(response.Results) != 1 {
		return fmt.Errorf("the response has %d results for one user", len(response.Results))
	}
	return responseError(response.Results[0].ErrorCode, response.Results[0].ErrorMessage)
}
