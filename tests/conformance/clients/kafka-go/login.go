package main

import (
	"context"
	"errors"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/scram"
)

var access = Access{
	Write: func(ctx context.Context, env *Env, ledger *Ledger, topic string, count int) error {
		writer := newWriter(env, topic, byNumber)
		defer writer.Close()
		acknowledge(writer, ledger)
		err := produce(ctx, writer, 0, count)
		if refusals, ok := errors.AsType[kafka.WriteErrors](err); ok {
			return errors.Join(refusals...)
		}
		return err
	},
	Read: func(ctx context.Context, env *Env, ledger *Ledger, topic, group string) error {
		m, err := join(ctx, env, ledger, topic, group)
		if err != nil {
			return err
		}
		err = Wait(ctx, 30*time.Second, func() error {
			if m.failure() != nil {
				return nil
			}
			return allRead(ledger)()
		})
		time.Sleep(time.Second)
		return errors.Join(err, m.failure(), m.leave())
	},
	BadLogin: kafka.SASLAuthenticationFailed,
	BadTopic: kafka.TopicAuthorizationFailed,
	BadGroup: kafka.GroupAuthorizationFailed,
}

func mechanism(login *Login) sasl.Mechanism {
	found, err := scram.Mechanism(scram.SHA512, login.User, login.Password)
	if err != nil {
		panic(err)
	}
	return found
}

// transport is that of clients and writers; nil: the client's default.
func transport(env *Env) kafka.RoundTripper {
	if env.Login == nil {
		return nil
	}
	return &kafka.Transport{TLS: env.Login.TLS, SASL: mechanism(env.Login)}
}

// dialer is that of readers and groups; nil: the client's default.
func dialer(env *Env) *kafka.Dialer {
	if env.Login == nil {
		return nil
	}
	return &kafka.Dialer{Timeout: 10 * time.Second, TLS: env.Login.TLS, SASLMechanism: mechanism(env.Login)}
}
