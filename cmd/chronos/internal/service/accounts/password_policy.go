package accounts

import (
	"context"
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
)

// GeneratedLength is the length of the passwords that the commands generate. No policy can ask for
// more.
const GeneratedLength = 26

// CheckLength returns an error if a new password has fewer than least characters.
func CheckLength(password string, least int) error {
	if utf8.RuneCountInString(password) < least {
		return fmt.Errorf("the password is too short; the server's --password-min-length requires %d "+
			"characters", least)
	}
	return nil
}

// PasswordMinLength asks the broker for its policy. It returns 0 if the broker has none.
func (c Client) PasswordMinLength(ctx context.Context) (int, error) {
	known, err := service.Metadata(ctx, c.Broker)
	if err != nil {
		return 0, err
	}
	_, value, err := configs.OfBroker(ctx, c.Broker, known, api.PasswordLengthConfig)
	if value == "" {
		return 0, err
	}
	return strconv.Atoi(value)
}
