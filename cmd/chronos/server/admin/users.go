package admin

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// UserPage is one page of the list of stored users.
type UserPage struct {
	Users      []User `json:"users"`
	NextCursor string `json:"next_cursor,omitempty"`
}

// User is a user whose password the cluster stores.
type User struct {
	User        string   `json:"user"`
	Mechanisms  []string `json:"mechanisms"`
	IsSuperUser bool     `json:"super_user"`
}

// Password is a request to create a user or to change its password.
type Password struct {
	User     string `json:"user"`
	Password string `json:"password"`
}

// SavedUser is the response to a Password.
type SavedUser struct {
	User      string `json:"user"`
	IsCreated bool   `json:"created"`
}

// DeletedUser is the response to the deletion of a user.
type DeletedUser struct {
	User        string `json:"user"`
	DeletedACLs int    `json:"deleted_acls"`
}

func (c *Client) accounts() accounts.Client {
	return accounts.Client{Broker: c.local(), ErrorOf: errorOf}
}

// Users lists the stored users.
func (c *Client) Users(ctx context.Context, q Query) (UserPage, error) {
	stored, err := c.accounts().DescribeUsers(ctx)
	if err != nil {
		return UserPage{}, err
	}
	names := slices.DeleteFunc(slices.Collect(maps.Keys(stored)),
		func(name string) bool { return !q.matches(name) })
	names, next, err := listOf(names, func(name string) string { return name }).page(q)
	page := UserPage{[]User{}, next}
	for _, name := range names {
		u := User{User: name, IsSuperUser: c.n.o.Authorizer.IsSuperUser(accounts.UserPrefix + name)}
		for _, m := range stored[name] {
			u.Mechanisms = append(u.Mechanisms, m.String())
		}
		page.Users = append(page.Users, u)
	}
	return page, err
}

// SaveUser creates a user or changes its password.
func (c *Client) SaveUser(ctx context.Context, p Password) (SavedUser, error) {
	name, err := accounts.ParseUser(p.User)
	if err != nil {
		return SavedUser{}, errorf(Invalid, "user is empty, or has white space at an end")
	}
	if err := c.checkPassword(p.Password); err != nil {
		return SavedUser{}, err
	}
	existing, err := c.accounts().DescribeUsers(ctx, name)
	if err != nil {
		return SavedUser{}, err
	}
	if len(existing) == 0 && strings.Contains(name, ":") {
		return SavedUser{}, errorf(Invalid,
			"a user with a colon in its name cannot log in to HTTP; choose another name")
	}
	return SavedUser{name, len(existing) == 0}, c.accounts().SetPassword(ctx, name, p.Password)
}

func (c *Client) checkPassword(password string) error {
	// The commands and the server read passwords from files, so a password must fit into one.
	if parsed, err := auth.ParsePasswordFile([]byte(password)); err != nil || parsed != password {
		return errorf(Invalid,
			"password must be one line of text that is not blank and has no control characters")
	}
	if err := accounts.CheckLength(password, c.n.o.PasswordMinLength); err != nil {
		return errorf(Invalid, "%v", err)
	}
	return nil
}

// DeleteUser deletes a user and its Allow ACLs, which a later user of that name would inherit. The
// user goes last, so that the request can be repeated after a failure.
func (c *Client) DeleteUser(ctx context.Context, name string) (DeletedUser, error) {
	a, principal := c.accounts(), accounts.UserPrefix+name
	existing, err := a.DescribeUsers(ctx, name)
	switch {
	case err != nil:
		return DeletedUser{}, err
	case existing[name] == nil:
		return DeletedUser{}, errorf(UnknownUser, "there is no stored user %.100q", name)
	case principal == c.caller.Principal: // The request would lose its permission halfway.
		return DeletedUser{}, errorf(Refused,
			"you are logged in as %.100q; another administrator must delete that user", name)
	}
	rules, err := a.DescribeACLs(ctx, &principal)
	if err != nil {
		return DeletedUser{}, err
	}
	rules = slices.DeleteFunc(rules, func(r acl.Rule) bool { return r.Permission == acl.Deny })
	if err := a.DeleteACLs(ctx, rules); err != nil {
		return DeletedUser{}, err
	}
	return DeletedUser{name, len(rules)}, a.DeleteUser(ctx, name, existing[name])
}
