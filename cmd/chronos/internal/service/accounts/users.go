package accounts

import (
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// UserPrefix begins the principal of a user.
const UserPrefix = "User:"

// ParseUser returns the name of a user that may be written as a principal.
func ParseUser(text string) (string, error) {
	name := text
	if kind, rest, ok := strings.Cut(text, ":"); ok && strings.EqualFold(kind+":", UserPrefix) {
		name = rest
	}
	if name == "" || name != strings.TrimFunc(name, flagvalue.Invisible) {
		return "", usage.Errorf("the user name %q is empty, or has white space at an end", text)
	}
	return name, nil
}

// DescribeUsers returns the sorted mechanisms of the named users, or of all users. A user that does
// not exist is left out.
func (c Client) DescribeUsers(
	ctx context.Context, names ...string,
) (map[string][]metadata.Mechanism, error) {
	request := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, name := range names {
		request.Users = append(request.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
	}
	response, err := request.RequestWith(ctx, c.Broker)
	if err != nil {
		return nil, err
	}
	users := map[string][]metadata.Mechanism{}
	for _, r := range response.Results {
		if r.ErrorCode != 0 && r.ErrorCode != kerr.ResourceNotFound.Code {
			return nil, c.ErrorOf(r.ErrorCode, r.ErrorMessage)
		}
		for _, info := range r.CredentialInfos {
			users[r.User] = append(users[r.User], metadata.Mechanism(info.Mechanism))
		}
		slices.Sort(users[r.User])
	}
	return users, c.ErrorOf(response.ErrorCode, response.ErrorMessage)
}

// SetPassword stores the password for both SCRAM mechanisms. Unlike Kafka, the server accepts both
// in one request, so a failure cannot leave the old password valid for one of them.
func (c Client) SetPassword(ctx context.Context, user, password string) error {
	r, err := PasswordRequest(user, password)
	if err != nil {
		return err
	}
	return c.alterUser(ctx, r)
}

// PasswordRequest returns the request that gives a user a password for all SCRAM mechanisms.
func PasswordRequest(user, password string) (*kmsg.AlterUserSCRAMCredentialsRequest, error) {
	r := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for _, m := range []metadata.Mechanism{metadata.SCRAMSHA256, metadata.SCRAMSHA512} {
		salt := make([]byte, auth.SaltBytes)
		_, _ = rand.Read(salt) // Read never fails.
		salted, err := pbkdf2.Key(m.Hash(), password, salt, auth.Iterations, m.Hash()().Size())
		if err != nil {
			return nil, err
		}
		r.Upsertions = append(r.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name: user, Mechanism: int8(m), Iterations: auth.Iterations, Salt: salt, SaltedPassword: salted,
		})
	}
	return r, nil
}

// DeleteUser deletes the credentials of a user. all must be the mechanisms that the user has.
func (c Client) DeleteUser(ctx context.Context, user string, all []metadata.Mechanism) error {
	r := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for _, m := range all {
		r.Deletions = append(r.Deletions,
			kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: user, Mechanism: int8(m)})
	}
	return c.alterUser(ctx, r)
}

func (c Client) alterUser(ctx context.Context, r *kmsg.AlterUserSCRAMCredentialsRequest) error {
	response, err := r.RequestWith(ctx, c.Broker)
	if err != nil {
		return err
	}
	if len(response.Results) != 1 {
		return fmt.Errorf("the response has %d results for one user", len(response.Results))
	}
	return c.ErrorOf(response.Results[0].ErrorCode, response.Results[0].ErrorMessage)
}
