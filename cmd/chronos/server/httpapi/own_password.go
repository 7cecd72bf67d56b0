package httpapi

import (
	"net/http"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
)

// OwnPasswordPath is the route with which users change their own passwords.
const OwnPasswordPath = "/v1/password"

// OwnPassword is the body of that route.
type OwnPassword struct {
	Password string `json:"password"`
}

// withPassword requires the current password in the request itself. A stolen cookie, or a token or
// certificate with a stored user's name, must not be enough to take over that user.
func withPassword(c *call) error {
	if c.authorizer().Mode() == authz.Off {
		return problemf(kindRefused, "authorization is off, so no password can be changed")
	}
	if c.caller.PasswordLogin() == nil {
		return c.caller.Deny("send the current password in the header Authorization: Basic")
	}
	return nil
}

func changeOwnPassword(c *call, a *admin.Client) (any, error) {
	var body OwnPassword
	if err := readBody(c.request, &body); err != nil {
		if problemOf(err).Status == kindInvalid.status { // Its message may quote the password.
			err = invalidf("the body must be a JSON object with one string, password")
		}
		return nil, err
	}
	saved, err := a.ChangeOwnPassword(*c.caller.PasswordLogin(), body.Password)
	detail := "own password changed"
	switch {
	case err == nil:
	case problemOf(err).Status >= http.StatusInternalServerError:
		detail += " (outcome unknown)"
	default:
		return nil, err
	}
	c.authorizer().ChangedOwn(c.caller.Client, detail)
	return saved, err
}
