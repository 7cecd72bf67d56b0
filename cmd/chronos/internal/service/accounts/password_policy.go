package accounts

import (
	"context"
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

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
	cluster, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).
		RequestWith(ctx, c.Broker)
	if err != nil {
		return 0, err
	}
	// Metadata does not say which broker has responded, but a broker describes only its own configs.
	request := kmsg.NewPtrDescribeConfigsRequest()
	for _, one := range cluster.Brokers {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: strconv.Itoa(int(one.NodeID)),
			ConfigNames: []string{api.PasswordLengthConfig},
		})
	}
	response, err := request.RequestWith(ctx, c.Broker)
	if err != nil {
		return 0, err
	}
	for _, resource := range response.Resources {
		for _, config := range resource.Configs {
			if config.Name == api.PasswordLengthConfig && config.Value != nil {
				return strconv.Atoi(*config.Value)
			}
		}
	}
	return 0, nil
}
