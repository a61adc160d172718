package main

import (
	"context"
	"errors"
	"time"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

var access = Access{
	Write: func(_ context.Context, env *Env, ledger *Ledger, topic string, count int) error {
		err := write(env, withLogin(manual(newConfig()), env.Login), ledger, topic, count)
		if refusals, ok := errors.AsType[sarama.ProducerErrors](err); ok {
			return refusals[0]
		}
		return err
	},
	Read: func(ctx context.Context, env *Env, ledger *Ledger, topic, group string) error {
		m, err := join(ctx, env, ledger, topic, group, 0)
		if err != nil {
			return err
		}
		err = Wait(ctx, 30*time.Second, func() error {
			if _, _, failed := m.state(); failed != nil {
				return nil
			}
			return allRead(ledger)()
		})
		time.Sleep(time.Second)
		return errors.Join(err, m.leave())
	},
	BadLogin: sarama.ErrSASLAuthenticationFailed,
	BadTopic: sarama.ErrTopicAuthorizationFailed,
	BadGroup: sarama.ErrGroupAuthorizationFailed,
}

// withLogin changes nothing for the cluster without access control.
func withLogin(config *sarama.Config, login *Login) *sarama.Config {
	if login == nil {
		return config
	}
	config.Net.TLS.Enable, config.Net.TLS.Config = true, login.TLS
	config.Net.SASL.Enable = true
	if login.Token != "" {
		config.Net.SASL.Mechanism = sarama.SASLTypeOAuth
		config.Net.SASL.TokenProvider = token(login.Token)
		return config
	}
	config.Net.SASL.Mechanism = sarama.SASLTypeSCRAMSHA512
	config.Net.SASL.User, config.Net.SASL.Password = login.User, login.Password
	config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &conversation{} }
	return config
}

type token string

func (t token) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

// conversation is the exchange of SCRAM, which the client leaves to another library.
type conversation struct{ *scram.ClientConversation }

func (c *conversation) Begin(user, password, authorizationID string) error {
	client, err := scram.SHA512.NewClient(user, password, authorizationID)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}
